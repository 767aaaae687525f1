"""Tests for the failover of pods with replicated volumes, and for what `why` says about it.

`World` is an in-memory cluster with a virtual clock. Its pods start on the node n1, which fails.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.objects import taints, unreachable
from holdfast.api.objects.storage import claims, colocation, csi, fencing, replicated
from holdfast.api.rpc.v1 import planning_pb2, resources_pb2
from holdfast.control.controllers.csi import CsiAttacher, CsiProvisioner
from holdfast.control.controllers.nodelifecycle import (
    FAILOVER_POLL_S,
    NEW_TERM_S,
    NodeLifecycleController,
)
from holdfast.control.controllers.persistentvolume import ClaimBinder
from holdfast.control.controllers.statefulset import StatefulSetController
from holdfast.control.controllers.tainteviction import FAILOVER_S
from holdfast.control.sessions.drivers import CsiDriverError
from tests.control.controllers.csi.storage_world import sync_node_finalizers
from tests.support.diagnosis import why
from tests.support.fake_csi_driver import UNAVAILABLE, FakeCsiDriver, register
from tests.support.node_failures import lose_node, recover_node, taint
from tests.support.objects import claim, pod, replica_set
from tests.support.plans import plan
from tests.support.volumes import mounting, storage_class, volume
from tests.support.world import World

FOREVER = {"key": taints.UNREACHABLE, "operator": "Exists", "effect": "NoExecute"}
SHORT = {**FOREVER, "tolerationSeconds": 5}
NO_QUORUM = CsiDriverError(UNAVAILABLE, "the monitors have no quorum")


def start_term(world: World) -> None:
    storage = (ClaimBinder(), CsiProvisioner(), CsiAttacher())
    world.start(NodeLifecycleController(), StatefulSetController(), *storage)


@pytest.fixture
async def pool(world: World) -> FakeCsiDriver:
    """Return the driver of the claims "data", "logs" and "shared". "foreign" is not replicated."""
    world.drivers = driver = FakeCsiDriver(name=replicated.DRIVER)
    await world.node("n2")
    for name in ("n1", "n2"):
        await register(world, name, name=replicated.DRIVER)
    immediate = storage_class(replicated.CLASS, replicated.DRIVER, volumeBindingMode="Immediate")
    await world.create(claims.CLASSES, immediate)
    for name, mode in (("data", "Once"), ("logs", "Once"), ("shared", "Many")):
        modes = [f"ReadWrite{mode}"]
        await world.create(
            claims.CLAIMS, claim(name, storageClassName=replicated.CLASS, accessModes=modes)
        )
    await world.create(claims.VOLUMES, volume())
    await world.create(claims.CLAIMS, claim("foreign", storageClassName="", volumeName="disk"))
    start_term(world)
    await world.settle()
    return driver


async def run(
    world: World,
    name: str,
    *volumes: str,
    kind: str = "StatefulSet",
    fences: bool = False,
    **spec: Any,
) -> None:
    """Run a pod with mounted claims. `kind` is that of its controller, or "" for none."""
    manifest = pod(name, **mounting(*volumes, **spec))
    owner = {"apiVersion": "apps/v1", "kind": kind, "name": "o", "uid": "u", "controller": True}
    manifest["metadata"]["ownerReferences"] = [owner] if kind else []
    manifest["metadata"]["annotations"] = {fencing.ANNOTATION: str(fences).lower()}
    await world.create("pods", manifest)
    await world.settle()
    await sync_node_finalizers(world)


async def after(world: World, seconds: float) -> dict[str, str]:
    """Let time pass, and return the state of each pod."""
    await world.wait(seconds, agents=False)
    pods = world.cache.list("pods")
    return {entry.key.name: "terminating" if entry.is_deleting else "kept" for entry in pods}


@pytest.mark.parametrize("kind", ["StatefulSet", "ReplicaSet", "Job"])
async def test_a_pod_fails_over_after_a_full_minute(
    world: World, pool: FakeCsiDriver, kind: str
) -> None:
    await run(world, "db", "data", "shared", kind=kind)
    world.now += 0.99  # The taint's time is rounded down.
    await lose_node(world)
    await taint(world, taints.LEASE_OVER, "NoSchedule")
    assert "it will fail over in 64s" in await why(world, "pods", "db")
    assert await after(world, 60) == {"db": "kept"}
    assert len(pool.attached) == 2
    assert await after(world, FAILOVER_S - 60) == {}
    assert not pool.attached
    await run(world, "db", "data", nodeName="n2")
    assert [node for _, node in pool.attached] == ["id-of-n2"]


@pytest.mark.parametrize("grace_s", [0, 30])
async def test_the_pod_stays_until_the_driver_has_fenced_its_node(
    world: World, pool: FakeCsiDriver, grace_s: int
) -> None:
    await run(world, "db", "data", tolerations=[SHORT], terminationGracePeriodSeconds=grace_s)
    await lose_node(world)
    pool.error = NO_QUORUM
    assert await after(world, 4) == {"db": "kept"}
    assert await after(world, 1) == {"db": "terminating"}
    assert await after(world, 3600) == {"db": "terminating"}
    assert f"the last attempt failed: {NO_QUORUM}" in await why(world, "pods", "db")
    pool.error = None
    assert await after(world, 1) == {}
    assert pool.calls[-1][:2] == ("n2", "ControllerUnpublishVolume")


async def test_a_node_that_returns_in_time_keeps_its_pod(world: World, pool: FakeCsiDriver) -> None:
    await run(world, "db", "data")
    await lose_node(world)
    await after(world, 60)
    await world.ready("n1", "True")  # The taint is removed in a later write.
    assert await after(world, 60) == {"db": "kept"}
    assert pool.attached


async def test_a_node_that_returns_during_fencing_stops_the_pod_itself(
    world: World, pool: FakeCsiDriver
) -> None:
    await run(world, "db", "data")
    await lose_node(world)
    pool.error = NO_QUORUM
    await after(world, FAILOVER_S)
    await recover_node(world)
    pool.error = None
    assert await after(world, 1) == {"db": "terminating"}
    assert not pool.attached
    await run(world, "next", "data")
    assert [node for _, node in pool.attached] == ["id-of-n1"]


@pytest.mark.parametrize(("kind", "when"), [("Job", "fail over in 65s"), ("", "begin in 65s")])
async def test_deleting_the_pod_does_not_hasten_fencing(
    world: World, pool: FakeCsiDriver, kind: str, when: str
) -> None:
    await run(world, "db", "data", kind=kind)
    await lose_node(world)
    await world.delete("pods", "db")
    assert when in await why(world, "pods", "db")
    assert await after(world, 60) == {"db": "terminating"}
    assert pool.attached
    assert await after(world, FAILOVER_S - 60) == {}


async def test_a_new_leader_distrusts_an_earlier_leaders_taint(
    world: World, pool: FakeCsiDriver
) -> None:
    await run(world, "db", "data")
    await lose_node(world)
    world.now += 3600
    start_term(world)
    assert await after(world, 0) == await after(world, NEW_TERM_S - 1) == {"db": "kept"}
    assert await after(world, 1) == {}
    assert not pool.attached


@pytest.mark.parametrize(
    ("volumes", "spec", "explanation"),
    [
        (["data"], {"tolerations": [FOREVER]}, "because it tolerates"),
        (["data", "foreign"], {}, "must never run twice"),
        (["data"], {"fences": True}, "must never run twice"),
        (["data"], {"nodeSelector": {"only": "n1"}}, "no other node is Ready"),
    ],
)
async def test_pods_that_wait_for_their_node(
    world: World, pool: FakeCsiDriver, volumes: list[str], spec: dict[str, Any], explanation: str
) -> None:
    await run(world, "db", *volumes, **spec)
    await lose_node(world)
    assert await after(world, 3600) == {"db": "kept"}
    assert pool.attached
    assert explanation in await why(world, "pods", "db")
    await taint(world, taints.OUT_OF_SERVICE, "NoExecute")
    assert await after(world, 0) == {}
    assert not pool.attached


async def test_a_pod_is_evicted_only_when_another_node_can_take_it(
    world: World, pool: FakeCsiDriver
) -> None:
    await run(world, "db", "data", tolerations=[SHORT])
    await world.change("nodes", "n2", lambda node: setattr(node.spec, "unschedulable", True))
    await world.node("n3")
    await lose_node(world)
    assert await after(world, 3600) == {"db": "kept"}
    await register(world, "n3", name=replicated.DRIVER)
    assert await after(world, FAILOVER_POLL_S) == {}
    assert not pool.attached


async def test_a_pod_stays_with_a_colocated_local_volume(world: World, pool: FakeCsiDriver) -> None:
    await world.create(claims.VOLUMES, volume("local", node="n1"))
    await world.create(claims.CLAIMS, claim("local", storageClassName="", volumeName="local"))
    peers = {colocation.ANNOTATION: "local"}
    await world.change(claims.CLAIMS, "data", lambda data: data.metadata.annotations.update(peers))
    await run(world, "db", "data")
    await lose_node(world)
    assert await after(world, 3600) == {"db": "kept"}
    assert pool.attached


async def test_pods_that_share_volumes_leave_together(world: World, pool: FakeCsiDriver) -> None:
    await run(world, "db", "data", tolerations=[SHORT])
    await run(world, "archiver", "data", "logs")
    await run(world, "bare", "logs", kind="")
    await lose_node(world)
    assert "its failover waits for pod bare" in await why(world, "pods", "db")
    assert set((await after(world, 299)).values()) == {"kept"}
    assert len(pool.attached) == 2
    assert await after(world, 1) == {}
    assert not pool.attached


async def test_a_shared_volume_is_taken_from_a_replaced_pod(
    world: World, pool: FakeCsiDriver
) -> None:
    await run(world, "web", "shared", kind="ReplicaSet", terminationGracePeriodSeconds=3600)
    await lose_node(world)
    assert await after(world, 100) == {"web": "kept"}
    assert pool.attached
    await world.delete("pods", "web")
    assert await after(world, 0) == {"web": "terminating"}
    assert not pool.attached
    assert not world.all(csi.ATTACHMENTS, "")


async def test_the_only_writer_of_a_shared_volume_is_shut_out_before_it_is_replaced(
    world: World, pool: FakeCsiDriver
) -> None:
    mounts = [{"name": "shared", "mountPath": "/data"}]
    containers = [{"name": "main", "image": "web:1", "volumeMounts": mounts}]
    await run(world, "web", "shared", kind="ReplicaSet", containers=containers)
    await lose_node(world)
    assert await after(world, 60) == {"web": "kept"}
    assert unreachable.replacing_since(world.get("pods", "web")) is None
    assert await after(world, FAILOVER_S - 60) == {}
    assert not pool.attached


async def test_a_volume_without_a_pod_is_taken_too(world: World, pool: FakeCsiDriver) -> None:
    await run(world, "db", "data")
    await lose_node(world)
    await world.delete("pods", "db", grace_period_s=0)
    await taint(world, taints.LEASE_OVER, "NoSchedule")  # Every lost node gets it.
    assert not pool.attached


@pytest.mark.usefixtures("pool")
async def test_plan_replaces_a_pod_that_will_fail_over(world: World) -> None:
    manifest = replica_set("db", replicas=1)
    manifest["spec"]["template"]["spec"].update(mounting("data"))
    await world.create("statefulsets.apps", manifest)
    await world.settle()
    await lose_node(world)
    await world.delete("pods", "db-0")
    write = planning_pb2.PlannedWrite()
    write.patch.resource, write.patch.namespace = "statefulsets.apps", "default"
    write.patch.name, write.patch.type = "db", resources_pb2.MERGE_PATCH
    write.patch.patch = b'{"spec":{"template":{"metadata":{"annotations":{"a":"b"}}}}}'
    assert [effect.made for effect in (await plan(world, write)).effects] == [1]
