"""Tests that pods wait for their dependencies, in `World`, an in-memory cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api import kinds
from holdfast.api.describe import pages
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.kinds.columns import pods as pod_columns
from holdfast.api.objects import dependencies
from holdfast.api.objects.dependencies import CRON_JOBS, DEPENDS_ON, DEPLOYMENTS, JOBS
from holdfast.api.objects.release_marks import RELEASE
from holdfast.api.rollout.status import deployment_status
from holdfast.control.controllers import create_controllers
from tests.features.dependencies.manifests import (
    end_pods,
    job,
    metadata,
    pods,
    running_world,
    service,
    set_image,
    settle,
    states,
    workload,
)
from tests.support.objects import mark_stopped, pod


@pytest.mark.parametrize("on_template", [False, True])
@pytest.mark.parametrize("resource", sorted({*dependencies.WORKLOADS.values()} - {CRON_JOBS}))
async def test_pods_start_when_the_service_has_a_ready_endpoint(
    resource: str, on_template: bool
) -> None:
    world = await running_world()
    manifest = {JOBS: job("web"), "pods": pod("web")}.get(resource, workload("web"))
    place = manifest["spec"].get("template", manifest) if on_template else manifest
    place["metadata"]["annotations"] = {DEPENDS_ON: "svc/db"}
    created = await world.create(resource, manifest)
    await world.create("services", service("db"))
    await settle(world)
    assert states(world, "web") == ["gated"]
    assert pod_columns.status(pods(world, "web")[0]) == "WaitingForDependencies"
    assert ("WaitingForDependencies", "Waiting for service/db") in world.events
    await world.create(DEPLOYMENTS, workload("db"))
    await settle(world)
    assert states(world, "web") == ["Running"]
    assert resource == "pods" or world.get(resource, "web").spec == created.spec
    assert not [key for _, key in world.requeue_at if key.resource == resource]


@pytest.mark.parametrize(("release", "state"), [("up-2", "gated"), ("up-1", "Running")])
async def test_a_stopped_service_waits_again_if_a_release_starts_it(
    release: str, state: str
) -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("db"))
    await world.create(DEPLOYMENTS, workload("web", "deploy/db"))
    await settle(world)
    for name in ("db", "web"):
        await world.change(DEPLOYMENTS, name, _scaling(0, {RELEASE: "up-1"}))
        await world.change(DEPLOYMENTS, name, mark_stopped)
    await settle(world)
    await world.change(DEPLOYMENTS, "web", _scaling(1, {RELEASE: release}))
    await settle(world)
    assert states(world, "web") == [state]
    await world.change(DEPLOYMENTS, "db", _scaling(1, {}))
    await settle(world)
    assert states(world, "web") == ["Running"]


def _scaling(replicas: int, annotations: dict[str, str]) -> Callable[[Any], None]:
    def change(deployment: Any) -> None:
        deployment.spec.replicas = replicas
        deployment.metadata.annotations.update(annotations)

    return change


async def test_the_wait_is_shown() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("web", "job/migrate"))
    await settle(world)
    web, kind = world.get(DEPLOYMENTS, "web"), kinds.by_resource(DEPLOYMENTS)
    assert kind.columns[1].getter(web, world.now) == "0/1 (waiting)"
    assert deployment_status(web).text == 'deployment "web" is waiting for job/migrate...'
    assert "waiting for job/migrate" in pages.describe(kind, web, RelatedObjects(), world.now)


async def test_a_dependency_that_is_met_is_not_shown_as_awaited() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("db"))
    await settle(world)
    await world.create(DEPLOYMENTS, workload("web", "deploy/db"))
    await world.settle()
    assert "about to start" in dependencies.waiting_message(world.get(DEPLOYMENTS, "web"))


async def test_a_later_failure_blocks_neither_replacement_nor_scaling() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("db"))
    await world.create(DEPLOYMENTS, workload("web", "deploy/db"))
    await settle(world)
    await world.delete(DEPLOYMENTS, "db")
    await world.delete("pods", pods(world, "web")[0].metadata.name)
    await world.change(DEPLOYMENTS, "web", lambda web: setattr(web.spec, "replicas", 2))
    await world.settle()
    assert states(world, "web") == ["Running", "Running"]


async def test_a_new_revision_waits_while_the_old_one_is_kept_and_can_be_restored() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("db"))
    await world.create(DEPLOYMENTS, workload("web", "deploy/db"))
    await settle(world)
    await world.delete(DEPLOYMENTS, "db")
    (first,) = pods(world, "web")
    await set_image(world, "web", "web:2")
    await settle(world)
    await world.delete("pods", first.metadata.name)
    await settle(world)

    def only_old_pods_run() -> None:
        bound = [p for p in pods(world, "web") if p.spec.nodeName]
        assert [p.spec.containers[0].image for p in bound] == ["web:1"]

    only_old_pods_run()
    await set_image(world, "web", "web:1")
    await world.settle(check=only_old_pods_run)
    assert states(world, "web") == ["Running"]


async def test_a_job_that_its_ttl_removed_stays_met_for_new_revisions() -> None:
    world = await running_world()
    await world.create(JOBS, job("migrate", ttlSecondsAfterFinished=0))
    await world.create(DEPLOYMENTS, workload("web", "job/migrate"))
    await settle(world)
    await end_pods(world, "migrate")
    world.start(*(c for c in create_controllers() if c.name != "dependency-controller"))
    await settle(world)
    world.start(*create_controllers())
    await settle(world)
    assert world.get(JOBS, "migrate") is None
    assert not dependencies.required_objects(world.get(DEPLOYMENTS, "web"))
    await set_image(world, "web", "web:2")
    await settle(world)
    assert [p.spec.containers[0].image for p in pods(world, "web")] == ["web:2"]
    assert states(world, "web") == ["Running"]


async def test_an_apply_that_replaces_the_job_after_its_dependant_waits_for_the_new_job() -> None:
    world = await running_world()
    await world.create(JOBS, job("migrate"))
    await world.create(DEPLOYMENTS, workload("web", "job/migrate"))
    await settle(world)
    await end_pods(world, "migrate")
    await settle(world)
    await set_image(world, "web", "web:2")
    await world.settle()
    await world.delete(JOBS, "migrate")
    await world.settle()
    await world.create(JOBS, job("migrate", backoffLimit=0))
    await settle(world)
    await end_pods(world, "migrate", "Failed")
    await settle(world)
    clause = "has failed: Job has reached the specified backoff limit"
    reason = dependencies.failure(world.get(DEPLOYMENTS, "web"), world.get)
    assert reason == f"waits for job/migrate, which {clause}"
    assert ("DependenciesBlocked", f"Cannot start: job/migrate {clause}") in world.events
    await world.delete(JOBS, "migrate")
    await settle(world)
    assert dependencies.is_waiting(world.get(DEPLOYMENTS, "web"))


async def test_annotating_a_running_workload_changes_no_pod() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("web"))
    await settle(world)
    before = pods(world, "web")
    await world.change(
        DEPLOYMENTS, "web", lambda web: web.metadata.annotations.update({DEPENDS_ON: "svc/db"})
    )
    await settle(world)
    assert pods(world, "web") == before
    assert not dependencies.is_waiting(world.get(DEPLOYMENTS, "web"))


async def test_removing_the_annotation_starts_the_pods() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("web", "svc/db"))
    await settle(world)
    await world.change(DEPLOYMENTS, "web", lambda web: web.metadata.annotations.pop(DEPENDS_ON))
    await world.settle()
    assert states(world, "web") == ["Running"]


async def test_waiting_uses_up_neither_the_retries_nor_the_deadline_of_a_job() -> None:
    world = await running_world()
    await world.create(JOBS, job("seed", "deploy/db", backoffLimit=0, activeDeadlineSeconds=60))
    await world.settle()
    await world.wait(600)
    await world.create(DEPLOYMENTS, workload("db"))
    await settle(world)
    assert states(world, "seed") == ["Running"]
    assert world.get(JOBS, "seed").status.startTime.seconds


async def test_each_job_of_a_cron_job_waits() -> None:
    world = await running_world()
    spec = {"schedule": "* * * * *", "jobTemplate": {"spec": job("report")["spec"]}}
    await world.create(CRON_JOBS, {"metadata": metadata("report", "deploy/db"), "spec": spec})
    await world.settle()
    await world.wait(61)
    assert states(world, "report") == ["gated"]
    await world.create(DEPLOYMENTS, workload("db"))
    await settle(world)
    assert states(world, "report") == ["Running"]


async def test_started_does_not_need_readiness() -> None:
    world = await running_world()
    await world.create(DEPLOYMENTS, workload("db", image="broken"))
    await world.create(DEPLOYMENTS, workload("eager", "deploy/db:started"))
    await world.create(DEPLOYMENTS, workload("patient", "deploy/db"))
    await settle(world)
    assert states(world, "eager") == ["gated"]
    entry = world.cache.get("pods", "default", pods(world, "db")[0].metadata.name)
    assert entry is not None
    await world.do(world.running(entry, ready="False"))
    await settle(world)
    assert states(world, "eager") + states(world, "patient") == ["Running", "gated"]


async def test_a_pod_with_a_node_name_waits_can_be_replaced_and_gets_its_node() -> None:
    world = await running_world()
    await world.node("n2")
    manifest = pod("web", nodeName="n2") | {"metadata": metadata("web", "pod/db")}
    await world.create("pods", manifest)
    await settle(world)

    def replace_with_manifest(stored: Any) -> None:
        del stored.metadata.annotations[dependencies.STATUS], stored.spec.schedulingGates[:]
        stored.spec.ClearField("affinity")
        stored.spec.nodeName = "n2"

    await world.change("pods", "web", replace_with_manifest)
    await settle(world)
    assert not world.get("pods", "web").spec.nodeName
    await world.create("pods", pod("db", {"app": "db"}))
    await settle(world)
    assert world.get("pods", "web").spec.nodeName == "n2"


async def converge(actions: list[str], seed: int) -> None:
    world = await running_world(seed)
    await world.create(DEPLOYMENTS, workload("web", "svc/db, job/migrate", replicas=2))
    await world.create(JOBS, job("migrate", "deploy/db:started", ttlSecondsAfterFinished=0))
    await world.create("services", service("db"))
    await world.create(DEPLOYMENTS, workload("db"))
    has_migrated = False

    def check_order() -> None:
        assert has_migrated or set(states(world, "web")) <= {"gated"}

    for action in actions:
        if action == "crash":
            world.start(*create_controllers())
        elif action == "image":
            await set_image(world, "web", f"web:{world.rng.randrange(3)}")
        elif action == "kill" and (victims := pods(world, "web") + pods(world, "db")):
            await world.delete("pods", world.rng.choice(victims).metadata.name)
        elif action == "time":
            await world.wait(3)
        elif action == "finish":
            has_migrated |= "Running" in states(world, "migrate")
            await end_pods(world, "migrate")
        for _ in range(world.rng.randrange(20)):
            await world.step()
            if world.rng.random() < 0.3:
                await world.agents()
            check_order()
    await settle(world)
    check_order()
    await end_pods(world, "migrate")
    await settle(world)
    assert states(world, "web") == ["Running", "Running"]
    assert world.get(JOBS, "migrate") is None
    revision = world.cache.revision
    world.start(*create_controllers())
    await settle(world)
    assert world.cache.revision == revision, "a restart after convergence must write nothing"


@settings(max_examples=15, deadline=None)
@given(
    st.lists(st.sampled_from(("crash", "image", "kill", "time", "finish", "steps")), max_size=12),
    st.integers(0, 2**16),
)
def test_converges_and_never_starts_early(actions: list[str], seed: int) -> None:
    asyncio.run(converge(actions, seed))
