"""Tests for the ReplicaSet controller, which also handles ReplicationControllers.

The label `LEAVING` marks a pod that is moving to another node.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. With
`agents=False`, it does not also bind, start and terminate pods, so new pods stay Pending.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.objects import readiness
from holdfast.api.objects.labels import LEAVING
from holdfast.control.controllers.garbagecollector import GarbageCollector
from holdfast.control.controllers.pod_tally import ReplicaGroup, ReplicaState
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.controllers.replicaset import (
    FINISHED_PODS_MAX,
    ReplicaCounts,
    ReplicaSetController,
    compute_status,
    count_replicas,
)
from holdfast.control.registry import Propagation
from tests.support.objects import pod, replica_set
from tests.support.world import START, World


async def test_creates_its_replicas_and_reports_them_in_the_status(world: World) -> None:
    world.start(ReplicaSetController())
    rs = await world.create("replicasets.apps", replica_set())
    await world.settle()
    pods = world.all("pods")
    assert len(pods) == 3
    assert all(p.metadata.name.startswith("web-") for p in pods)
    owner = pods[0].metadata.ownerReferences[0]
    assert (owner.uid, owner.controller, owner.blockOwnerDeletion) == (
        rs.metadata.uid,
        True,
        True,
    )
    status = world.get("replicasets.apps", "web").status
    assert (status.replicas, status.readyReplicas, status.availableReplicas) == (3, 3, 3)
    assert (status.fullyLabeledReplicas, status.observedGeneration) == (3, 1)
    created = [message for reason, message in world.events if reason == "SuccessfulCreate"]
    assert sorted(created) == sorted(f"Created pod: {p.metadata.name}" for p in pods)


async def test_restart_in_a_steady_state_writes_nothing(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set())
    await world.settle()
    revision = world.cache.revision
    world.start(ReplicaSetController())
    await world.settle()
    assert world.cache.revision == revision


async def test_replaces_deleted_and_failed_pods(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set())
    await world.settle()
    first, second = (replica.metadata.name for replica in world.all("pods")[:2])
    await world.delete("pods", first)
    await world.change("pods", second, lambda p: setattr(p.status, "phase", "Failed"), "status")
    await world.settle()
    active = [replica for replica in world.all("pods") if replica.status.phase != "Failed"]
    assert len(active) == 3
    assert world.get("pods", first) is None


async def test_pods_that_fail_at_startup_are_replaced_with_backoff(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set(replicas=1))
    created_at = []
    for _ in range(5):
        await world.settle()
        for requeue_at in list(world.requeue_at.values()):
            await world.wait(requeue_at - world.now)
        created_at.append(world.now - START)
        (name,) = (p.metadata.name for p in world.all("pods") if p.status.phase != "Failed")
        await world.change("pods", name, lambda p: setattr(p.status, "phase", "Failed"), "status")
    assert created_at == [0, 0, 1, 3, 7]


async def test_only_the_newest_failed_pods_are_kept(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set(replicas=FINISHED_PODS_MAX // 2))
    await world.settle()
    rounds = []
    for _ in range(3):
        rounds.append({p.metadata.name for p in world.all("pods") if p.status.phase != "Failed"})
        world.now += 100
        for name in sorted(rounds[-1]):
            await world.change(
                "pods", name, lambda p: setattr(p.status, "phase", "Failed"), "status"
            )
        await world.settle()
    failed = {p.metadata.name for p in world.all("pods") if p.status.phase == "Failed"}
    assert failed == rounds[1] | rounds[2] and len(failed) == FINISHED_PODS_MAX


async def test_scale_down_deletes_pending_and_newer_pods_first(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set())
    await world.settle()
    old = {p.metadata.name for p in world.all("pods")}
    world.now += 60
    await world.change("replicasets.apps", "web", lambda r: setattr(r.spec, "replicas", 5))
    await world.settle()
    await world.change("replicasets.apps", "web", lambda r: setattr(r.spec, "replicas", 6))
    await world.settle(agents=False)
    await world.change("replicasets.apps", "web", lambda r: setattr(r.spec, "replicas", 3))
    await world.settle()
    assert {p.metadata.name for p in world.all("pods")} == old


async def test_adopts_orphans_and_releases_pods_that_no_longer_match(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("pods", pod("bare"))
    created = await world.create("replicasets.apps", replica_set(replicas=2))
    await world.settle()
    assert len(world.all("pods")) == 2
    adopted = world.get("pods", "bare")
    assert adopted.metadata.ownerReferences[0].uid == created.metadata.uid
    await world.change("pods", "bare", lambda p: p.metadata.labels.update({"app": "other"}))
    await world.settle()
    assert not world.get("pods", "bare").metadata.ownerReferences
    assert len(world.all("pods")) == 3
    assert world.get("replicasets.apps", "web").status.replicas == 2


async def test_a_pod_is_available_after_min_ready_seconds(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set(minReadySeconds=10))
    await world.settle()
    status = world.get("replicasets.apps", "web").status
    assert (status.readyReplicas, status.availableReplicas) == (3, 0)
    await world.wait(10)
    assert world.get("replicasets.apps", "web").status.availableReplicas == 3


async def test_creates_many_pods_in_batches(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set(replicas=1200))
    await world.step()
    assert len(world.all("pods")) == 499  # One less than WRITES_MAX, to leave room for the status.
    await world.settle(agents=False)
    assert len(world.all("pods")) == 1200


async def test_creates_no_pods_for_a_terminating_replicaset(world: World) -> None:
    controllers = (ReplicaSetController(), GarbageCollector())
    world.start(*controllers)
    await world.create("replicasets.apps", replica_set())
    await world.settle()
    await world.delete("replicasets.apps", "web", propagation=Propagation.FOREGROUND)
    await world.settle()
    assert world.all("pods") == world.all("replicasets.apps") == []


async def test_creates_no_pods_in_a_terminating_namespace(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("namespaces", {"metadata": {"name": "going"}})
    manifest = replica_set()
    manifest["metadata"]["namespace"] = "going"
    await world.create("replicasets.apps", manifest)
    await world.delete("namespaces", "going")
    await world.settle()
    assert world.rejections == world.all("pods", "going") == []


@pytest.mark.parametrize("length", range(54, 60))
async def test_long_name_with_a_dot_yields_valid_pod_names(world: World, length: int) -> None:
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set("w" * length + ".example", 1))
    await world.settle()
    assert len(world.all("pods")) == 1


async def test_rejected_creation_is_reported_in_the_next_status(world: World) -> None:
    rs = await world.create("replicasets.apps", replica_set())
    controller, key = ReplicaSetController(), ReconcileKey("default", "web")
    action = controller.reconcile(world.cache, key, world.now).actions[0]
    assert action.on_failure is not None
    action.on_failure("no more pods")
    status = controller.reconcile(world.cache, key, world.now).intents[-1].message.status
    (failure,) = status.conditions
    assert (failure.type, failure.reason) == ("ReplicaFailure", "FailedCreate")
    assert failure.message == "no more pods"
    assert not rs.status.conditions


NOW = 1_800_000_000
FULL, PART = (("app", "web"), ("tier", "front")), (("app", "web"),)
"""Two label sets: all labels of the pod template, and only some of them."""


def make_replica_set(replicas: int = 3) -> apps.ReplicaSet:
    rs = apps.ReplicaSet()
    rs.spec.replicas, rs.spec.minReadySeconds = replicas, 10
    rs.spec.template.metadata.labels.update(dict(FULL))
    return rs


@pytest.mark.parametrize(
    ("group", "counted"),
    [
        (ReplicaGroup(ReplicaState.UNASSIGNED, 0, FULL), (1, 1, 0, 0, 0)),
        (ReplicaGroup(ReplicaState.PENDING, 0, FULL), (1, 1, 0, 0, 0)),
        (ReplicaGroup(ReplicaState.UNREADY, 0, PART), (1, 0, 0, 0, 0)),
        (ReplicaGroup(ReplicaState.READY, NOW - 9, FULL), (1, 1, 1, 0, 0)),
        (ReplicaGroup(ReplicaState.READY, NOW - 10, PART), (1, 0, 1, 1, 0)),
        (ReplicaGroup(ReplicaState.TERMINATING, 0, FULL), (0, 0, 0, 0, 1)),
        (ReplicaGroup(ReplicaState.FINISHED, 0, FULL), (0, 0, 0, 0, 0)),
    ],
)
def test_pod_state_determines_the_status_counts(
    group: ReplicaGroup, counted: tuple[int, ...]
) -> None:
    counts = count_replicas({group: {"p": None}}, make_replica_set(), NOW)
    assert counts[:5] == counted
    assert counts.next_available_at == (NOW + 1 if group.ready_since == NOW - 9 else None)
    status = compute_status(make_replica_set(), counts, "", NOW)
    assert status.HasField("terminatingReplicas"), "the field must be set even when it is 0"
    assert counted == (
        status.replicas,
        status.fullyLabeledReplicas,
        status.readyReplicas,
        status.availableReplicas,
        status.terminatingReplicas,
    )


@pytest.mark.parametrize(
    ("before", "active", "failure_message", "expected"),
    [
        ("", 1, "", ""),
        ("", 1, "no", "FailedCreate"),
        ("", 5, "no", "FailedDelete"),
        ("FailedCreate", 1, "no, again", "FailedCreate"),
        ("FailedCreate", 1, "", "FailedCreate"),  # A retry is in progress.
        ("FailedCreate", 5, "no", "FailedDelete"),
        ("FailedCreate", 3, "", ""),
    ],
)
def test_replica_failure(before: str, active: int, failure_message: str, expected: str) -> None:
    """`before` and `expected` are ReplicaFailure reasons. `active` is the number of active pods."""
    rs = make_replica_set()
    if before:
        rs.status.conditions.add(type="ReplicaFailure", status="True", reason=before)
    status = compute_status(rs, ReplicaCounts(active, 0, 0, 0, 0, None), failure_message, NOW)
    assert [condition.reason for condition in status.conditions] == ([expected] if expected else [])
    if before == expected:
        assert status.conditions == rs.status.conditions, "a repeated failure changes nothing"


async def test_replication_controller_behaves_like_a_replicaset(world: World) -> None:
    world.start(ReplicaSetController("replicationcontrollers", "replication-controller"))
    template = {"metadata": {"labels": {"app": "old"}}, "spec": pod("p")["spec"]}
    spec = {"replicas": 2, "template": template}
    await world.create(
        "replicationcontrollers",
        {"metadata": {"name": "old", "namespace": "default"}, "spec": spec},
    )
    await world.settle()
    assert [p.metadata.ownerReferences[0].kind for p in world.all("pods")] == [
        "ReplicationController"
    ] * 2
    status = world.get("replicationcontrollers", "old").status
    assert (status.replicas, status.readyReplicas, status.availableReplicas) == (2, 2, 2)
    await world.change("replicationcontrollers", "old", lambda r: setattr(r.spec, "replicas", 0))
    await world.settle()
    assert not world.all("pods")


@pytest.mark.parametrize("seed", range(6))
async def test_pod_labelled_leaving_is_deleted_once_its_replacement_is_ready(seed: int) -> None:
    world = await World(seed).boot()
    await world.node()
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set(replicas=3))
    await world.settle()
    first, *_ = world.all("pods")
    name = first.metadata.name

    def ready_count() -> int:
        return sum(readiness.pod_active(p) and readiness.pod_ready(p) for p in pods())

    def pods() -> list[Any]:
        return world.all("pods")

    def check() -> None:
        assert ready_count() >= 3, "the ready pods must never drop below spec.replicas"

    await world.change("pods", name, lambda p: p.metadata.labels.update({LEAVING: "true"}))
    await world.settle(agents=False)
    assert len(pods()) == 4, "the leaving pod stays until its replacement is ready"
    await world.settle(check=check)
    assert len(pods()) == 3
    assert name not in {p.metadata.name for p in pods()}


async def test_pod_labelled_leaving_is_deleted_first_on_scale_down(world: World) -> None:
    world.start(ReplicaSetController())
    await world.create("replicasets.apps", replica_set(replicas=3))
    await world.settle()
    name = world.all("pods")[0].metadata.name
    await world.change("pods", name, lambda obj: obj.metadata.labels.update({LEAVING: "true"}))
    await world.change("replicasets.apps", "web", lambda obj: setattr(obj.spec, "replicas", 2))
    await world.settle()
    remaining = {obj.metadata.name for obj in world.all("pods")}
    assert len(remaining) == 2
    assert name not in remaining
