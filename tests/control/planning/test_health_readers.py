"""Test that `why`, `apply --wait`, the overview and `check` agree about broken objects."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.objectives import slo
from holdfast.api.rpc.v1 import resources_pb2 as wire
from holdfast.api.rpc.v1.overview_pb2 import OverviewRequest
from holdfast.cli.checks.objects import ObjectsFact, check_objects
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.readiness.targets import wait_result
from tests.control.planning.statuses import OBJECTIVE, condition, container, with_object
from tests.features.gateway.explained import ExplainedWorld, populate
from tests.support.diagnosis import ago, claim, named_manifest, report, why_reply
from tests.support.ingress_world import backend, ingress, path
from tests.support.objects import pod, replica_set
from tests.support.overview import (
    CRASHING,
    DEPLOYMENTS,
    HEALTHY,
    JOB_SPEC,
    VIEWER,
    OverviewLab,
    with_web,
)
from tests.support.placement import cluster, node_manifest
from tests.support.world import World

AGE_S = 40
FAILED, WAITS, READY = wire.WAIT_FAILED, wire.WAIT_IN_PROGRESS, wire.WAIT_READY


async def with_pods(status: dict[str, Any], _resource: str) -> World:
    return await with_web(status)


async def with_full_volume(resource: str) -> World:
    world = await with_object(pod("web", nodeName="n1"), HEALTHY, resource)
    await report(world, world.all("pods")[0], "VolumeFull", 'volume "data" is full', age_s=0)
    return world


async def with_missing_backend(_resource: str) -> World:
    world = ExplainedWorld()
    await world.install()
    await populate(world)
    await world.add(ingress("shop", path(to=backend("gone"))))
    await world.idle()
    return world


FAILED_JOB = {
    "conditions": [{"type": name, "status": "True"} for name in ("FailureTarget", "Failed")],
    "startTime": ago(0),
}
OVER_QUOTA = {
    "observedGeneration": 1,
    **condition("ReplicaFailure", "True", message="exceeded quota: small, requested: pods=1"),
}
SERVICE = named_manifest("web", spec={"selector": {"app": "none"}, "ports": [{"port": 80}]})
CASES = {
    "ContainerExited": (DEPLOYMENTS, FAILED, partial(with_pods, CRASHING)),
    "ImagePullFailed": (
        DEPLOYMENTS,
        FAILED,
        partial(with_pods, container(state={"waiting": {"reason": "ErrImagePull"}})),
    ),
    "ProbeNotPassed": (
        DEPLOYMENTS,
        WAITS,
        partial(with_pods, container(started=True, state={"running": {}})),
    ),
    "QuotaExceeded": ("replicasets.apps", FAILED, partial(with_object, replica_set(), OVER_QUOTA)),
    "JobFailed": (
        "jobs.batch",
        FAILED,
        partial(with_object, named_manifest("once", spec=JOB_SPEC), FAILED_JOB),
    ),
    "Unscheduled": (
        "pods",
        FAILED,
        partial(
            with_object,
            pod("web"),
            condition("PodScheduled", "False", reason="Unschedulable", message="no room"),
        ),
    ),
    "VolumeFull": ("pods", READY, with_full_volume),
    "StorageClassNotFound": (
        "persistentvolumeclaims",
        FAILED,
        partial(with_object, claim(storageClassName="gone"), {}),
    ),
    "SelectorMatchesNothing": ("services", WAITS, partial(with_object, SERVICE, {})),
    "BackendNotFound": ("ingresses.networking.k8s.io", FAILED, with_missing_backend),
    "Unreachable": (
        "nodes",
        WAITS,
        partial(with_object, node_manifest("n2"), condition("Ready", "Unknown")),
    ),
    "Slow": (
        slo.RESOURCE,
        READY,
        partial(
            with_object,
            OBJECTIVE,
            condition(slo.MET, "False", reason="Slow", message="90% are good"),
        ),
    ),
}
"""For each reason: the resource that has it, how a wait ends, and what builds the cluster."""


@pytest.mark.parametrize("reason", CASES)
async def test_all_readers_report_the_same_problem(reason: str) -> None:
    resource, wait_state, build = CASES[reason]
    world = await build(resource)
    world.now += AGE_S
    rows = (await OverviewLab(world, AGE_S).first("problems")).problems
    (row,) = (row for row in rows if row.object.resource == resource)
    name, state = row.object.name, "Failed" if wait_state == FAILED else "Lasting"
    assert (row.problem.reason, row.problem.state) == (reason, state)

    troubles = (await why_reply(world, resource, name)).troubles
    explained = [
        (item.reason, item.state, item.cause) for part in troubles for item in part.problems
    ]
    assert (reason, state, row.cause) in explained

    context = DiagnosisContext(world.cache, world.now)
    context.is_brief = True
    result = wait_result(
        context, wire.WaitTarget(resource=resource, namespace=row.object.namespace, name=name)
    )
    assert result.state == wait_state
    assert wait_state == READY or result.reason_code == reason

    (checked,) = check_objects((), ObjectsFact([row]))
    assert checked.status == "warning" and checked.message.endswith(row.cause)


async def test_one_resource_is_examined_without_a_leader_for_those_who_may_list_it() -> None:
    lab = OverviewLab(await cluster(node_manifest("n1", unschedulable=True)))
    lab.is_leader = False
    request = OverviewRequest(resource="nodes")
    (problem,) = (await lab.first("problems", request)).examined.problems
    assert (problem.object.name, problem.reason, problem.state) == ("n1", "Cordoned", "Notice")
    assert problem.step.lines == ["holdfast uncordon n1"]
    with pytest.raises(ApiError, match="forbidden"):
        await lab.first("problems", request, VIEWER)
    with pytest.raises(ApiError, match="resource must be one of nodes, "):
        await lab.first("problems", OverviewRequest(resource="secrets"))
