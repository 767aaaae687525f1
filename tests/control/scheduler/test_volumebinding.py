"""Tests for volume-aware scheduling, with the scheduler and the storage controllers running.

A pod goes to a node that can reach its bound volumes. An unbound claim is bound or provisioned on
the node that is selected for its pod. `NAME` is the name of the fake CSI driver.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims, csi
from holdfast.control.controllers.csi import CsiCapacityController, CsiTopologyLabeler
from holdfast.control.controllers.persistentvolume import ClaimBinder, VolumeLifecycleController
from tests.control.scheduler.harness import (
    create_node,
    node_of,
    pod_requesting,
    run_scheduler,
    terminating_pods,
    until,
)
from tests.support.fake_csi_driver import NAME, FakeCsiDriver, register
from tests.support.objects import claim
from tests.support.volumes import mounting, storage_class, volume
from tests.support.world import World

CLAIMS, VOLUMES, CLASSES = claims.CLAIMS, claims.VOLUMES, claims.CLASSES
PRIORITIES = "priorityclasses.scheduling.k8s.io"
SPREAD = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "ScheduleAnyway"}


async def _world(*nodes: str) -> World:
    world = await World().boot()
    for name in nodes:
        await create_node(world, name)
    world.start(ClaimBinder(), VolumeLifecycleController())
    return world


def scheduling_message(world: World, name: str) -> str:
    """Return the message of the pod's PodScheduled condition, or ""."""
    condition = readiness.condition(world.get("pods", name).status.conditions, "PodScheduled")
    return str(condition.message) if condition is not None else ""


async def test_a_claim_follows_its_pod_and_the_next_pod_follows_the_claim() -> None:
    world = await _world("n1", "n2", "n3")
    async with run_scheduler(world) as (loop, _):
        await world.create("pods", pod_requesting("db", "1", **mounting("data")))
        await until(
            world,
            lambda: 'persistentvolumeclaim "data" not found' in scheduling_message(world, "db"),
        )
        await world.create(CLAIMS, claim())
        await until(world, lambda: node_of(world, "db"))
        data_node = node_of(world, "db")
        assert claims.is_bound(world.get(CLAIMS, "data")), "the claim is bound before the pod is"
        await world.delete("pods", "db", grace_period_s=0)
        await world.create("pods", pod_requesting("big", "2", nodeName=data_node))
        await world.create("pods", pod_requesting("db", "1", **mounting("data")))
        await until(world, lambda: scheduling_message(world, "db"))
        hint = f'(the data of claim "data" is on {data_node})'
        assert scheduling_message(world, "db") == (
            "0/3 nodes are available: 1 Insufficient cpu, 2 node(s) didn't match"
            f" PersistentVolume's node affinity {hint}."
        )
        await world.delete("pods", "big", grace_period_s=0)
        await until(world, lambda: node_of(world, "db") == data_node)
        assert loop.waiting == 0


async def test_a_cordoned_node_with_data_is_named() -> None:
    world = await _world("n1", "n2")
    await world.create(VOLUMES, volume(node="n1"))
    await world.create(CLAIMS, claim(storageClassName=""))
    await world.change("nodes", "n1", lambda node: setattr(node.spec, "unschedulable", True))
    async with run_scheduler(world):
        await world.create("pods", pod_requesting("db", "1", **mounting("data")))
        await until(world, lambda: "is on n1" in scheduling_message(world, "db"))
        assert "1 node(s) were unschedulable" in scheduling_message(world, "db")


async def test_existing_volumes_must_satisfy_all_claims_of_a_pod() -> None:
    world = await _world("n1", "n2")
    await world.create(CLASSES, storage_class("disks", claims.NO_PROVISIONER))
    for name, node in (("a", "n1"), ("b", "n2"), ("c", "n2")):
        await world.create(VOLUMES, volume(name, node=node, storageClassName="disks"))
    for name in ("data", "log"):
        await world.create(CLAIMS, claim(name, storageClassName="disks"))
    async with run_scheduler(world):
        await world.create("pods", pod_requesting("db", "1", **mounting("data", "log")))
        await until(world, lambda: node_of(world, "db") == "n2")
        await world.create(CLAIMS, claim("more", size="5Gi", storageClassName="disks"))
        await world.create("pods", pod_requesting("other", "1", **mounting("more")))
        text = "2 node(s) didn't find available persistent volumes to bind"
        await until(world, lambda: text in scheduling_message(world, "other"))


