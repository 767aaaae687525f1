"""Helpers that run the scheduler loop against the in-memory cluster of the controller tests."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from holdfast.control.event_budget import EventBudget
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import IdGenerator
from holdfast.control.scheduler.loop import SchedulerLoop
from tests.control.scheduler.clusters import rng
from tests.support.async_waiting import advance_until
from tests.support.objects import pod
from tests.support.world import World


@asynccontextmanager
async def run_scheduler(
    world: World, is_congested: Callable[[], bool] = lambda: False
) -> AsyncIterator[tuple[SchedulerLoop, EventRecorder]]:
    """Run the scheduler loop in the background, and yield it with its Event recorder."""
    recorder = EventRecorder(
        EventBudget(lambda: world.cache.revision, lambda: world.now),
        world.registry,
        lambda: world.now,
        IdGenerator(random.Random(1)),
    )
    loop = SchedulerLoop(world.cache, world.registry, recorder, lambda: world.now, rng())
    task = asyncio.create_task(loop.run(is_congested=is_congested))
    try:
        yield loop, recorder
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        world.cache.verify()


async def until(world: World, predicate: Callable[[], Any]) -> None:
    """Run the controllers and the scheduler until `predicate` returns a true value."""

    async def holds() -> Any:
        await world.settle(agents=False)
        return predicate()

    await advance_until(world, holds)


async def create_node(world: World, name: str, cpu: str = "2") -> None:
    """Create a node with `cpu` CPUs, 4Gi of memory and room for 10 pods."""
    await world.create("nodes", {"metadata": {"name": name}})

    def set_capacity(node: Any) -> None:
        for resource, amount in (("cpu", cpu), ("memory", "4Gi"), ("pods", "10")):
            node.status.allocatable[resource].string = amount
            node.status.capacity[resource].string = amount

    await world.change("nodes", name, set_capacity, "status")


def pod_requesting(name: str, cpu: str, **spec: Any) -> dict[str, Any]:
    tree = pod(name, **spec)
    tree["spec"]["containers"][0]["resources"] = {"requests": {"cpu": cpu}}
    return tree


def node_of(world: World, name: str) -> str:
    return str(world.get("pods", name).spec.nodeName)


def terminating_pods(world: World) -> list[str]:
    return [
        stored_pod.metadata.name
        for stored_pod in world.all("pods")
        if stored_pod.metadata.HasField("deletionTimestamp")
    ]
