"""The node scenarios that depend on the runtime, and scenarios for the fallbacks to plain CRI."""

from __future__ import annotations

import asyncio
import contextlib
import sys
from pathlib import Path

from holdfast.runtime.cri import CriRuntime
from tests.integration.node import resources, scenarios
from tests.integration.node.harness import (
    IMAGE,
    SLEEP,
    ScenarioCluster,
    container,
    first_container,
    pod,
)


async def signalled(world: ScenarioCluster) -> None:
    """A container's ID names the runtime, and a signal reaches its main process."""
    main = container(script=f"trap 'exit 9' HUP; echo up; {SLEEP}")
    await world.create(pod("signalled", main, restartPolicy="Never"))
    current = await world.wait_for_pod("signalled", lambda p: p.status.phase == "Running", "up")
    await world.wait_for_stdout(current, "up")
    name, _, container_id = first_container(current).containerID.partition("://")
    async with contextlib.AsyncExitStack() as stack:
        runtime = CriRuntime(world.socket)
        stack.push_async_callback(runtime.close)
        assert name == (await runtime.version()).name
        await runtime.signal_container(container_id, "SIGHUP")
    current = await world.wait_for_pod("signalled", lambda p: p.status.phase == "Failed", "over")
    assert first_container(current).state.terminated.exitCode == 9


async def _create_with_image_volume(world: ScenarioCluster) -> None:
    main = container(
        script="ls /image/serve; touch /image/x || echo fixed; ls /part/busybox",
        volumeMounts=[
            {"name": "files", "mountPath": "/image"},
            {"name": "files", "mountPath": "/part", "subPath": "bin"},
        ],
    )
    volumes = [{"name": "files", "image": {"reference": IMAGE}}]
    await world.create(pod("images", main, volumes=volumes, restartPolicy="Never"))


async def image_volume(world: ScenarioCluster) -> None:
    await _create_with_image_volume(world)
    current = await world.wait_for_pod("images", lambda p: p.status.phase == "Succeeded", "done")
    assert world.stdout(current) == "/image/serve\nfixed\n/part/busybox\n"


async def no_image_volume(world: ScenarioCluster) -> None:
    await _create_with_image_volume(world)
    await world.wait_for_event("images", "image volumes are unavailable with the runtime")
    await world.client.delete("pods", "images", "default")
    await world.wait_deleted("images")


SCENARIOS = {
    **scenarios.SCENARIOS,
    **resources.SCENARIOS,
    **{one.__name__: one for one in (signalled, image_volume, no_image_volume)},
}

if __name__ == "__main__":
    asyncio.run(scenarios.main(Path(sys.argv[1]), sys.argv[2:], SCENARIOS))
