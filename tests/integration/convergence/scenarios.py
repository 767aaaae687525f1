"""Fault scenarios for a real node. Each runs in its own network namespace, with its own containerd.

    python -m tests.integration.convergence.scenarios DIR NAME…

A scenario takes the test cluster as `world`. `storm.play(world, seed, faults)` injects the named
faults while pods are created and deleted, and then checks that the node has leaked nothing.
"""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from pathlib import Path

from holdfast.runtime.images import archive
from tests.integration.convergence import storm
from tests.integration.convergence.flaky_registry import registry
from tests.integration.convergence.nursery import FastRestartCluster
from tests.integration.node import scenarios
from tests.integration.node.harness import container, pod, ready
from tests.machines.light import disks
from tests.support.busybox import static_busybox


async def agent_killed_repeatedly(world: FastRestartCluster) -> None:
    """Killing the agent repeatedly at random moments affects no container."""
    await storm.play(world, 1, ("agent",) * 10)


async def sandbox_and_shim_lost(world: FastRestartCluster) -> None:
    """Pods that lose their sandbox or shim are recreated completely."""
    await storm.play(world, 2, ("sandbox", "shim", "agent", "sandbox", "shim"))


async def interrupted_image_pull(world: FastRestartCluster) -> None:
    """An image pull completes after both an agent crash and a dropped connection interrupt it."""
    busybox = await asyncio.to_thread(static_busybox().read_bytes)
    entries = [
        archive.LayerEntry("bin/busybox", busybox, 0o755),
        archive.LayerEntry("bin/sleep", link="busybox"),
        archive.LayerEntry("ballast", os.urandom(4 << 20)),
    ]
    config = archive.ImageConfig(["sleep", "1000"], {"PATH": "/bin"})
    with registry(archive.build("localhost/cut:1", entries, config)) as (host, stalled):
        image = {"name": "main", "image": f"{host}/cut:1"}
        await world.create(pod("pulls", image))
        assert await asyncio.to_thread(stalled.wait, 60), "the pull did not begin"
        await asyncio.to_thread(world.kill_agent)
        await world.wait_for_pod("pulls", ready, "ready")
    listing = ("ctr", "-a", str(world.socket), "-n", "k8s.io", "content", "active")
    active = await asyncio.to_thread(subprocess.check_output, listing, text=True)
    assert "layer" not in active, active
    await storm.delete_all_pods(world, storm.discard_progress)


async def disk_full(world: FastRestartCluster) -> None:
    """On a full disk, running pods continue, and new pods start once there is space again."""
    await world.create(pod("before", container()))
    await world.wait_for_pod("before", ready, "ready")
    ballast = await asyncio.to_thread(disks.fill, world.node_directory)
    await world.create(pod("during", container()))
    await asyncio.sleep(1)  # Let the agent try to start it.
    await asyncio.to_thread(world.kill_agent)
    current = await world.pod("during")
    assert current is not None
    assert not ready(current)
    ballast.unlink()
    for name in ("before", "during"):
        current = await world.wait_for_pod(name, ready, "ready")
        assert not current.status.containerStatuses[0].restartCount
    await storm.delete_all_pods(world, storm.discard_progress)


SCENARIOS = {
    scenario.__name__: scenario
    for scenario in (
        agent_killed_repeatedly,
        sandbox_and_shim_lost,
        interrupted_image_pull,
        disk_full,
    )
}

if __name__ == "__main__":
    asyncio.run(
        scenarios.run_on_cluster(FastRestartCluster(Path(sys.argv[1])), sys.argv[2:], SCENARIOS)
    )