async def test_read_write_once_pod_claim_admits_one_pod() -> None:
    world = await _world("n1")
    await world.create(CLAIMS, claim(accessModes=["ReadWriteOncePod"]))
    async with run_scheduler(world):
        await world.create("pods", pod_requesting("a", "1", **mounting("data")))
        await world.create("pods", pod_requesting("b", "1", **mounting("data")))
        await until(world, lambda: node_of(world, "a") or node_of(world, "b"))
        first, second = ("a", "b") if node_of(world, "a") else ("b", "a")
        await until(
            world, lambda: "already in-use by another pod" in scheduling_message(world, second)
        )
        await world.delete("pods", first, grace_period_s=0)
        await until(world, lambda: node_of(world, second))


@pytest.mark.parametrize("spec", [{}, {"topologySpreadConstraints": [SPREAD]}])
async def test_a_pod_preempts_the_user_of_its_read_write_once_pod_claim(spec: Any) -> None:
    world = await _world("n1")
    await world.create(PRIORITIES, {"metadata": {"name": "high"}, "value": 1000})
    await world.create(CLAIMS, claim(accessModes=["ReadWriteOncePod"]))
    urgent = {"priorityClassName": "high", **mounting("data"), **spec}
    async with run_scheduler(world):
        await world.create("pods", pod_requesting("user", "100m", **mounting("data")))
        await world.create("pods", pod_requesting("bystander", "100m"))
        await until(world, lambda: node_of(world, "user") and node_of(world, "bystander"))
        await world.create("pods", pod_requesting("too-large", "3", **urgent))
        await until(world, lambda: scheduling_message(world, "too-large"))
        assert not terminating_pods(world)

        await world.create("pods", pod_requesting("urgent", "100m", **urgent))
        await until(world, lambda: terminating_pods(world))
        assert terminating_pods(world) == ["user"]
        assert not node_of(world, "urgent")
        await world.delete("pods", "user", grace_period_s=0)
        await until(world, lambda: node_of(world, "urgent"))

        await world.create("pods", pod_requesting("equal", "100m", **urgent))
        await until(world, lambda: "already in-use" in scheduling_message(world, "equal"))
        assert not terminating_pods(world)


async def test_pod_deleted_during_volume_binding_releases_its_resources() -> None:
    world = await _world("n1")
    world.start()  # Run with no controllers, so that nothing binds the claim.
    await world.create(CLAIMS, claim())
    async with run_scheduler(world) as (loop, _):
        await world.create("pods", pod_requesting("db", "2", **mounting("data")))
        selected_node_key = claims.SELECTED_NODE
        await until(
            world, lambda: selected_node_key in world.get(CLAIMS, "data").metadata.annotations
        )
        assert loop.waiting == 1
        await world.delete("pods", "db")
        await world.create("pods", pod_requesting("other", "2"))
        await until(world, lambda: node_of(world, "other") == "n1")
        assert loop.waiting == 0


async def test_pods_need_their_driver_and_respect_its_volume_limit() -> None:
    world = await _world("n1", "n2", "n3")
    for name, limit in (("n1", 1), ("n2", 2)):
        await register(world, name, limit=limit)
    immediate = {"volumeBindingMode": "Immediate"}
    await world.create(CLASSES, storage_class("disks", NAME, **immediate))
    for number in range(4):
        pv = volume(f"d{number}", hostPath=None, csi={"driver": NAME, "volumeHandle": str(number)})
        await world.create(VOLUMES, pv)
        await world.create(
            CLAIMS, claim(f"c{number}", storageClassName="", volumeName=f"d{number}")
        )
    async with run_scheduler(world):
        for number in range(4):
            await until(world, lambda n=number: claims.is_bound(world.get(CLAIMS, f"c{n}")))
            await world.create("pods", pod_requesting(f"p{number}", "1m", **mounting(f"c{number}")))
        await until(world, lambda: sum(bool(node_of(world, f"p{n}")) for n in range(4)) == 3)
        (unscheduled,) = [n for n in range(4) if not node_of(world, f"p{n}")]
        await until(world, lambda: scheduling_message(world, f"p{unscheduled}"))
        assert scheduling_message(world, f"p{unscheduled}") == (
            "0/3 nodes are available: 1 node(s) did not have the storage driver"
            f' "{NAME}", 2 node(s) exceed max volume count.'
        )


async def test_inline_csi_volume_needs_a_node_with_the_driver() -> None:
    world = await _world("n1", "n2")
    inline_spec = {"volumes": [{"name": "v", "csi": {"driver": NAME}}]}
    async with run_scheduler(world):
        await world.create("pods", pod_requesting("alone", "1m", **inline_spec))
        text = f'2 node(s) did not have the storage driver "{NAME}"'
        await until(world, lambda: text in scheduling_message(world, "alone"))
        await register(world, "n2")
        await until(world, lambda: node_of(world, "alone") == "n2")


