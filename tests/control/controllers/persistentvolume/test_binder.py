"""Tests for binding, protecting, expanding and reclaiming PersistentVolumes and their claims.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. `settle`
also schedules, starts and terminates pods, unless you pass `agents=False`. An `Intent` is one write
request to the API server.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.kinds.columns.storage import DEFAULT_CLASS
from holdfast.api.objects.storage import claims
from holdfast.control.controllers.persistentvolume import ClaimBinder, VolumeLifecycleController
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.registry.bootstrap import STORAGE_CLASS
from tests.support.objects import claim, pod
from tests.support.volumes import mounting, storage_class, volume
from tests.support.world import World

CLAIMS, VOLUMES, CLASSES = claims.CLAIMS, claims.VOLUMES, claims.CLASSES


async def _world() -> World:
    world = await World().boot()
    await world.delete(CLASSES, STORAGE_CLASS)  # Each test creates the classes that it needs.
    await world.node()
    world.start(ClaimBinder(), VolumeLifecycleController())
    return world


def _bound_volume(world: World, name: str = "data") -> str:
    """Return the name of the claim's volume, or "" if it is unbound.

    Assert that the claim and the volume agree.
    """
    pvc = world.get(CLAIMS, name)
    if pvc.status.phase != "Bound":
        return ""
    pv = world.get(VOLUMES, pvc.spec.volumeName)
    assert pv.status.phase == "Bound"
    assert pv.spec.claimRef.uid == pvc.metadata.uid
    assert pvc.status.capacity.get("storage").string == pv.spec.capacity.get("storage").string
    return str(pv.metadata.name)


async def _select(world: World, node: str = "n1", name: str = "data") -> None:
    """Set the claim's selected node as the scheduler does, and run the controllers."""

    def choose(message: Any) -> None:
        message.metadata.annotations[claims.SELECTED_NODE] = node

    await world.change(CLAIMS, name, choose)
    await world.settle(agents=False)


async def test_binds_the_smallest_matching_volume() -> None:
    world = await _world()
    for name, size in (("small", "1Gi"), ("large", "9Gi"), ("right", "5Gi")):
        await world.create(VOLUMES, volume(name, size))
    await world.create(CLAIMS, claim(size="2Gi", storageClassName=""))
    await world.settle(agents=False)
    assert _bound_volume(world) == "right"
    assert world.get(VOLUMES, "large").status.phase == "Available"


@pytest.mark.parametrize(
    "wanted",
    [
        {"accessModes": ["ReadWriteMany"]},
        {"selector": {"matchLabels": {"disk": "ssd"}}},
        {"storageClassName": "fast"},
        {"resources": {"requests": {"storage": "2Gi"}}},
        {"volumeName": "other"},
    ],
)
async def test_binds_only_a_volume_that_satisfies_the_claim(wanted: dict[str, Any]) -> None:
    world = await _world()
    await world.create(VOLUMES, volume())
    await world.create(CLAIMS, claim(**{"storageClassName": "", **wanted}))
    await world.settle(agents=False)
    assert world.get(CLAIMS, "data").status.phase == "Pending"
    suitable = volume("other", "3Gi", storageClassName=wanted.get("storageClassName", ""))
    suitable["metadata"]["labels"] = {"disk": "ssd"}
    suitable["spec"]["accessModes"] = ["ReadWriteOnce", "ReadWriteMany"]
    await world.create(VOLUMES, suitable)
    await world.settle(agents=False)
    assert _bound_volume(world) == "other"


async def test_prebound_volume_is_bound_to_its_claim() -> None:
    world = await _world()
    reserved = volume(claimRef={"namespace": "default", "name": "data"}, storageClassName="x")
    await world.create(VOLUMES, reserved)
    await world.create(CLAIMS, claim("other", storageClassName=""))
    await world.create(CLAIMS, claim(storageClassName=""))
    await world.settle(agents=False)
    assert (_bound_volume(world), _bound_volume(world, "other")) == ("disk", "")


async def test_built_in_provisioner_waits_for_a_node() -> None:
    world = await _world()
    default = {DEFAULT_CLASS: "true"}
    class_ = storage_class()
    class_["metadata"]["annotations"] = default
    await world.create(CLASSES, class_)
    await world.create(CLAIMS, claim())
    await world.settle(agents=False)
    assert world.get(CLAIMS, "data").spec.storageClassName == "local"
    assert ("WaitForFirstConsumer", "waiting for first consumer to be created before binding") in (
        world.events
    )
    await _select(world)
    pv = world.get(VOLUMES, _bound_volume(world))
    (term,) = pv.spec.nodeAffinity.required.nodeSelectorTerms
    assert [(f.key, list(f.values)) for f in term.matchFields] == [("metadata.name", ["n1"])]
    assert pv.spec.persistentVolumeReclaimPolicy == "Delete"


