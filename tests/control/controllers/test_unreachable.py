"""Tests for what the controllers do with each kind of pod on an unreachable node.

A stateful pod is replaced only after it is known to have stopped. A short outage fails no Job and
deletes no pod that has not been replaced. These are promises I5 and I11 in docs/ARCHITECTURE.md.

The taint `LEASE_OVER` marks an unreachable node whose lease has expired, which means that its
self-fencing pods have certainly stopped.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. With
`agents=False`, no pod is bound, started or terminated meanwhile. An `Intent` is one write request
to the API server.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness, taints, unreachable
from holdfast.api.objects.storage import fencing
from holdfast.control.controllers.deployment import DeploymentController
from holdfast.control.controllers.endpointslice import EndpointSliceController
from holdfast.control.controllers.job import JobController
from holdfast.control.controllers.nodelifecycle import NEW_TERM_S, NodeLifecycleController
from holdfast.control.controllers.replicaset import ReplicaSetController
from holdfast.control.controllers.statefulset import StatefulSetController
from holdfast.control.controllers.tainteviction import DefaultTolerations
from holdfast.control.registry import Intent, IntentVerb
from tests.control.controllers.endpointslice.services import service, state
from tests.support.node_failures import lose_node, recover_node, taint
from tests.support.objects import pod, replica_set
from tests.support.world import World

SETS = "replicasets.apps"
FENCING = {fencing.ANNOTATION: "true"}
"""The annotation for self-fencing, with which a node that is cut off stops the pod by itself."""
ON_N1 = {
    "matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["n1"]}]
}


async def run(world: World, resource: str, manifest: dict[str, Any]) -> set[str]:
    """Run a workload on n1, with an empty second node n2. Return the UIDs of its pods."""
    world.start(
        NodeLifecycleController(),
        DeploymentController(),
        ReplicaSetController(),
        StatefulSetController(),
        JobController(),
        EndpointSliceController(),
    )
    await world.node("n2")
    declare = lambda node: node.status.declaredFeatures.append(fencing.FEATURE)  # noqa: E731
    await world.change("nodes", "n1", declare, "status")
    await world.create(resource, manifest)
    await world.settle()
    assert alive(world)
    return alive(world)


def alive(world: World) -> set[str]:
    """Return the UIDs of the active pods."""
    return {p.metadata.uid for p in world.all("pods") if readiness.pod_active(p)}


async def report_running(world: World, name: str) -> None:
    """Report the pod as running, as its agent would, but keep its Replacing condition.

    The control plane sets that condition when it has requested a replacement for the pod.
    """
    entry = world.cache.get("pods", "default", name)
    write = world.running(entry)
    leader_condition = readiness.condition(entry.message.status.conditions, unreachable.REPLACING)
    write.message.status.conditions.extend([leader_condition] if leader_condition else [])
    await world.do(write)


async def start_one_elsewhere(world: World) -> None:
    """Bind one unscheduled pod to the node n2, and report it as running."""
    name = next(p.metadata.name for p in world.all("pods") if not p.spec.nodeName)
    bound = core.Pod(spec=core.PodSpec(nodeName="n2"))
    await world.do(Intent(IntentVerb.UPDATE, "pods", "default", name, bound, "binding"))
    await report_running(world, name)
    await world.settle(agents=False)


async def with_claim(world: World, **source: Any) -> dict[str, Any]:
    """Create a ReadWriteOnce volume and its claim, and return a ReplicaSet manifest that uses it.

    `source` holds additional fields of the volume's spec.
    """
    size = {"storage": "1Mi"}
    claim_spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    spec = {**claim_spec, "capacity": size, "hostPath": {"path": "/shared"}, **source}
    await world.create("persistentvolumes", {"metadata": {"name": "data"}, "spec": spec})
    claim = {**claim_spec, "resources": {"requests": size}, "volumeName": "data"}
    await world.create(
        "persistentvolumeclaims",
        {"metadata": {"name": "data", "namespace": "default"}, "spec": claim},
    )
    manifest = replica_set(replicas=1)
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    manifest["spec"]["template"]["spec"]["volumes"] = [volume]
    return manifest


def job() -> dict[str, Any]:
    spec = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "web:1"}]}
    return {
        "metadata": {"name": "once", "namespace": "default"},
        "spec": {"backoffLimit": 0, "template": {"spec": spec}},
    }


async def test_each_original_is_deleted_only_when_a_replacement_is_ready(world: World) -> None:
    originals = await run(world, SETS, replica_set(replicas=2))
    await lose_node(world)
    assert len(alive(world)) == 4
    await world.wait(59, agents=False)
    assert originals < alive(world)
    for remaining in (1, 0):
        await start_one_elsewhere(world)
        assert len(originals & alive(world)) == remaining
    assert len(world.all("pods")) == 4, "the originals stay for their termination grace period"
    await world.wait(30, agents=False)
    assert [p.spec.nodeName for p in world.all("pods")] == ["n2", "n2"]


async def test_a_node_that_returns_first_keeps_its_pods(world: World) -> None:
    originals = await run(world, SETS, replica_set(replicas=2))
    await lose_node(world)
    await recover_node(world)
    assert len(alive(world)) == 4, "the node has not reported its pods yet"
    for p in world.all("pods"):
        if p.metadata.uid in originals:
            await report_running(world, p.metadata.name)
    await world.settle(agents=False)
    assert alive(world) == originals
    assert all(unreachable.replacing_since(p) is None for p in world.all("pods"))


def writer(source: dict[str, Any], replicas: int = 1, **mount: Any) -> dict[str, Any]:
    """Return a workload that mounts a volume with this source."""
    manifest = replica_set(replicas=replicas)
    spec = manifest["spec"]["template"]["spec"]
    spec["volumes"] = [{"name": "data", **source}]
    spec["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data", **mount}]
    return manifest


async def run_with_shared_claim(world: World, manifest: dict[str, Any]) -> set[str]:
    spec = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Mi"}}}
    metadata = {"name": "shared", "namespace": "default"}
    await world.create("persistentvolumeclaims", {"metadata": metadata, "spec": spec})
    return await run(world, "deployments.apps", manifest)


HOST_PATH, NFS = {"hostPath": {"path": "/srv"}}, {"nfs": {"server": "nas", "path": "/"}}
SHARED = {"persistentVolumeClaim": {"claimName": "shared"}}
RECREATE = {"type": "Recreate"}


@pytest.mark.parametrize(
    "manifest",
    [
        replica_set(replicas=1, strategy=RECREATE),
        replica_set(replicas=2, strategy={"rollingUpdate": {"maxSurge": 0}}),
        replica_set(replicas=2, strategy={"rollingUpdate": {"maxSurge": "0%"}}),
        writer(HOST_PATH, replicas=2),
        writer(SHARED),
        writer(NFS),
    ],
    ids=["Recreate", "no surge", "no surge in percent", "host path", "shared claim", "NFS"],
)
async def test_a_replica_that_must_not_overlap_waits_as_long_as_in_kubernetes(
    world: World, manifest: dict[str, Any]
) -> None:
    before = await run_with_shared_claim(world, manifest)
    await lose_node(world)
    await world.wait(unreachable.TOLERATION_S - 1, agents=False)
    assert alive(world) == before
    await world.wait(1, agents=False)
    assert len(alive(world) - before) == len(before)


@pytest.mark.parametrize(
    "manifest",
    [
        replica_set(replicas=1),
        writer({"emptyDir": {}}),
        writer(HOST_PATH, readOnly=True),
        writer({"persistentVolumeClaim": {"claimName": "shared", "readOnly": True}}),
        writer(SHARED, replicas=2),
    ],
    ids=["no volume", "emptyDir", "read-only mount", "read-only claim", "several writers"],
)
async def test_a_replica_that_may_overlap_is_replaced_at_once(
    world: World, manifest: dict[str, Any]
) -> None:
    before = await run_with_shared_claim(world, manifest)
    await lose_node(world)
    assert len(alive(world)) == 2 * len(before)


async def test_a_recreate_rollout_waits_for_the_pod_on_an_unreachable_node(world: World) -> None:
    await run(world, "deployments.apps", replica_set(replicas=1, strategy=RECREATE))
    await lose_node(world)
    await world.change(
        "deployments.apps", "web", lambda web: web.spec.template.metadata.labels.update(new="yes")
    )
    await world.wait(1000, agents=False)
    assert not alive(world)
    await taint(world, taints.OUT_OF_SERVICE, "NoExecute")
    assert len(alive(world)) == len(world.all("pods")) == 1


async def test_self_fencing_shortens_the_wait_of_a_recreate_deployment(world: World) -> None:
    manifest = replica_set(replicas=1, strategy=RECREATE)
    manifest["spec"]["template"]["metadata"]["annotations"] = FENCING
    before = await run(world, "deployments.apps", manifest)
    await lose_node(world)
    assert alive(world) == before
    await taint(world, taints.LEASE_OVER, "NoSchedule")
    assert len(alive(world) - before) == len(world.all("pods")) == 1


async def test_scaling_down_removes_pods_that_await_a_replacement(world: World) -> None:
    await run(world, SETS, replica_set(replicas=2))
    await lose_node(world)
    await world.change(SETS, "web", lambda workload: setattr(workload.spec, "replicas", 0))
    await world.settle(agents=False)
    assert not alive(world)


async def test_a_job_waits_as_long_as_in_kubernetes(world: World) -> None:
    before = await run(world, "jobs.batch", job())
    await lose_node(world)
    await world.wait(299, agents=False)
    assert alive(world) == before
    assert not world.get("jobs.batch", "once").status.conditions
    await world.wait(1, agents=False)
    assert not alive(world)
    assert len(world.all("pods")) == 1, "only its node can confirm that it has stopped"


async def test_the_default_toleration_can_be_changed(world: World) -> None:
    await run(world, "pods", pod("bare"))
    world.start(NodeLifecycleController(DefaultTolerations(unreachable_s=90)))
    await lose_node(world)
    await world.wait(89, agents=False)
    assert alive(world)
    await world.wait(1, agents=False)
    assert not alive(world)


async def test_a_new_leader_gives_the_node_time_to_reconnect(world: World) -> None:
    before = await run(world, "pods", pod("bare"))
    await lose_node(world)
    world.now += 3600  # a control-plane outage
    world.start(NodeLifecycleController())
    await world.settle(agents=False)
    assert alive(world) == before
    await world.wait(NEW_TERM_S, agents=False)
    assert not alive(world)


@pytest.mark.parametrize("kind", ["StatefulSet", "exclusive claim", "local claim"])
async def test_a_stateful_pod_stays_until_its_node_is_out_of_service(
    world: World, kind: str
) -> None:
    if kind == "StatefulSet":
        before = await run(world, "statefulsets.apps", replica_set(replicas=1))
    else:
        local = {"nodeAffinity": {"required": {"nodeSelectorTerms": [ON_N1]}}}
        manifest = await with_claim(world, **(local if kind == "local claim" else {}))
        before = await run(world, SETS, manifest)
    await lose_node(world)
    await taint(world, taints.LEASE_OVER, "NoSchedule")
    await world.wait(10_000, agents=False)
    assert alive(world) == before
    assert not readiness.pod_ready(world.all("pods")[0])
    await taint(world, taints.OUT_OF_SERVICE, "NoExecute")
    assert len(world.all("pods")) == 1
    assert alive(world).isdisjoint(before)


@pytest.mark.parametrize("kind", ["StatefulSet", "exclusive claim"])
async def test_a_self_fencing_pod_is_replaced_when_the_lease_expires(
    world: World, kind: str
) -> None:
    manifest = replica_set(replicas=1) if kind == "StatefulSet" else await with_claim(world)
    manifest["spec"]["template"]["metadata"]["annotations"] = FENCING
    before = await run(world, "statefulsets.apps" if kind == "StatefulSet" else SETS, manifest)
    await lose_node(world)
    await world.wait(1000, agents=False)
    assert alive(world) == before
    await taint(world, taints.LEASE_OVER, "NoSchedule")
    assert len(world.all("pods")) == 1
    assert alive(world).isdisjoint(before)
    assert any("self-fencing" in message for _, message in world.events)


@pytest.mark.parametrize("cause", ["toleration", "older agent"])
async def test_a_pod_that_its_node_does_not_fence_is_not_replaced(world: World, cause: str) -> None:
    manifest = replica_set(replicas=1)
    manifest["spec"]["template"]["metadata"]["annotations"] = FENCING
    if cause == "toleration":
        manifest["spec"]["template"]["spec"]["tolerations"] = [{"operator": "Exists"}]
    before = await run(world, "statefulsets.apps", manifest)
    if cause == "older agent":
        await world.change(
            "nodes", "n1", lambda n: n.status.ClearField("declaredFeatures"), "status"
        )
    await lose_node(world)
    await taint(world, taints.LEASE_OVER, "NoSchedule")
    assert alive(world) == before


async def test_the_fencing_annotation_is_checked_and_immutable(world: World) -> None:
    manifest = replica_set()
    manifest["spec"]["template"]["metadata"]["annotations"] = {fencing.ANNOTATION: "yes"}
    with pytest.raises(ApiError, match=r"template.metadata.annotations\[holdfast.dev/self-fencing"):
        await world.create(SETS, manifest)
    await world.create("pods", pod("bare"))
    with pytest.raises(ApiError, match="may not be changed on an existing pod"):
        await world.change("pods", "bare", lambda p: p.metadata.annotations.update(FENCING))


async def test_endpoints_lose_their_traffic_only_when_another_pod_serves(world: World) -> None:
    await world.create("services", service())
    await run(world, SETS, replica_set(replicas=2))
    # `state` maps each endpoint's pod name to (ready, serving, terminating).
    originals = set(state(world))
    await lose_node(world)
    assert {name for name, (ready, _, _) in state(world).items() if ready} == originals
    await start_one_elsewhere(world)
    (serving,) = (name for name, (_, serves, _) in state(world).items() if serves)
    assert serving not in originals


async def test_pods_that_other_nodes_reach_stay_ready(world: World) -> None:
    await run(world, "pods", pod("bare"))
    mark = {unreachable.REACHED_BY_PEERS: "true"}
    await world.change("nodes", "n1", lambda node: node.metadata.annotations.update(mark))
    await lose_node(world)
    assert readiness.pod_ready(world.get("pods", "bare"))
    await world.change("nodes", "n1", lambda node: node.metadata.ClearField("annotations"))
    await world.settle(agents=False)
    assert not readiness.pod_ready(world.get("pods", "bare"))
