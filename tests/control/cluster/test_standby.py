"""Tests for the warm standby. The controllers of a `World` play the leader that it follows."""

from __future__ import annotations

import asyncio
import gc
import weakref

import numpy as np
import pytest

from holdfast.control.cluster import standby
from holdfast.control.cluster.standby import ControlLoops, WarmStandby
from holdfast.control.controllers import create_controllers, create_plan_controllers
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.event_budget import EventBudget
from holdfast.control.informer import Informer
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import IdGenerator
from holdfast.control.scheduler.loop import SchedulerLoop
from holdfast.system.process.concurrency import in_background
from tests.support.async_waiting import advance_until
from tests.support.controller_runner import create_config_map
from tests.support.objects import deployment, replica_set
from tests.support.world import World


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(standby, "CHECK_S", 0)
    monkeypatch.setattr(standby, "REBUILD_AFTER_S", 0)


class Follower:
    """A standby with the real controllers and scheduler. `built` has all that it has built."""

    def __init__(self, world: World) -> None:
        self.built: list[ControlLoops] = []
        self.standby = WarmStandby(world.cache, self._build, world.rng)
        self._world = world

    def _build(self) -> ControlLoops:
        world, controllers = self._world, create_controllers()
        cache, registry, clock = world.cache, world.registry, lambda: world.now
        budget = EventBudget(lambda: cache.changes, clock)
        recorder = EventRecorder(budget, registry, clock, IdGenerator(world.rng))
        runner = ControllerRunner(cache, registry, controllers, clock, recorder)
        scheduler = SchedulerLoop(cache, registry, recorder, clock, np.random.default_rng(1))
        self.built.append(ControlLoops(recorder, controllers, runner, scheduler))
        return self.built[-1]

    async def catch_up(self) -> None:
        await advance_until(
            self._world, lambda: self.built and self.built[-1].runner.informer.has_synced
        )
        await advance_until(self._world, lambda: not self.built[-1].runner.informer.backlog)
        await asyncio.sleep(0.001)


async def scale(world: World, replicas: int) -> None:
    await world.change("deployments.apps", "web", lambda d: setattr(d.spec, "replicas", replicas))


async def test_standby_writes_nothing_and_then_finishes_what_the_leader_began() -> None:
    world = await World().boot()
    await world.node()
    await world.change(
        "nodes", "n1", lambda n: setattr(n.status.allocatable["pods"], "string", "5"), "status"
    )
    follower = Follower(world)
    async with in_background(follower.standby.run()):
        await follower.catch_up()
        world.start(*create_plan_controllers())
        await world.create("deployments.apps", deployment(4))
        await world.settle()
        await scale(world, 2)
        await world.settle()
        survivors = {pod.metadata.uid for pod in world.all("pods")}
        await scale(world, 3)  # The leader dies before it acts on this.
        revision = world.cache.revision
        await follower.catch_up()
        assert world.cache.revision == revision
    await world.create("replicasets.apps", replica_set("between", 4))
    loops = follower.standby.take()
    assert follower.built == [loops]
    async with in_background(loops.runner.run()), in_background(loops.scheduler.run()):
        await advance_until(world, lambda: loops.scheduler.core.pending["unschedulable"] == 2)
        await advance_until(world, lambda: loops.scheduler.counters.bound == 3)
    pods = world.all("pods")
    assert sorted(pod.spec.nodeName for pod in pods) == [""] * 2 + ["n1"] * 5
    assert survivors < {pod.metadata.uid for pod in pods}
    assert not any(counters.exceptions for counters in loops.runner.counters.values())


@pytest.mark.parametrize("limit", ["EXTRA_KEYS_MAX", "BACKLOG_MAX"])
async def test_standby_starts_afresh_at_a_limit(
    limit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(standby, limit, 2)
    world = World()
    await world.create("namespaces", {"metadata": {"name": "default"}})
    follower = Follower(world)
    async with in_background(follower.standby.run()):
        await follower.catch_up()
        for number in range(50):
            await world.create("replicasets.apps", replica_set(f"web-{number}"))
            await world.delete("replicasets.apps", f"web-{number}")
        await advance_until(world, lambda: len(follower.built) == 2)
        await follower.catch_up()
    assert follower.standby.take().runner.queue_depths["replicaset-controller"] == 0


async def test_snapshot_discards_the_standby_and_frees_it_without_the_collector() -> None:
    world = await World().boot()
    follower = Follower(world)
    async with in_background(follower.standby.run()):
        await follower.catch_up()
    await asyncio.sleep(0)
    loops = follower.built.pop()
    parts = weakref.WeakSet([*loops.controllers, loops.runner, loops.scheduler.table])
    del loops
    gc.disable()
    try:
        (await world.cache._reset(list(world.engine.state.all_rows())))()
        assert list(parts) == []
    finally:
        gc.enable()
    assert not follower.standby.take().runner.informer.has_synced


async def test_interrupted_warmup_loses_and_repeats_no_update(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("holdfast.control.informer.SLICE_S", 0)
    world, names, seen = await World().boot(), [f"m{number:03}" for number in range(100)], []
    for name in names[:-1]:
        await create_config_map(world, name)
    informer = Informer(world.cache, ["configmaps"], lambda _, updates: seen.extend(updates))
    async with in_background(informer.warm_up()):
        await asyncio.sleep(0)
    assert seen
    assert not informer.has_synced
    await create_config_map(world, names[-1])
    async with in_background(informer.run()):
        await advance_until(world, lambda: not informer.backlog)
    assert [u.entry.key.name for u in seen if u.entry.key.namespace == "default"] == names
