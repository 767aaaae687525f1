"""The tasks of a leader term follow their objects, and their writes survive conflicts."""

from __future__ import annotations

import asyncio
from pathlib import Path

from holdfast.api.features.backups import standbys
from holdfast.control.event_budget import EventBudget
from holdfast.control.features.backups.standby.worker import run_standbys
from holdfast.control.features.backups.term import BackupTerm
from holdfast.control.informer import subscribed, wait_until
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry.ids import IdGenerator
from holdfast.system.process.concurrency import in_background
from tests.support.backup_objects import write
from tests.support.world import World


def term_of(world: World, directory: Path) -> BackupTerm:
    budget = EventBudget(lambda: world.cache.revision, lambda: world.now)
    recorder = EventRecorder(budget, world.registry, lambda: world.now, IdGenerator(world.rng))
    return BackupTerm(
        0, world.cache, world.registry, recorder, None, None, directory, lambda: world.now
    )


async def test_concurrent_updates_of_one_object_all_take_effect(tmp_path: Path) -> None:
    world = await World().boot()
    await world.create("configmaps", {"metadata": {"name": "a", "namespace": "default"}})
    term = term_of(world, tmp_path)

    def latest():
        return world.cache.get("configmaps", "default", "a")

    async def add(key: str) -> None:
        assert await term.update(latest, lambda copy: copy.data.update({key: ""})) is None

    await asyncio.gather(*map(add, "xyz"))
    assert set(latest().message.data) == set("xyz")


async def test_each_generation_of_a_standby_gets_a_worker(tmp_path: Path) -> None:
    world = await World().boot()
    cache, term = world.cache, term_of(world, tmp_path)

    def latest():
        return cache.get(standbys.RESOURCE, "", "main")

    def is_observed() -> bool:
        return latest().message.status.observedGeneration == latest().message.metadata.generation

    with subscribed(cache, term.notify, standbys.RESOURCE):
        async with in_background(run_standbys(term, None)):
            await write(world, standbys.RESOURCE, {"repository": "main"})
            await wait_until(cache, is_observed, standbys.RESOURCE)
            assert not await term.update(
                latest, lambda new: setattr(new.spec, "maxAgeSeconds", 999)
            )
            assert latest().message.metadata.generation == 2
            await wait_until(cache, is_observed, standbys.RESOURCE)
