"""Tests for the CronJob controller: schedules, concurrency policies and history limits.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. Its
`wait` advances the clock, which begins at `START`, and then settles.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.control.controllers.cronjob import CronJobController
from holdfast.control.controllers.garbagecollector import GarbageCollector
from tests.control.controllers.cron_jobs import HOUR, JOBS, RESOURCE, cron_job, names
from tests.support.objects import owned_by
from tests.support.world import START, World


async def start_cluster(**spec: Any) -> World:
    """Return a cluster with an hourly CronJob and its running controller."""
    world = await World().boot()
    world.start(CronJobController(), GarbageCollector())
    await world.create(RESOURCE, cron_job(**spec))
    await world.settle()
    return world


async def finish(world: World, name: str, kind: str = "Complete") -> None:
    """Give the Job `name` a true condition of the type `kind`."""

    def add_condition(job: Any) -> None:
        job.status.conditions.add(type=kind, status="True")
        job.status.startTime.seconds = int(world.now)
        if kind == "Complete":
            job.status.completionTime.seconds = int(world.now)

    await world.change(JOBS, name, add_condition, "status")
    await world.settle()


def name_at(timestamp: float) -> str:
    """Return the name of the Job that is scheduled for `timestamp`, in Unix seconds."""
    return f"hourly-{int(timestamp) // 60}"


async def test_job_is_created_at_each_scheduled_time() -> None:
    assert START % HOUR == 0
    world = await start_cluster()
    assert names(world) == []
    assert list(world.requeue_at.values()) == [START + HOUR]
    await world.wait(HOUR)
    assert names(world) == [name_at(START + HOUR)]
    (job,) = world.all(JOBS)
    assert job.spec.template.spec.containers[0].image == "w"
    status = world.get(RESOURCE, "hourly").status
    assert [reference.name for reference in status.active] == names(world)
    assert status.lastScheduleTime.seconds == START + HOUR
    await finish(world, names(world)[0])
    assert not world.get(RESOURCE, "hourly").status.active
    assert world.get(RESOURCE, "hourly").status.lastSuccessfulTime.seconds == world.now


async def test_only_the_latest_missed_schedule_is_run() -> None:
    world = await start_cluster()
    await world.wait(10 * HOUR + 60)
    assert names(world) == [name_at(START + 10 * HOUR)]
    world = await start_cluster(startingDeadlineSeconds=30)
    await world.wait(10 * HOUR + 60)
    assert names(world) == [], "even the latest missed schedule is past the starting deadline"


async def test_concurrency_policy_applies_to_a_running_job() -> None:
    for policy, job_count, first_job_kept in (
        ("Allow", 2, True),
        ("Forbid", 1, True),
        ("Replace", 1, False),
    ):
        world = await start_cluster(concurrencyPolicy=policy)
        await world.wait(HOUR)
        await world.wait(HOUR)
        assert len(names(world)) == job_count, policy
        assert (name_at(START + HOUR) in names(world)) is first_job_kept, policy


async def test_jobs_beyond_the_history_limits_are_deleted() -> None:
    world = await start_cluster(successfulJobsHistoryLimit=2, failedJobsHistoryLimit=0)
    for number in range(5):
        await world.wait(HOUR)
        await finish(world, name_at(world.now), "Failed" if number == 4 else "Complete")
    assert names(world) == [name_at(START + 3 * HOUR), name_at(START + 4 * HOUR)]


async def test_suspended_cronjob_creates_no_jobs() -> None:
    world = await start_cluster(suspend=True)
    await world.wait(5 * HOUR)
    assert names(world) == []
    assert not world.requeue_at


@pytest.mark.parametrize("policy", ["Forbid", "Replace"])
async def test_a_job_created_by_hand_is_not_active(policy: str) -> None:
    world = await start_cluster(concurrencyPolicy=policy)
    owner = owned_by(world.get(RESOURCE, "hourly"), "batch/v1", "CronJob", controller=True)
    metadata = {"name": "hourly-1", "namespace": "default", "ownerReferences": [owner]}
    await world.create(JOBS, {"metadata": metadata, **cron_job()["spec"]["jobTemplate"]})
    await world.wait(HOUR)
    assert names(world) == ["hourly-1", name_at(START + HOUR)]
    assert [job.name for job in world.get(RESOURCE, "hourly").status.active] == names(world)[1:]


async def test_events_say_why_a_job_is_no_longer_active_or_was_not_started() -> None:
    world = await start_cluster(concurrencyPolicy="Forbid")
    await world.wait(HOUR)
    await world.wait(HOUR)
    assert world.events[-1][0] == "JobAlreadyActive"
    first, second = name_at(START + HOUR), name_at(START + 2 * HOUR)
    await finish(world, first, "Failed")
    assert ("SawCompletedJob", f"Saw completed job: {first}, condition: Failed") in world.events
    await world.delete(JOBS, second)
    await world.settle()
    assert [event for event in world.events if event[0] == "MissingJob"] == [
        ("MissingJob", f"Active job went missing: {second}")
    ]
