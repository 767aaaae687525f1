"""The rules that every writer of an application's workloads meets."""

from __future__ import annotations

import pytest

from holdfast.api.autoscaling.v1.autoscaling_pb2 import Scale
from holdfast.api.errors import ApiError
from holdfast.api.identity import for_controller
from holdfast.applications.operations import lifecycle
from holdfast.control.controllers.cronjob import CronJobController
from holdfast.control.registry.intents import Intent, IntentVerb
from tests.applications.world_client import application_of
from tests.control.controllers.cron_jobs import cron_job
from tests.support.releases import Shop, services
from tests.support.world import ADMIN

DEPLOYMENTS, CRON_JOBS = "deployments.apps", "cronjobs.batch"
HOUR_S = 3600


@pytest.fixture
async def shop():
    shop = await Shop.create()
    await shop.deploy(services())
    await shop.finish()
    return shop


async def scale(shop, name, replicas, how="scale"):
    """Return the error of a write that gives a Deployment a number of pods, or ""."""
    entry = shop.world.cache.get(DEPLOYMENTS, "default", name)
    intent = Intent(IntentVerb.UPDATE, *entry.key, Scale(spec={"replicas": replicas}), "scale")
    if how == "edit":
        edited = entry.copy_message()
        edited.spec.replicas = replicas
        intent = Intent.update_of(entry, edited)
    caller = for_controller("horizontal-pod-autoscaler") if how == "autoscaler" else ADMIN
    (result,) = await shop.world.registry.commit([intent], caller)
    return result.message if isinstance(result, ApiError) else ""


@pytest.mark.parametrize("how", ["scale", "edit", "autoscaler"])
async def test_no_client_gives_a_database_a_second_pod(shop, how):
    assert "a second pod of db would write to the volume" in await scale(shop, "db", 2, how)
    assert not await scale(shop, "db", 0, how)
    assert await scale(shop, "db", 2, how)
    assert not await scale(shop, "db", 1, how)
    assert not await scale(shop, "worker", 2, how)


async def test_the_description_can_allow_several_writers(shop):
    described = services()
    described["db"]["scale"] = 2
    await shop.deploy(described)
    assert (await shop.finish()).phase == "Succeeded"
    assert len(shop.pods("db")) == 2
    assert not await scale(shop, "db", 1)
    assert not await scale(shop, "db", 3)


async def test_a_refused_scale_changes_no_other_service(shop):
    with pytest.raises(ApiError, match="a second pod of db"):
        await lifecycle.scale(await application_of(shop), {"worker": 0, "db": 2})
    assert shop.world.get(DEPLOYMENTS, "worker").spec.replicas == 1


async def schedule_in(shop, hours):
    """Release a daily task whose time is about this many hours from now."""
    described, hour = services(), int(shop.world.now // HOUR_S + hours) % 24
    described["task"]["x-holdfast"]["schedule"] = f"0 {hour} * * *"
    await shop.deploy(described)
    assert (await shop.finish()).phase in ("Succeeded", "Unchanged")


def runs(shop):
    return len(shop.world.all("jobs.batch"))


@pytest.fixture
async def scheduled(shop):
    shop.world.start(*shop.controllers(), CronJobController())
    await schedule_in(shop, 10)
    return shop


async def test_a_task_that_is_moved_to_a_past_time_waits_for_the_next_day(scheduled):
    await scheduled.world.wait(5 * HOUR_S)
    await schedule_in(scheduled, -2)
    assert runs(scheduled) == 0
    assert not scheduled.diagnose(CRON_JOBS, "task").problems
    await scheduled.world.wait(22 * HOUR_S)
    assert runs(scheduled) == 1


async def test_a_start_does_not_run_what_was_missed_during_the_stop(scheduled):
    application = await application_of(scheduled)
    await lifecycle.stop(application, ["task"])
    await scheduled.world.wait(12 * HOUR_S)
    await lifecycle.start(application)
    await scheduled.world.settle()
    assert runs(scheduled) == 0
    assert not scheduled.diagnose(CRON_JOBS, "task").problems
    await scheduled.world.wait(22 * HOUR_S)
    assert runs(scheduled) == 1


async def test_a_plain_cron_job_catches_up_as_in_kubernetes(scheduled):
    world = scheduled.world
    await world.create(CRON_JOBS, cron_job(suspend=True))
    await world.wait(2 * HOUR_S)
    await world.change(CRON_JOBS, "hourly", lambda each: setattr(each.spec, "suspend", False))
    await world.settle()
    assert runs(scheduled) == 1