async def _cluster_with_capacity(capacities: dict[str, int]) -> World:
    """Return a cluster with one node per rack, and a pending pod "db" with a 2Gi claim.

    `capacities` maps each rack to the free bytes that the CSI driver reports for it.
    """
    world = await _world(*(f"n{rack}" for rack in capacities))
    world.drivers = disks = FakeCsiDriver()
    disks.free_bytes = capacities
    world.start(
        ClaimBinder(), VolumeLifecycleController(), CsiTopologyLabeler(), CsiCapacityController()
    )
    for rack in capacities:
        await register(world, f"n{rack}", csi.CREATE, csi.GET_CAPACITY, topology=rack)
    await world.create(csi.DRIVERS, {"metadata": {"name": NAME}, "spec": {"storageCapacity": True}})
    await world.create(CLASSES, storage_class("disks", NAME))
    await world.create(CLAIMS, claim(size="2Gi", storageClassName="disks"))
    await world.settle(agents=False)
    await world.create("pods", pod_requesting("db", "1", **mounting("data")))
    return world


def _selected_node(world: World) -> str:
    return str(world.get(CLAIMS, "data").metadata.annotations.get(claims.SELECTED_NODE, ""))


async def test_volume_is_provisioned_where_the_driver_reports_capacity() -> None:
    capacities = {"1": 1 << 30, "2": 0}
    world = await _cluster_with_capacity(capacities)
    assert {capacity.capacity.string for capacity in world.all(csi.CAPACITIES, "")} == {"1Gi", "0"}
    async with run_scheduler(world):
        await until(
            world, lambda: "2 node(s) did not have enough free" in scheduling_message(world, "db")
        )
        capacities["2"] = 2 << 30
        await world.wait(60, agents=False)
        await until(world, lambda: _selected_node(world) == "n2")
    await world.delete(csi.NODES, "n1")
    await until(world, lambda: world.cache.count(csi.CAPACITIES) == 1)
    await world.delete(csi.DRIVERS, NAME)
    await until(world, lambda: world.cache.count(csi.CAPACITIES) == 0)


async def test_capacity_without_topology_applies_to_every_node() -> None:
    world = await _cluster_with_capacity({"": 2 << 30})
    async with run_scheduler(world):
        await until(world, lambda: _selected_node(world) == "n")


async def test_existing_volume_needs_no_storage_capacity() -> None:
    world = await _cluster_with_capacity({"1": 0})
    capacity = {"metadata": {"generateName": "c", "namespace": "default"}, "capacity": "9Gi"}
    for unusable_fields in (
        {"storageClassName": "disks"},
        {"storageClassName": "other", "nodeTopology": {}},
        {"storageClassName": "disks", "nodeTopology": {}, "maximumVolumeSize": "1Gi"},
    ):
        await world.create(csi.CAPACITIES, capacity | unusable_fields)
    async with run_scheduler(world):
        await until(world, lambda: "enough free storage" in scheduling_message(world, "db"))
        await world.create(VOLUMES, volume(size="2Gi", storageClassName="disks"))
        await until(world, lambda: node_of(world, "db"))
    assert len(world.all(csi.CAPACITIES)) == 3, "capacities that others created are not deleted"


async def test_non_csi_provisioner_gets_a_selected_node() -> None:
    world = await _world("n1")
    await world.create(CLASSES, storage_class("paths", "example.com/paths"))
    await world.create(CLAIMS, claim(storageClassName="paths"))
    async with run_scheduler(world):
        await world.create("pods", pod_requesting("db", "1", **mounting("data")))
        await until(world, lambda: _selected_node(world) == "n1")
        await world.create(VOLUMES, volume(node="n1", storageClassName="paths"))
        await until(world, lambda: node_of(world, "db") == "n1")


async def test_pod_leaves_its_selected_node_for_a_driver_that_registers_later() -> None:
    world = await _world("n1")
    await world.create(CLASSES, storage_class("disks", NAME))
    await world.create(CLAIMS, claim(storageClassName="disks"))
    async with run_scheduler(world):
        await world.create("pods", pod_requesting("db", "1", **mounting("data")))
        await until(world, lambda: _selected_node(world) == "n1")
        await create_node(world, "n2")
        await register(world, "n2")
        source = {"hostPath": None, "csi": {"driver": NAME, "volumeHandle": "1"}}
        await world.create(VOLUMES, volume(storageClassName="disks", **source))
        await until(world, lambda: node_of(world, "db"))
        assert node_of(world, "db") == "n2"
