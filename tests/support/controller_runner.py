"""Run controllers in the background with the real runner."""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

from holdfast.control.controllers.reconcile import Controller
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.event_budget import EventBudget
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import IdGenerator
from tests.support.world import World


@asynccontextmanager
async def running(
    world: World, controllers: Sequence[Controller], drivers: Any = None, **options: Any
) -> AsyncIterator[tuple[ControllerRunner, EventRecorder]]:
    """Run the controllers in the background, and yield their runner and its Event recorder."""
    recorder = EventRecorder(
        EventBudget(lambda: world.cache.revision, lambda: world.now),
        world.registry,
        lambda: world.now,
        IdGenerator(random.Random(1)),
    )
    runner = ControllerRunner(
        world.cache, world.registry, controllers, lambda: world.now, recorder, drivers
    )
    task = asyncio.create_task(runner.run(**options))
    try:
        yield runner, recorder
        assert not task.done()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        world.cache.verify()


async def create_config_map(world: World, name: str) -> None:
    """Create an empty ConfigMap."""
    await world.create("configmaps", {"metadata": {"name": name, "namespace": "default"}})
