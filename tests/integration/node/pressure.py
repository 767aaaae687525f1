"""Scenarios for node-pressure eviction and huge pages.

Each scenario is an integration test that takes a one-node cluster with real containers as `world`.
They run as a program: `python -m tests.integration.node.pressure DIR NAME…`. The node has little
allocatable memory, and its directory is on a small file system.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.eviction.manager import NOT_THE_PODS
from tests.integration.node import scenarios
from tests.integration.node.harness import ScenarioCluster, container, pod, ready, until
from tests.machines.light.disks import fill

FLAGS = (
    *("--capacity", "memory=404Mi", "--capacity", "hugepages-2Mi=4Mi"),
    *("--eviction-hard", "memory.available<100Mi,nodefs.available<10%"),
    *("--eviction-pressure-transition-period", "2s"),
)
DISK = "256m"
"""The size of the tmpfs that holds the node's directory."""


class SmallNodeCluster(ScenarioCluster):
    """A test cluster whose node has little memory and disk space."""

    async def start(self) -> None:
        self.node_directory.mkdir()
        disk = ("mount", "-t", "tmpfs", "-o", f"size={DISK}", "pressure", str(self.node_directory))
        await asyncio.to_thread(subprocess.run, disk, check=True)
        await super().start()

    async def stop(self) -> None:
        await super().stop()
        command = ("umount", "--recursive", "--lazy", str(self.node_directory))
        await asyncio.to_thread(subprocess.run, command, check=True)

    def agent_command(self) -> list[str]:
        return [*super().agent_command(), *FLAGS]

    async def has_condition(self, kind: str, status: str) -> bool:
        """Return whether the node's condition `kind` has the status."""
        node: core.Node = await self.client.get("nodes", "node-1")
        return any(
            condition.type == kind and condition.status == status
            for condition in node.status.conditions
        )


async def evictions(world: ScenarioCluster) -> None:
    """Memory and then disk pressure each evict only the pod that most exceeds its request."""
    assert isinstance(world, SmallNodeCluster)
    memory = {"name": "mem", "emptyDir": {"medium": "Memory"}}
    mount = {"name": "mem", "mountPath": "/mem"}
    requests = {"requests": {"memory": "64Mi", "ephemeral-storage": "64Mi"}}
    write = "dd if=/dev/zero of={} bs=1M count={}; sleep 600"
    modest = container(script=write.format("/mem/x", 40), volumeMounts=[mount], resources=requests)
    await world.create(pod("modest", modest, volumes=[memory]))
    before = await world.wait_for_pod("modest", ready, "ready")
    greedy = container(script=write.format("/mem/x", 400), volumeMounts=[mount])
    await world.create(pod("greedy", greedy, volumes=[memory]))
    current = await world.wait_for_pod("greedy", _is_evicted, "evicted")
    assert "low on resource: memory. Threshold quantity: 100Mi" in current.status.message, current
    assert "Container main was using" in current.status.message, current
    disrupted = [
        condition for condition in current.status.conditions if condition.type == "DisruptionTarget"
    ]
    assert disrupted[0].reason == "TerminationByKubelet", current
    await until(lambda: world.has_condition("MemoryPressure", "False"), "memory pressure to end")

    data = {"name": "data", "emptyDir": {}}
    mount = {"name": "data", "mountPath": "/data"}
    # The memory-pressure taint may still be present. It keeps out only BestEffort pods, so this
    # pod requests some memory.
    small_request = {"requests": {"memory": "16Mi"}}
    filling = container(
        script=write.format("/data/x", 240), volumeMounts=[mount], resources=small_request
    )
    await world.create(pod("filling", filling, volumes=[data]))
    current = await world.wait_for_pod("filling", _is_evicted, "evicted")
    assert "low on resource: ephemeral-storage" in current.status.message, current
    assert 'Volume "data" was using 2' in current.status.message, current
    await until(lambda: world.has_condition("DiskPressure", "False"), "the disk to have room")
    after = await world.wait_for_pod("modest", ready, "ready")
    assert after.status.containerStatuses[0] == before.status.containerStatuses[0]


async def foreign_files(world: ScenarioCluster) -> None:
    """A disk that another program fills evicts no pod."""
    assert isinstance(world, SmallNodeCluster)
    script = "dd if=/dev/zero of=/data/x bs=1M count=2; sleep 600"
    small = container(script=script, volumeMounts=[{"name": "data", "mountPath": "/data"}])
    await world.create(pod("small", small, volumes=[{"name": "data", "emptyDir": {}}]))
    before = await world.wait_for_pod("small", ready, "ready")
    ballast = await asyncio.to_thread(fill, world.node_directory)

    async def is_explained() -> bool:
        node: core.Node = await world.client.get("nodes", "node-1")
        return any(NOT_THE_PODS in condition.message for condition in node.status.conditions)

    await until(is_explained, "the node to find that no eviction helps")
    ballast.unlink()
    await until(lambda: world.has_condition("DiskPressure", "False"), "the disk to have room")
    after = await world.wait_for_pod("small", ready, "ready")
    assert after.status.containerStatuses[0] == before.status.containerStatuses[0]


async def huge_pages(world: ScenarioCluster) -> None:
    """An emptyDir uses huge pages of the size that its pod requests."""
    huge = {"name": "huge", "emptyDir": {"medium": "HugePages-2Mi"}}
    limits = {"limits": {"hugepages-2Mi": "2Mi", "memory": "16Mi"}}
    mount = [{"name": "huge", "mountPath": "/huge"}]
    show = container(script="grep /huge /proc/mounts", resources=limits, volumeMounts=mount)
    await world.create(pod("huge", show, volumes=[huge], restartPolicy="Never"))
    current = await world.wait_for_pod("huge", lambda p: p.status.phase == "Succeeded", "finished")
    text = world.stdout(current)
    assert " /huge hugetlbfs " in text, text
    assert "pagesize=2M" in text, text


def _is_evicted(current: core.Pod) -> bool:
    return (current.status.phase, current.status.reason) == ("Failed", "Evicted")


SCENARIOS = {scenario.__name__: scenario for scenario in (evictions, foreign_files, huge_pages)}


if __name__ == "__main__":
    asyncio.run(
        scenarios.run_on_cluster(SmallNodeCluster(Path(sys.argv[1])), sys.argv[2:], SCENARIOS)
    )
