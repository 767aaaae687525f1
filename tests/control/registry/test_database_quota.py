"""Test what a database past its quota still accepts, and that it is reported beforehand."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.identity import for_controller
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.planning.overview.survey import ProblemSurveyor
from holdfast.control.planning.planner import Planner, PlannerHooks
from holdfast.control.registry.database_quota import DatabaseQuota
from holdfast.control.registry.memory_quota import MemoryQuota
from tests.support.objects import pod, replica_set
from tests.support.plans import dependencies
from tests.support.world import World


async def test_a_full_database_takes_deletions_edits_and_repairs_only() -> None:
    world, size_mib = await World().boot(), 90
    world.registry.database_quota = quota = DatabaseQuota(100, lambda: size_mib << 20)
    await world.create("replicasets.apps", replica_set())
    await world.create("pods", pod("old", {"app": "old"}))
    hooks = PlannerHooks(live_data=[lambda: quota])
    planner = Planner(world.cache, dependencies(world), hooks=hooks)
    survey = await ProblemSurveyor(world.cache, planner, lambda: world.now).survey()
    assert "DatabaseNearlyFull" in [problem.reason for problem in survey.problems]

    size_mib, world.now = 100, world.now + 1
    with pytest.raises(ApiError, match="quota of 100 MiB"):
        await world.create("pods", pod("new"))
    with pytest.raises(ApiError, match="quota of 100 MiB"):
        await world.change("pods", "old", lambda old: old.metadata.annotations.update(a="b" * 2000))
    await world.change("pods", "old", lambda old: old.metadata.annotations.update(a="b"))
    await world.delete("pods", "old")
    world.writer = for_controller("replicaset-controller")
    world.start(ReplicaSetController())
    await world.settle()
    assert len(world.all("pods")) == 3

    size_mib, world.now = 70, world.now + 1
    await world.create("pods", pod("new"))


async def test_full_memory_names_its_largest_user_and_ends_with_a_larger_limit() -> None:
    world, available = await World().boot(), 1000 << 20
    await world.create(
        "configmaps",
        {"metadata": {"name": "big", "namespace": "default"}, "data": {"a": "b" * 10**6}},
    )
    world.registry.memory_quota = quota = MemoryQuota(
        lambda: available, lambda _: 700 << 20, world.cache
    )
    planner = Planner(
        world.cache, dependencies(world), hooks=PlannerHooks(live_data=[lambda: quota])
    )
    survey = await ProblemSurveyor(world.cache, planner, lambda: world.now).survey()
    assert "1 configmaps in default (1.0 MiB)" in str(survey.problems)
    with pytest.raises(ApiError, match="memory quota of 700 MiB"):
        await world.create("pods", pod("new"))
    await world.delete("configmaps", "big")
    available, world.now = 2000 << 20, world.now + 10
    await world.create("pods", pod("new"))
