"""Tests for the Overview service's streams, against an in-memory cluster with its controllers."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.objectives import slo
from holdfast.api.objects.conditions import remove_conditions
from holdfast.api.objects.fault_events import DENIED, DeniedEnds, ReportedDenial, denial_annotations
from holdfast.api.rpc.v1 import overview_pb2 as wire
from holdfast.cli.output.problems import format_problems
from tests.support.diagnosis import ago, named_manifest, report, set_status, why
from tests.support.objects import deployment, pod
from tests.support.overview import (
    BINDINGS,
    CRASHING,
    DEPLOYMENTS,
    HEALTHY,
    JOB_SPEC,
    VIEWER,
    OverviewLab,
    add_service,
    allow_viewer,
    set_pods,
    with_web,
)
from tests.support.placement import cluster, node_manifest
from tests.support.world import START, World


async def test_crashing_pods_are_one_problem_of_their_workload() -> None:
    world = await with_web(CRASHING)
    await add_service(world, "web", "web")
    reply = await OverviewLab(world).first("problems")
    (problem,) = reply.problems
    assert (problem.object.resource, problem.object.name) == (DEPLOYMENTS, "web")
    assert problem.cause.startswith("container main ended with exit code 3")
    assert problem.why.troubles[0].count == 3
    counts = {count.group: (count.healthy, count.total) for count in reply.counts}
    assert counts == {"nodes": (1, 1), "workloads": (0, 1), "applications": (0, 1), "pods": (0, 3)}


@pytest.mark.parametrize(
    ("status", "replicas", "health"),
    [(HEALTHY, 3, "Healthy"), ({"phase": "Pending"}, 3, "Progressing"), (HEALTHY, 0, "Suspended")],
)
async def test_ordinary_states_are_no_problems(
    status: dict[str, Any], replicas: int, health: str
) -> None:
    world = await with_web(status, replicas)
    await add_service(world, "web", "web")
    lab = OverviewLab(world)
    assert await lab.causes() == {}
    (application,) = (await lab.first("applications")).applications
    assert (application.object.health, application.desired_pods) == (health, replicas)


async def test_an_unready_container_gets_time_to_start() -> None:
    running = {"name": "main", "started": True, "state": {"running": {"startedAt": ago(0)}}}
    world = await with_web({"phase": "Running", "containerStatuses": [running]})
    assert await OverviewLab(world, 20).causes() == {}
    assert "readiness probe" in (await OverviewLab(world, 40).causes())["Deployment/web"]


async def test_a_lost_node_stands_for_its_pods_if_the_caller_may_see_it() -> None:
    world = await with_web({"phase": "Running"})
    await allow_viewer(world)
    lost = {"conditions": [{"type": "Ready", "status": "Unknown"}]}
    await set_status(world, "nodes", "n1", lost)
    lab = OverviewLab(world)
    assert [*await lab.causes()] == ["Node/n1"]
    assert await lab.causes(VIEWER) == {"Deployment/web": "its node n1 is not ready"}


async def test_a_failed_job_counts_until_a_later_one_succeeds() -> None:
    world = await cluster(node_manifest("n1"))
    spec = {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": JOB_SPEC}}
    owner = await world.create("cronjobs.batch", named_manifest("backup", spec=spec))
    reference = {"apiVersion": "batch/v1", "kind": "CronJob", "name": "backup", "controller": True}
    for name, conditions, expected in (
        ("first", ("FailureTarget", "Failed"), {"CronJob/backup": "job/first: it failed"}),
        ("second", ("SuccessCriteriaMet", "Complete"), {}),
    ):
        job = named_manifest(name, spec=JOB_SPEC)
        job["metadata"]["ownerReferences"] = [{**reference, "uid": owner.metadata.uid}]
        await world.create("jobs.batch", job)
        status = {"conditions": [{"type": c, "status": "True"} for c in conditions]}
        status |= {"startTime": ago(0)} | ({} if expected else {"completionTime": ago(0)})
        await set_status(world, "jobs.batch", name, status)
        assert await OverviewLab(world).causes() == expected


async def test_a_missed_objective_is_listed_unless_its_workload_is() -> None:
    world = await with_web(HEALTHY)
    spec = {"selector": {"app": "web"}, "latency": "200ms", "percent": "99%"}
    await world.create(slo.RESOURCE, named_manifest("fast", spec=spec))
    missed = {"type": slo.MET, "status": "False", "reason": "Slow", "message": "90% are good"}
    status = {
        "conditions": [{**missed, "lastTransitionTime": ago(0)}],
        "workloads": [{"kind": "Deployment", "name": "web"}],
    }
    await set_status(world, slo.RESOURCE, "fast", status)
    lab = OverviewLab(world)
    assert await lab.causes() == {"ServiceLevelObjective/fast": "it is not met: 90% are good"}
    request = wire.TreeRequest(resource="deployments", namespace="default", name="web")
    assert [item.health for item in (await lab.first("tree", request)).scalers] == ["Degraded"]
    await set_pods(world, CRASHING)
    assert [*await lab.causes()] == ["Deployment/web"]


@pytest.mark.parametrize(
    ("resource", "spec"),
    [
        ("statefulsets.apps", deployment(1)["spec"]),
        ("daemonsets.apps", {key: deployment()["spec"][key] for key in ("selector", "template")}),
        ("replicationcontrollers", {"template": deployment()["spec"]["template"]}),
        ("jobs.batch", JOB_SPEC),
        ("cronjobs.batch", {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": JOB_SPEC}}),
    ],
)
async def test_every_kind_of_workload_has_a_tree(resource: str, spec: dict[str, Any]) -> None:
    world = await cluster(node_manifest("n1"))
    await world.create(resource, named_manifest("web", spec=spec))
    await add_service(world, "web", "web")
    lab = OverviewLab(world)
    reply = await lab.first(
        "tree", wire.TreeRequest(resource=resource, namespace="default", name="web")
    )
    assert [*(await lab.first("applications")).applications] == [reply.application]
    assert reply.items[-1].object == reply.application.object
    assert reply.application.object.health != "Degraded"


async def set_disk_pressure(world: World, status: str, at: float) -> None:
    def change(node: core.Node) -> None:
        remove_conditions(node.status.conditions, ("DiskPressure",))
        message = "nodefs.available is 0, less than 1Gi on the disk of /srv/node; it is full"
        condition = node.status.conditions.add(type="DiskPressure", status=status, message=message)
        condition.lastTransitionTime.seconds = int(at)

    await world.change("nodes", "n1", change, "status")


async def test_a_full_disk_explains_the_workloads_that_cannot_start() -> None:
    error = 'MountVolume.SetUp failed for volume "secret" : No space left on device'
    waiting = {
        "name": "main",
        "state": {"waiting": {"reason": "ContainerCreating", "message": error}},
    }
    world = await with_web({"phase": "Pending", "containerStatuses": [waiting]})
    await set_disk_pressure(world, "True", world.now)
    cause, affected, step = format_problems(await OverviewLab(world, 60).first("problems"), "")
    assert cause.startswith("node/n1: it reports DiskPressure: nodefs.available is 0")
    assert affected == "  this affects deployment/web (default)"
    assert "-T /srv/node)" in step
    assert "holdfast why node/n1" in await why(world, DEPLOYMENTS, "web")


async def test_a_volume_is_not_blamed_once_its_nodes_disk_has_room_again() -> None:
    world = await with_web(HEALTHY)
    subject = world.cache.list("pods")[0].message
    await report(world, subject, "VolumeFull", 'volume "data" is full', age_s=0)
    assert await OverviewLab(world).causes()
    await set_disk_pressure(world, "False", START + 10)
    assert await OverviewLab(world).causes() == {}


async def test_a_full_volume_of_a_ready_pod_counts_while_it_is_reported() -> None:
    world = await with_web(HEALTHY)
    subject = world.cache.list("pods")[0].message
    await report(world, subject, "VolumeFull", 'volume "data" is full', age_s=0)
    assert await OverviewLab(world).causes() == {"Deployment/web": 'its volume "data" is full'}
    assert await OverviewLab(world, 60).causes() == {}


async def test_a_denied_connection_explains_its_client_until_the_policies_change() -> None:
    world = await with_web(CRASHING, 1)
    client, policies = world.cache.list("pods")[0].key.name, "networkpolicies.networking.k8s.io"
    server = await world.create("pods", pod("db", nodeName="n1"))
    await world.create(policies, named_manifest("deny", spec={"podSelector": {}}))
    facts = denial_annotations(ReportedDenial(5432), DeniedEnds(f"default/{client}", "default/db"))
    await report(world, server, DENIED, "Denied a connection", age_s=0, annotations=facts)
    lab = OverviewLab(world)
    cause = (await lab.causes())["Deployment/web"]
    assert cause.startswith("a NetworkPolicy denied a connection") and "exit code 3" in cause
    await world.create(policies, named_manifest("allow", spec={"podSelector": {}}))
    assert "denied" not in (await lab.causes())["Deployment/web"]


async def test_a_viewer_sees_one_namespace_until_the_role_is_taken_away() -> None:
    world = await with_web(CRASHING)
    await world.create("namespaces", {"metadata": {"name": "private"}})
    secret = named_manifest("secret", spec={"selector": {"a": "b"}, "ports": [{"port": 80}]})
    secret["metadata"]["namespace"] = "private"
    await world.create("services", secret)
    await allow_viewer(world)
    lab = OverviewLab(world)
    assert [*await lab.causes()] == ["Deployment/web", "Service/secret"]
    for method, request in (
        ("nodes", None),
        ("problems", wire.OverviewRequest(namespace="private")),
    ):
        with pytest.raises(ApiError, match="forbidden"):
            await lab.first(method, request, VIEWER)
    async with lab.stream("problems", identity=VIEWER) as replies:
        reply = await anext(replies)
        assert reply.total == 1
        assert [count.group for count in reply.counts] == ["workloads", "applications", "pods"]
        await world.change(BINDINGS, "viewer", lambda binding: binding.ClearField("subjects"))
        with pytest.raises(ApiError, match="forbidden"):
            await anext(replies)
    assert lab.flow_control.long_running == 0


async def test_a_stream_follows_changes_and_ends_with_the_leadership() -> None:
    world = await with_web(HEALTHY)
    lab = OverviewLab(world)
    async with lab.stream("problems") as replies, asyncio.timeout(60):
        assert not (await anext(replies)).total
        await set_pods(world, CRASHING)
        assert (await anext(replies)).total == 1
        await set_pods(world, HEALTHY)
        assert not (await anext(replies)).total
        lab.is_leader = False
        await set_pods(world, CRASHING)
        with pytest.raises(ApiError) as raised:
            await anext(replies)
        assert raised.value.reason is Reason.NOT_LEADER


async def test_a_tree_leads_from_the_route_to_the_pods() -> None:
    world = await with_web(CRASHING, 2)
    await add_service(world, "web", "web")
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    spec = {"rules": [{"host": "shop.example", "http": {"paths": paths}}]}
    await world.create("ingresses.networking.k8s.io", named_manifest("shop", spec=spec))
    request = wire.TreeRequest(resource=DEPLOYMENTS, namespace="default", name="web")
    reply = await OverviewLab(world).first("tree", request)
    assert [(item.object.kind, [*item.parents]) for item in reply.items] == [
        *(("Ingress", []), ("Service", [0]), ("Deployment", [1]), ("ReplicaSet", [2])),
        *(("Pod", [3]), ("Pod", [3])),
    ]
    assert reply.items[0].details == ["http://shop.example/"]
    assert {item.object.health for item in reply.items[2:]} == {"Degraded"}


async def test_nodes_are_summed_before_the_window_applies() -> None:
    world = await cluster(node_manifest("n1"), node_manifest("n2"))
    reply = await OverviewLab(world).first("nodes", wire.OverviewRequest(offset=1))
    (node,) = reply.nodes
    assert (reply.total, node.object.name, node.object.health) == (2, "n2", "Healthy")
    assert reply.sum.cpu_cores.allocatable == 2 * node.cpu_cores.allocatable > 0
    assert node.cpu_cores.HasField("requested") and not node.cpu_cores.HasField("used")


async def test_a_completed_deployment_is_not_suspended() -> None:
    world = await with_web(HEALTHY, replicas=0)
    mark = {"holdfast.dev/completed": "true"}
    await world.change(DEPLOYMENTS, "web", lambda web: web.metadata.annotations.update(mark))
    await world.settle(agents=False)
    (web,) = (await OverviewLab(world).first("applications")).applications
    assert (web.object.health, web.object.summary) == ("Healthy", "Complete")
