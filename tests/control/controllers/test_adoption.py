"""Tests that a workload deleted with `--cascade=orphan` and recreated adopts its dependents.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.control.controllers import create_controllers
from holdfast.control.registry import Propagation
from tests.control.controllers import cron_jobs as cron
from tests.control.controllers.jobs import finish_pod, job
from tests.control.controllers.stateful_sets import CLAIMS, SETS, put, stateful_set
from tests.support.objects import daemon_set, deployment, replica_set, template
from tests.support.world import World

REVISIONS = "controllerrevisions.apps"
DEPENDENTS = ("pods", "replicasets.apps", REVISIONS, CLAIMS, cron.JOBS)
MANUAL_SELECTOR: dict[str, Any] = {
    "manualSelector": True,
    "selector": {"matchLabels": {"app": "web"}},
    "template": {**template(), "spec": {**template()["spec"], "restartPolicy": "Never"}},
}
WORKLOADS = {
    SETS: stateful_set(persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"}),
    "daemonsets.apps": daemon_set(),
    "deployments.apps": deployment(),
    "replicasets.apps": replica_set(),
    "replicationcontrollers": replica_set(selector={"app": "web"}),
    cron.JOBS: job(**MANUAL_SELECTOR),
    cron.RESOURCE: cron.cron_job(concurrencyPolicy="Forbid"),
}


async def world_with_workload(resource: str) -> World:
    """Return a cluster that runs all controllers and one workload of the kind `resource`."""
    world = await World().boot()
    await world.node()
    world.start(*create_controllers())
    await world.create(resource, WORKLOADS[resource])
    await world.settle()
    return world


async def orphan(world: World, resource: str) -> None:
    name = WORKLOADS[resource]["metadata"]["name"]
    await world.delete(resource, name, propagation=Propagation.ORPHAN)
    await world.settle()
    assert world.get(resource, name) is None


def dependents(world: World, resource: str) -> dict[str, list[str]]:
    """Return the owner kinds of each dependent, keyed by the dependent's UID."""
    metas = (
        dependent.metadata
        for other in DEPENDENTS
        if other != resource
        for dependent in world.all(other)
    )
    return {meta.uid: [owner.kind for owner in meta.ownerReferences] for meta in metas}


@pytest.mark.parametrize("resource", WORKLOADS)
async def test_the_same_manifest_adopts_everything_and_replaces_nothing(resource: str) -> None:
    world = await world_with_workload(resource)
    if resource == cron.RESOURCE:
        await world.wait(cron.HOUR)
    before = dependents(world, resource)
    assert world.all("pods")
    await orphan(world, resource)
    assert dependents(world, resource) != before
    await world.create(resource, WORKLOADS[resource])
    await world.settle()
    await world.wait(cron.HOUR if resource == cron.RESOURCE else 1)
    assert dependents(world, resource) == before


async def test_revisions_survive_and_are_not_adopted_by_a_set_with_the_same_selector() -> None:
    world = await world_with_workload(SETS)
    await put(world, "web:2")  # Updates the StatefulSet's image.
    await world.settle()
    other = stateful_set(1)
    other["metadata"]["name"] = "other"
    await world.create(SETS, other)
    await world.settle()
    before = dependents(world, SETS)
    await orphan(world, SETS)
    await world.create(SETS, {**WORKLOADS[SETS], "spec": _with_image("web:2")})
    await world.settle()
    assert dependents(world, SETS) == before
    owners = sorted((r.metadata.ownerReferences[0].name, r.revision) for r in world.all(REVISIONS))
    assert owners == [("db", 1), ("db", 2), ("other", 1)]


def _with_image(image: str) -> dict[str, Any]:
    return {**WORKLOADS[SETS]["spec"], "template": template(image)}


async def test_an_older_orphan_with_the_same_template_starts_no_rollout() -> None:
    """Adopting a second ControllerRevision with the current template does not replace the pods.

    Earlier Holdfast releases left such orphaned duplicates behind when they replaced the pods.
    The test creates one by changing the first revision's label for a while.
    """
    world = await world_with_workload(SETS)
    name = world.all(REVISIONS)[0].metadata.name
    await orphan(world, SETS)

    def hide(revision: Any) -> None:
        revision.metadata.labels["app"], revision.revision = "hidden", 7

    await world.change(REVISIONS, name, hide)
    await world.create(SETS, WORKLOADS[SETS])
    await world.settle()
    pod_uids = [pod.metadata.uid for pod in world.all("pods")]
    await world.change(REVISIONS, name, lambda rev: rev.metadata.labels.update({"app": "web"}))
    await world.settle()
    assert world.get(REVISIONS, name).metadata.ownerReferences
    assert [pod.metadata.uid for pod in world.all("pods")] == pod_uids


async def test_statefulset_pod_that_failed_while_orphaned_is_replaced() -> None:
    world = await world_with_workload(SETS)
    await orphan(world, SETS)
    await finish_pod(world, world.get("pods", "db-0"), 1)
    await world.create(SETS, WORKLOADS[SETS])
    await world.settle()
    assert world.get("pods", "db-0").status.phase == "Running"


@pytest.mark.parametrize("finishes_while_orphaned", [True, False])
async def test_a_job_counts_an_adopted_pod_and_does_not_run_again(
    finishes_while_orphaned: bool,
) -> None:
    world = await world_with_workload(cron.JOBS)
    (pod,) = world.all("pods")
    await orphan(world, cron.JOBS)
    if finishes_while_orphaned:
        await finish_pod(world, pod)
    await world.create(cron.JOBS, WORKLOADS[cron.JOBS])
    await world.settle()
    if not finishes_while_orphaned:
        await finish_pod(world, pod)
        await world.settle()
    assert (world.get(cron.JOBS, "work").status.succeeded, len(world.all("pods"))) == (1, 1)


async def test_a_job_that_you_detach_from_its_cronjob_stays_detached() -> None:
    world = await world_with_workload(cron.RESOURCE)
    await world.wait(cron.HOUR)
    (name,) = cron.names(world)
    await world.change(
        cron.JOBS, name, lambda owned_job: owned_job.metadata.ClearField("ownerReferences")
    )
    await world.settle()
    assert not world.get(cron.JOBS, name).metadata.ownerReferences
    assert not world.get(cron.RESOURCE, "hourly").status.active
