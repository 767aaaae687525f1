"""Test that work which does not happen is a problem, even after its evidence was cleaned up."""

from __future__ import annotations

import asyncio
import random
from typing import Any

from holdfast.api.objects.dependencies import DEPLOYMENTS
from holdfast.api.objects.rules.apiservices import RESOURCE as API_SERVICES
from holdfast.control.controllers.cronjob import CronJobController
from holdfast.control.controllers.job.controller import JobController
from holdfast.control.controllers.reconcile import NOTHING, Decision, own_key
from holdfast.control.controllers.runner import ControllerRunner
from holdfast.control.event_budget import EventBudget
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.recorder import EventRecorder
from holdfast.control.registry import IdGenerator
from holdfast.system.process.concurrency import in_background
from tests.control.planning.statuses import condition
from tests.features.dependencies.manifests import running_world, settle, workload
from tests.support.diagnosis import named_manifest, set_status
from tests.support.overview import JOB_SPEC
from tests.support.placement import cluster, node_manifest
from tests.support.survey import SurveyLab
from tests.support.world import World

CRON_JOBS, JOBS, HOURLY = "cronjobs.batch", "jobs.batch", "cronjobs.batch/default/hourly"
HOUR_S = 3600


async def with_cron_job(**spec: Any) -> tuple[World, SurveyLab]:
    world = await cluster(node_manifest("n1"))
    job = {**JOB_SPEC, "backoffLimit": 0, "ttlSecondsAfterFinished": 0}
    spec |= {"schedule": "@every 1h", "jobTemplate": {"spec": job}}
    await world.create(CRON_JOBS, named_manifest("hourly", spec=spec))
    world.start(CronJobController(), JobController())
    return world, SurveyLab(world)


async def end_run(world: World, phase: str) -> None:
    (name,) = (pod.metadata.name for pod in world.all("pods"))
    await set_status(world, "pods", name, {"phase": phase})
    await world.settle()
    await world.delete("pods", name, grace_period_s=0)


async def test_a_failed_run_outlasts_its_job_until_one_succeeds() -> None:
    world, lab = await with_cron_job()
    await world.wait(HOUR_S)
    assert await lab.reasons() == {} and lab.last.is_resolved(HOURLY)
    await end_run(world, "Failed")
    assert not world.all(JOBS) and await lab.reasons() == {HOURLY: "RunFailed"}
    await world.wait(HOUR_S)
    assert await lab.reasons() == {} and not lab.last.is_resolved(HOURLY)
    world.start(JobController())  # The TTL has passed before the CronJob's controller runs.
    await end_run(world, "Succeeded")
    world.start(CronJobController(), JobController())
    await world.settle()
    await world.wait(1)
    assert not world.all(JOBS) and await lab.reasons() == {} and lab.last.is_resolved(HOURLY)


async def test_a_run_that_does_not_start() -> None:
    world, lab = await with_cron_job(concurrencyPolicy="Forbid")
    world.now += HOUR_S + 60
    assert await lab.reasons() == {HOURLY: "RunMissed"}
    await world.settle()
    await world.wait(3 * HOUR_S)
    assert await lab.reasons() == {}
    await world.wait(24 * HOUR_S)
    assert await lab.reasons() == {HOURLY: "RunMissed"}


async def test_a_dependency_that_does_not_exist() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("web", "job/migrate"))
    await settle(world)
    assert await SurveyLab(world, 10).reasons() == {}
    assert [*(await SurveyLab(world).reasons()).values()] == ["WaitingForDependency"]


class BrokenController:
    name, interval_s, is_broken = "broken", 0.0, True

    def __init__(self) -> None:
        self.event_handlers = {JOBS: own_key}

    def reconcile(self, *_arguments: object) -> Decision:
        assert not self.is_broken
        return NOTHING


async def test_failing_controllers_are_reported_without_events() -> None:
    world, broken = await World().boot(), BrokenController()
    await world.create("resourcequotas", named_manifest("none", spec={"hard": {"pods": "0"}}))
    await world.create(JOBS, named_manifest("once", spec=JOB_SPEC))

    def clock() -> float:
        return world.now

    ids = IdGenerator(random.Random(1))
    idle_recorder = EventRecorder(EventBudget(lambda: 0, clock), world.registry, clock, ids)
    runner = ControllerRunner(
        world.cache, world.registry, [broken, JobController()], clock, idle_recorder
    )
    lab = SurveyLab(world, live=runner.failures)

    async def wait_for(*reasons: str) -> None:
        async with asyncio.timeout(30):
            while set((await lab.reasons()).values()) != set(reasons):
                world.now += 10
                runner.informer.wake()
                await asyncio.sleep(0.01)

    async with in_background(runner.run()):
        await wait_for("ControllerFailing", "QuotaExceeded")
        broken.is_broken = False
        await wait_for("QuotaExceeded")


async def test_a_limit_may_be_longer_than_events_are_recent() -> None:
    assert DiagnosisContext(World().cache, HOUR_S).has_lasted(0, HOUR_S)


async def test_a_condition_that_another_program_adds_to_a_node() -> None:
    world = await cluster(node_manifest("n1"))
    types = ("Ready", "KernelDeadlock", "EtcdIsVoter")
    await set_status(
        world, "nodes", "n1", {"conditions": [{"type": t, "status": "True"} for t in types]}
    )
    assert [*(await SurveyLab(world).reasons()).values()] == ["KernelDeadlock"]


async def test_an_aggregated_api_that_was_left_behind() -> None:
    world, name = await World().boot(), "v1.example.com"
    spec = {
        "group": "example.com",
        "version": "v1",
        "groupPriorityMinimum": 1,
        "versionPriority": 1,
        "service": {"namespace": "default", "name": "gone"},
    }
    await world.create(API_SERVICES, {"metadata": {"name": name}, "spec": spec})
    await set_status(world, API_SERVICES, name, condition("Available", "False"))
    assert [*(await SurveyLab(world, 60).reasons()).values()] == ["APIServiceUnavailable"]
