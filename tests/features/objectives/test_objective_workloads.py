"""Tests for objectives with a histogram, with several workloads, and with each kind of workload."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.features.objectives import slo
from holdfast.control.controllers.daemonset import DaemonSetController
from holdfast.control.controllers.deployment import DeploymentController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.controllers.statefulset import StatefulSetController
from holdfast.control.features.objectives.controllers import ObjectiveController
from holdfast.control.sessions.request_metrics import FinishedRequests, SeriesLabels
from tests.features.objectives.scenario import (
    DEPLOYMENTS,
    cluster,
    objective,
    reason,
    replicas,
    serve,
)
from tests.support.objects import daemon_set, replica_set, template
from tests.support.world import World

STATEFUL_SETS = "statefulsets.apps"
SLOW, FAST = {900: 50}, {10: 50}


async def cluster_with(resource: str, workload: dict[str, Any], **spec: Any) -> World:
    """Return a cluster with one workload, in which each pod costs 1$/h."""
    world = await cluster(0, **spec)
    await world.delete(DEPLOYMENTS, "web")
    world.start(
        DeploymentController(),
        ReplicaSetController(),
        StatefulSetController(),
        DaemonSetController(),
        ObjectiveController(),
    )
    await world.create(resource, workload)
    await world.settle()
    return world


def stateful_set(name: str, count: int) -> dict[str, Any]:
    labels = {"app": "web", "part": name}
    selector = {"matchLabels": labels}
    return replica_set(name, count, selector=selector, template=template(**labels))


async def serve_from(world: World, seconds: int, traffic: dict[str, dict[int, int]]) -> None:
    """Deliver a gateway's reports. `traffic` has each second's durations by the pods' owner."""
    for _ in range(seconds):
        for owner, durations in traffic.items():
            labels = SeriesLabels("default", "Ingress", "web", "default", "web", owner)
            world.deliver_requests(FinishedRequests(labels, world.now, world.now + 1, durations, 0))
        await world.wait(1)


def listed(world: World) -> dict[str, int]:
    workloads = world.get(slo.RESOURCE, "web").status.workloads
    return {f"{workload.kind}/{workload.name}": workload.replicas for workload in workloads}


async def test_a_histogram_replaces_the_gateway_for_its_objective_only() -> None:
    world = await cluster(histogram={"name": "latency_seconds"}, maxReplicas=3)
    await world.create(slo.RESOURCE, objective("gateway", mode="Report"))
    await world.settle()
    await serve(world, 10, SLOW)
    assert (replicas(world), reason(world, slo.MET)) == (2, "NoRequests")
    owner = f"ReplicaSet/{world.all('replicasets.apps')[0].metadata.name}"
    labels = SeriesLabels("default", slo.KIND, "web", "default", "", owner)
    for _ in range(10):
        world.deliver_requests(
            FinishedRequests(labels, world.now, world.now + 2, {200: 10, 500: 85}, 5)
        )
        await world.wait(2)
    await world.wait(15)
    status = world.get(slo.RESOURCE, "web").status
    assert (status.requests, status.badRequests, replicas(world)) == (1000, 900, 3)
    assert world.get(slo.RESOURCE, "gateway").status.requests == 500


async def test_a_stateful_set_is_scaled_within_the_cost() -> None:
    world = await cluster_with(STATEFUL_SETS, stateful_set("db", 2), cost="3$/h")
    await serve_from(world, 20, {"StatefulSet/db": SLOW})
    assert world.get(STATEFUL_SETS, "db").spec.replicas == 3
    assert world.get(slo.RESOURCE, "web").status.cost == "3$/h"
    assert reason(world, slo.LIMITED) == "CostLimit"


async def test_only_the_slow_workload_gets_what_is_left_of_the_cost() -> None:
    world = await cluster(cost="5$/h")
    await world.delete(DEPLOYMENTS, "web")
    world.start(StatefulSetController(), ObjectiveController())
    for name in ("a", "b"):
        await world.create(STATEFUL_SETS, stateful_set(name, 2))
    await world.settle()
    await serve_from(world, 10, {"StatefulSet/a": FAST, "StatefulSet/b": SLOW})
    assert listed(world) == {"StatefulSet/a": 2, "StatefulSet/b": 3}
    assert reason(world, slo.LIMITED) == "CostLimit"


async def test_two_slow_workloads_do_not_spend_the_same_money() -> None:
    world = await cluster_with(STATEFUL_SETS, stateful_set("db", 2), cost="5$/h")
    await world.create(DEPLOYMENTS, replica_set("api", 2))
    await world.settle()
    (owner,) = (rs.metadata.name for rs in world.all("replicasets.apps") if rs.spec.replicas)
    await serve_from(world, 20, {"StatefulSet/db": SLOW, f"ReplicaSet/{owner}": SLOW})
    assert sorted(listed(world).values()) == [2, 3]
    assert world.get(slo.RESOURCE, "web").status.cost == "5$/h"
    assert "CostExceeded" not in {event for event, _ in world.events}