async def test_default_class_is_assigned_retroactively() -> None:
    world = await _world()
    await world.create(CLAIMS, claim())
    await world.settle(agents=False)
    class_ = storage_class()
    class_["metadata"]["annotations"] = {DEFAULT_CLASS: "true"}
    await world.create(CLASSES, class_)
    await world.settle(agents=False)
    assert world.get(CLAIMS, "data").spec.storageClassName == "local"


async def test_unusable_selected_node_is_cleared() -> None:
    world = await _world()
    await world.create(CLASSES, storage_class("disks", claims.NO_PROVISIONER))
    await world.create(VOLUMES, volume(node="n2", storageClassName="disks"))
    await world.create(CLAIMS, claim(storageClassName="disks"))
    await _select(world, "n1")
    assert claims.SELECTED_NODE not in world.get(CLAIMS, "data").metadata.annotations
    await world.node("n2")
    await _select(world, "n2")
    assert _bound_volume(world) == "disk"


async def test_pod_with_a_node_name_selects_the_node() -> None:
    world = await _world()
    await world.create(CLASSES, storage_class())
    await world.create(CLAIMS, claim(storageClassName="local"))
    await world.create("pods", pod("db", **mounting("data", nodeName="n1")))
    await world.settle()
    assert _bound_volume(world)


async def test_a_claim_in_use_is_not_removed() -> None:
    world = await _world()
    await world.create(CLASSES, storage_class())
    await world.create(CLAIMS, claim(storageClassName="local"))
    await world.create("pods", pod("db", **mounting("data", nodeName="n1")))
    await world.settle()
    name = _bound_volume(world)
    await world.delete(CLAIMS, "data")
    await world.delete(VOLUMES, name)
    await world.settle(agents=False)
    assert world.get(CLAIMS, "data").metadata.HasField("deletionTimestamp")
    await world.delete("pods", "db", grace_period_s=0)
    await world.settle()
    assert world.get(CLAIMS, "data") is None
    finalizers = world.get(VOLUMES, name).metadata.finalizers
    assert list(finalizers) == [claims.NODE_DATA_FINALIZER], "the node must remove the data first"
    await world.delete("nodes", "n1")
    await world.settle(agents=False)
    assert world.get(VOLUMES, name) is None, "the volume must not wait for a deleted node"


async def test_retained_volumes_stay_with_their_data() -> None:
    world = await _world()
    await world.create(CLASSES, storage_class(reclaimPolicy="Retain"))
    await world.create(CLAIMS, claim(storageClassName="local"))
    await _select(world)
    name = _bound_volume(world)
    await world.delete(CLAIMS, "data")
    await world.settle(agents=False)
    assert world.get(VOLUMES, name).status.phase == "Released"
    await world.create(CLAIMS, claim(storageClassName="local"))
    await world.settle(agents=False)
    assert world.get(CLAIMS, "data").status.phase == "Pending", "a released volume is not reused"
    await world.delete(VOLUMES, name)
    await world.settle(agents=False)
    assert world.get(VOLUMES, name) is None, "a retained volume does not wait for data removal"


async def test_data_of_a_static_volume_is_not_deleted() -> None:
    world = await _world()
    await world.create(VOLUMES, volume(persistentVolumeReclaimPolicy="Delete"))
    await world.create(CLAIMS, claim(storageClassName=""))
    await world.settle(agents=False)
    await world.delete(CLAIMS, "data")
    await world.settle(agents=False)
    status = world.get(VOLUMES, "disk").status
    assert status.phase == "Failed"
    assert "the data stays where it is" in status.message


async def test_claim_is_lost_when_its_volume_is_force_deleted() -> None:
    world = await _world()
    await world.create(VOLUMES, volume())
    await world.create(CLAIMS, claim(storageClassName=""))
    await world.settle(agents=False)

    def remove_finalizers(pv: core.PersistentVolume) -> None:
        del pv.metadata.finalizers[:]

    await world.change(VOLUMES, "disk", remove_finalizers)
    await world.delete(VOLUMES, "disk")
    await world.settle(agents=False)
    assert world.get(CLAIMS, "data").status.phase == "Lost"
    assert [reason for reason, _ in world.events].count("ClaimLost") == 1


async def test_a_claim_expands_only_if_its_class_allows_it() -> None:
    world = await _world()
    await world.create(CLASSES, storage_class())
    await world.create(CLAIMS, claim(storageClassName="local"))
    await _select(world)

    async def request_size(size: str) -> None:
        copy = world.copy(CLAIMS, "data")
        copy.spec.resources.requests["storage"].string = size
        await world.do(Intent(IntentVerb.UPDATE, CLAIMS, "default", "data", copy))
        await world.settle(agents=False)

    with pytest.raises(ApiError, match="must support resize"):
        await request_size("2Gi")
    with pytest.raises(ApiError, match="less than status"):
        await request_size("1Mi")
    await world.change(CLASSES, "local", lambda sc: setattr(sc, "allowVolumeExpansion", True))
    await request_size("2Gi")
    assert world.get(CLAIMS, "data").status.capacity.get("storage").string == "2Gi"
    assert _bound_volume(world)
