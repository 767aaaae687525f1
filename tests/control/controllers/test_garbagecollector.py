"""Tests for the garbage collector: background, foreground and orphan deletion by owner.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.control.controllers.garbagecollector import GarbageCollector
from holdfast.control.registry import Propagation
from tests.support.objects import owned_by, replica_set
from tests.support.world import World


def config_map(name: str, *owners: dict[str, Any]) -> dict[str, Any]:
    """Return a ConfigMap manifest with these owner references."""
    return {"metadata": {"name": name, "namespace": "default", "ownerReferences": list(owners)}}


async def create_owner_tree(world: World, **extra: Any) -> None:
    """Create a ReplicaSet that owns the ConfigMaps c0 and c1, and a ConfigMap leaf that c1 owns."""
    world.start(GarbageCollector())
    owner = await world.create("replicasets.apps", replica_set(replicas=0))
    reference = owned_by(owner, "apps/v1", "ReplicaSet", **extra)
    await world.create("configmaps", config_map("c0", reference))
    child = await world.create("configmaps", config_map("c1", reference))
    await world.create("configmaps", config_map("leaf", owned_by(child, "v1", "ConfigMap")))
    await world.settle()


def config_map_names(world: World) -> list[str]:
    return [cm.metadata.name for cm in world.all("configmaps")]


async def test_background_deletion_cascades_to_all_descendants(world: World) -> None:
    await create_owner_tree(world, controller=True)
    assert config_map_names(world) == ["c0", "c1", "leaf"]
    await world.delete("replicasets.apps", "web")
    await world.settle()
    assert config_map_names(world) == []


async def test_non_controller_references_also_cascade(world: World) -> None:
    await create_owner_tree(world)
    await world.delete("replicasets.apps", "web")
    await world.settle()
    assert config_map_names(world) == []


async def test_foreground_deletion_removes_dependents_first(world: World) -> None:
    await create_owner_tree(world, controller=True, blockOwnerDeletion=True)
    await world.change("configmaps", "c0", lambda c: c.metadata.finalizers.append("x.io/hold"))
    await world.delete("replicasets.apps", "web", propagation=Propagation.FOREGROUND)
    await world.settle()
    assert config_map_names(world) == ["c0"]
    assert world.get("replicasets.apps", "web") is not None
    await world.change("configmaps", "c0", lambda c: c.metadata.finalizers.remove("x.io/hold"))
    await world.settle()
    assert config_map_names(world) == []
    assert world.get("replicasets.apps", "web") is None


async def test_orphan_deletion_keeps_dependents(world: World) -> None:
    await create_owner_tree(world, controller=True)
    await world.delete("replicasets.apps", "web", propagation=Propagation.ORPHAN)
    await world.settle()
    assert config_map_names(world) == ["c0", "c1", "leaf"]
    assert not world.get("configmaps", "c0").metadata.ownerReferences
    assert world.get("replicasets.apps", "web") is None


async def test_dependent_stays_while_one_of_two_owners_exists(world: World) -> None:
    world.start(GarbageCollector())
    first = await world.create("configmaps", config_map("first"))
    second = await world.create("configmaps", config_map("second"))
    owner_refs = (owned_by(first, "v1", "ConfigMap"), owned_by(second, "v1", "ConfigMap"))
    await world.create("configmaps", config_map("child", *owner_refs))
    await world.delete("configmaps", "first")
    await world.settle()
    remaining = world.get("configmaps", "child").metadata.ownerReferences
    assert [ref.name for ref in remaining] == ["second"]


async def test_owner_with_a_different_uid_counts_as_deleted(world: World) -> None:
    world.start(GarbageCollector())
    owner = await world.create("configmaps", config_map("owner"))
    reference = {**owned_by(owner, "v1", "ConfigMap"), "uid": "another"}
    await world.create("configmaps", config_map("child", reference))
    await world.settle()
    assert config_map_names(world) == ["owner"]


async def test_owner_of_an_unknown_kind_is_assumed_to_exist(world: World) -> None:
    world.start(GarbageCollector())
    reference = {"apiVersion": "x.io/v1", "kind": "Thing", "name": "t", "uid": "u"}
    await world.create("configmaps", config_map("child", reference))
    await world.settle()
    assert config_map_names(world) == ["child"]


async def test_deletion_while_the_collector_was_stopped_is_detected(world: World) -> None:
    await create_owner_tree(world, controller=True)
    world.start()  # Stops the collector.
    await world.delete("replicasets.apps", "web")
    world.start(GarbageCollector())
    await world.settle()
    assert config_map_names(world) == []


async def test_cluster_scoped_object_with_a_namespaced_owner_is_kept(world: World) -> None:
    """The owner's namespace cannot be determined."""
    world.start(GarbageCollector())
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "c", "uid": "u"}
    tree = {"metadata": {"name": "spare", "ownerReferences": [reference]}}
    await world.create("namespaces", tree)
    await world.settle()
    namespace = world.get("namespaces", "spare")
    assert not namespace.metadata.HasField("deletionTimestamp")
    assert [ref.uid for ref in namespace.metadata.ownerReferences] == ["u"]
    (warning,) = (
        message for reason, message in world.events if reason == "OwnerRefInvalidNamespace"
    )
    assert "ConfigMap c" in warning