async def test_a_daemon_set_is_only_reported() -> None:
    world = await cluster_with("daemonsets.apps", daemon_set(), minReplicas=3)
    await serve_from(world, 10, {"DaemonSet/agent": SLOW})
    await world.wait(15)
    status = world.get(slo.RESOURCE, "web").status
    assert (status.requests, status.badRequests, status.cost) == (500, 500, "1$/h")
    assert (listed(world), reason(world, slo.ACTIVE)) == ({"DaemonSet/agent": 1}, "NotScalable")
    assert not {"SuccessfulRescale", "FailedRescale"} & {event for event, _ in world.events}


@pytest.mark.parametrize("resource", slo.SCALABLE)
@pytest.mark.parametrize("bound", [{"cost": "2$/h"}, {"maxReplicas": 2}, {"minReplicas": 4}])
async def test_a_workload_that_only_shares_the_label_is_left_alone(
    resource: str, bound: dict[str, Any]
) -> None:
    world = await cluster_with(resource, stateful_set("db", 3), **bound)
    await world.wait(60)
    assert world.get(resource, "db").spec.replicas == 3
    assert not slo.sets_replicas(world.cache, world.get(resource, "db"))


@pytest.mark.parametrize("bound", [{"cost": "2$/h"}, {"maxReplicas": 2}, {}])
async def test_a_stateful_set_shrinks_only_once_it_is_named(bound: dict[str, Any]) -> None:
    world = await cluster_with(STATEFUL_SETS, stateful_set("db", 3), **bound)
    await serve_from(world, 60, {"StatefulSet/db": {1: 5}})
    assert listed(world) == {"StatefulSet/db": 3}
    await world.change(slo.RESOURCE, "web", lambda o: o.spec.workloads.append("statefulset/db"))
    await serve_from(world, 60, {"StatefulSet/db": {1: 5}})
    assert world.get(STATEFUL_SETS, "db").spec.replicas < 3


async def test_a_volume_gets_no_second_writer_until_the_workload_is_named() -> None:
    database = stateful_set("db", 1)
    pod = database["spec"]["template"]["spec"]
    pod["volumes"] = [{"name": "data", "hostPath": {"path": "/srv/data"}}]
    pod["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    world = await cluster_with(STATEFUL_SETS, database, minReplicas=2)
    await serve_from(world, 20, {"StatefulSet/db": FAST})
    assert (listed(world), reason(world, slo.ACTIVE)) == ({"StatefulSet/db": 1}, "NotNamed")
    await world.change(slo.RESOURCE, "web", lambda o: o.spec.workloads.append("statefulset/db"))
    await serve_from(world, 20, {"StatefulSet/db": FAST})
    assert listed(world) == {"StatefulSet/db": 2}


async def test_an_objective_that_names_workloads_scales_no_others() -> None:
    world = await cluster(workloads=["deployment/api"])
    await serve(world, 20, SLOW)
    assert (replicas(world), reason(world, slo.ACTIVE)) == (2, "NotNamed")


async def test_a_new_leader_knows_which_workloads_serve_the_requests() -> None:
    world = await cluster_with(STATEFUL_SETS, stateful_set("db", 2))
    await serve_from(world, 2, {"StatefulSet/db": FAST})
    world.start(ObjectiveController())
    await world.wait(60)
    assert slo.sets_replicas(world.cache, world.get(STATEFUL_SETS, "db"))


@pytest.mark.parametrize(
    ("fields", "bad", "is_scaled"),
    [
        ({"failed": 200, "unreached": 200}, 2000, False),
        ({"failed": 10, "abandoned": 10}, 100, True),
        ({"failed": 0, "hanging": 70}, 70, False),
    ],
)
async def test_unanswered_requests_are_bad_but_only_abandoned_ones_add_pods(
    fields: dict[str, Any], bad: int, is_scaled: bool
) -> None:
    world = await cluster(minReplicas=2, maxReplicas=4)
    await serve(world, 40, FAST)
    owner = f"ReplicaSet/{world.all('replicasets.apps')[0].metadata.name}"
    labels = SeriesLabels("default", "Ingress", "web", "default", "web", owner)
    for _ in range(10):
        world.deliver_requests(FinishedRequests(labels, world.now, world.now + 1, FAST, **fields))
        await world.wait(1)
    await world.change(slo.RESOURCE, "web", lambda o: setattr(o.spec, "maxReplicas", 5))
    await world.settle()
    assert world.get(slo.RESOURCE, "web").status.badRequests == bad
    assert (replicas(world) > 2) is is_scaled
