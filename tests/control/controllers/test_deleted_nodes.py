"""Test what becomes of a deleted Node, its pods and its pod range."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.identity import for_node
from holdfast.api.objects.storage import csi
from holdfast.control.access import node_certificates, revocations
from holdfast.control.controllers.nodelifecycle import QUARANTINE_S, NodeLifecycleController
from holdfast.control.registry import Intent, IntentVerb, deleted_nodes
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.support.node_failures import mark_unreachable, taints
from tests.support.objects import owned_by, pod
from tests.support.world import ADMIN, World


async def register(world: World, name: str) -> core.Node:
    node = core.Node(metadata={"name": name}, status={"nodeInfo": {"kubeletVersion": "v1"}})
    await world.registry.commit([Intent(IntentVerb.CREATE, "nodes", "", "", node)], for_node(name))
    await world.ready(name, "True")
    return world.get("nodes", name)


async def write_row(world: World, resource: str, name: str, data: bytes) -> None:
    await world.engine.commit(Commit(b"", (StoreWrite(Key(resource, "", name), data, ANY),)))


@pytest.fixture
async def node(world: World) -> core.Node:
    def customize(node: core.Node) -> None:
        node.metadata.labels["node-role.kubernetes.io/db"] = ""
        node.spec.taints.add(key="db", effect="NoSchedule")

    await register(world, "a")
    await world.change("nodes", "a", customize)
    await world.create("pods", pod("db", nodeName="a"))
    world.start(NodeLifecycleController())
    await world.wait(QUARANTINE_S)
    return world.get("nodes", "a")


async def test_a_live_node_is_replaced_without_a_gap(world, node):
    owners = [owned_by(node, "v1", "Node")]
    await world.create(csi.NODES, {"metadata": {"name": "a", "ownerReferences": owners}})
    (result,) = await world.registry.commit([Intent(IntentVerb.DELETE, "nodes", "", "a")], ADMIN)
    await world.settle()
    new = world.get("nodes", "a")
    # kubectl waits until the UID differs, and `holdfast delete` only if there is a revision.
    assert result.entry.message.metadata.uid == node.metadata.uid != new.metadata.uid
    assert result.revision == 0
    assert "holdfast leave" in result.warnings[0]
    assert (new.spec, new.metadata.labels) == (node.spec, node.metadata.labels)
    assert world.get(csi.NODES, "a").metadata.ownerReferences[0].uid == new.metadata.uid
    assert world.get("pods", "db")


@pytest.mark.parametrize("is_lost", [True, False])
async def test_the_deletion_is_finished_if_the_agent_stays_away(world, node, is_lost):
    await world.ready("a", "Unknown")
    await world.delete("nodes", "a")
    await world.wait(deleted_nodes.SILENT_S_MAX / 2)
    assert world.get("pods", "db")
    await (mark_unreachable(world, "a") if is_lost else world.wait(deleted_nodes.SILENT_S_MAX))
    await world.settle()
    assert not world.get("nodes", node.metadata.name)
    assert not world.get("pods", "db")


@pytest.mark.parametrize("is_other_machine", [False, True])
async def test_a_lost_node_returns_as_it_was(world, node, is_other_machine):
    await mark_unreachable(world, "a")
    await world.delete("nodes", "a")
    assert (await register(world, "b")).spec.podCIDR != node.spec.podCIDR
    if is_other_machine:
        await write_row(world, node_certificates.RESOURCE, "a", b'{"serials":["1"],"latest_ms":1}')
    new = await register(world, "a")
    assert new.spec.podCIDRs == node.spec.podCIDRs
    assert new.metadata.labels == ({} if is_other_machine else node.metadata.labels)
    assert taints(world, "a") == ([] if is_other_machine else [("db", "NoSchedule")])
    assert not world.cache.count(deleted_nodes.TOMBSTONES)


async def test_a_cordoned_node_is_deleted_and_keeps_only_its_range(world, node):
    await world.change("nodes", "a", lambda node: setattr(node.spec, "unschedulable", True))
    await world.delete("nodes", "a")
    assert not world.get("nodes", "a")
    new = await register(world, "a")
    assert (new.spec.podCIDR, new.metadata.labels) == (node.spec.podCIDR, {})


async def test_a_removed_node_leaves_nothing(world, node):
    await write_row(world, revocations.RESOURCE, for_node("a").name, b'{"revoked_at_ms":1}')
    await world.delete("nodes", "a")
    assert not world.get("nodes", "a")
    assert (await register(world, "b")).spec.podCIDR == node.spec.podCIDR