async def test_owner_in_another_namespace_counts_as_absent_and_is_reported(world: World) -> None:
    world.start(GarbageCollector())
    owner = await world.create("configmaps", config_map("owner"))
    await world.create("namespaces", {"metadata": {"name": "other"}})
    tree = config_map("child", owned_by(owner, "v1", "ConfigMap"))
    tree["metadata"]["namespace"] = "other"
    await world.create("configmaps", tree)
    await world.settle()
    assert not world.all("configmaps", "other")
    (warning,) = (
        message for reason, message in world.events if reason == "OwnerRefInvalidNamespace"
    )
    assert "ConfigMap owner" in warning
    assert '"default"' in warning


async def test_owner_of_an_unsupported_kind_is_assumed_to_exist(world: World) -> None:
    """If the object also references a deleted owner, only that reference is removed."""
    world.start(GarbageCollector())
    unsupported_owner = {"apiVersion": "v1", "kind": "ComponentStatus", "name": "t", "uid": "u"}
    missing_owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "gone", "uid": "v"}
    await world.create("configmaps", config_map("child", unsupported_owner))
    await world.create("configmaps", config_map("both", unsupported_owner, missing_owner))
    await world.settle()
    assert config_map_names(world) == ["both", "child"]
    assert [ref.uid for ref in world.get("configmaps", "both").metadata.ownerReferences] == ["u"]
    await world.delete("configmaps", "child", propagation=Propagation.FOREGROUND)
    await world.settle()
    assert config_map_names(world) == ["both"]


async def test_foreground_deletion_does_not_wait_for_a_dependent_with_another_owner(
    world: World,
) -> None:
    world.start(GarbageCollector())
    first = await world.create("configmaps", config_map("first"))
    second = await world.create("configmaps", config_map("second"))
    owner_refs = [
        owned_by(owner, "v1", "ConfigMap", blockOwnerDeletion=True) for owner in (first, second)
    ]
    await world.create("configmaps", config_map("child", *owner_refs))
    await world.delete("configmaps", "first", propagation=Propagation.FOREGROUND)
    await world.settle()
    assert config_map_names(world) == ["child", "second"]


def unblock(message: Any) -> None:
    message.metadata.ownerReferences[0].blockOwnerDeletion = False


def disown(message: Any) -> None:
    message.metadata.ClearField("ownerReferences")


@pytest.mark.parametrize("stop_blocking", [unblock, disown])
async def test_foreground_deletion_finishes_when_nothing_blocks_it(
    world: World, stop_blocking: Any
) -> None:
    await create_owner_tree(world, blockOwnerDeletion=True)
    await world.change("configmaps", "c0", lambda c: c.metadata.finalizers.append("x.io/hold"))
    await world.delete("replicasets.apps", "web", propagation=Propagation.FOREGROUND)
    await world.settle()
    assert world.get("replicasets.apps", "web") is not None
    await world.change("configmaps", "c0", stop_blocking)
    await world.settle()
    assert world.get("replicasets.apps", "web") is None


async def test_foreground_deletion_does_not_wait_for_non_blocking_dependents(world: World) -> None:
    await create_owner_tree(world)
    await world.change("configmaps", "c0", lambda c: c.metadata.finalizers.append("x.io/hold"))
    await world.delete("replicasets.apps", "web", propagation=Propagation.FOREGROUND)
    await world.settle()
    assert world.get("replicasets.apps", "web") is None
    assert config_map_names(world) == ["c0"]


async def test_foreground_deletion_handles_ownership_cycles(world: World) -> None:
    world.start(GarbageCollector())
    first = await world.create("configmaps", config_map("first"))
    reference = owned_by(first, "v1", "ConfigMap", blockOwnerDeletion=True)
    second = await world.create("configmaps", config_map("second", reference))

    def close_cycle(message: Any) -> None:
        message.metadata.ownerReferences.add(
            apiVersion="v1",
            kind="ConfigMap",
            name="second",
            uid=second.metadata.uid,
            blockOwnerDeletion=True,
        )

    await world.change("configmaps", "first", close_cycle)
    await world.settle()
    await world.delete("configmaps", "first", propagation=Propagation.FOREGROUND)
    await world.settle()
    assert config_map_names(world) == []
