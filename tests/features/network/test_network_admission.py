"""Test who can change the ClusterNetwork and the Nodes' annotations about encryption."""

from __future__ import annotations

import json

import pytest

from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
from holdfast.api.core.v1.core_pb2 import Node
from holdfast.api.errors import ApiError
from holdfast.api.features.network.cluster_network import KEY, RESOURCE
from holdfast.api.identity import for_node
from holdfast.api.objects.node_network import (
    ANNOTATIONS,
    NAT_ADDRESS,
    REPORT,
    BrokenPath,
    NetworkReport,
)
from holdfast.api.peernodes.v1.peernodes_pb2 import PeerNode
from holdfast.control.access import node_certificates
from holdfast.control.access.revocations import Revocations
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from tests.features.network.world import key_of, two_nodes
from tests.support.world import ADMIN


async def test_a_node_changes_only_its_report_and_its_agent_keeps_that() -> None:
    world, wanted = await two_nodes(), dict.fromkeys(ANNOTATIONS, "x")
    node = Node(metadata={"annotations": wanted})
    await world.send(Intent(IntentVerb.CREATE, "nodes", "", "c", node), for_node("c"))
    assert world.annotations("c") == {}
    await world.annotate("c", wanted | {"other": "x"}, for_node("c"), "status")
    await world.post_status("c")
    assert world.annotations("c") == {REPORT: "x"}


async def test_a_report_is_small_and_has_no_key_of_another_node() -> None:
    world = await two_nodes(encrypted=True)
    with pytest.raises(ApiError, match=r"network-report.*4096"):
        await world.publish("a", pool_problem="x" * 4096)
    for field in ("public_key", "next_key"):
        with pytest.raises(ApiError, match='node "b" has the same WireGuard key'):
            await world.publish("a", **{field: key_of("b")})


def test_invalid_broken_paths_are_left_out() -> None:
    text = json.dumps({"broken": [["a", None, True], ["\n", 1, True], ["b", -1, True], "abc", 7]})
    assert NetworkReport.decode(text).broken == (BrokenPath("a", None, inbound=True),)


@pytest.mark.parametrize("subresource", ["", "status"])
@pytest.mark.parametrize("value", ["", "Preparing"])
async def test_a_user_cannot_change_the_annotations(subresource: str, value: str) -> None:
    world = await two_nodes(encrypted=True)
    before = world.annotations("a")
    await world.annotate("a", dict.fromkeys(ANNOTATIONS, value) | {"own": "x"}, ADMIN, subresource)
    assert world.annotations("a") == before | {"own": "x"}


@pytest.mark.parametrize(
    ("intent", "error"),
    [
        (Intent(IntentVerb.DELETE, *KEY), "cannot be deleted"),
        (Intent(IntentVerb.CREATE, RESOURCE, "", "other", ClusterNetwork()), "has only one"),
        (Intent(IntentVerb.UPDATE, *KEY, ClusterNetwork(), "status"), "only Holdfast"),
        *(
            (Intent(IntentVerb.UPDATE, *KEY, ClusterNetwork(spec={field: value})), f"spec.{field}")
            for field, value in (
                ("encryption", "IPsec"),
                ("keyRotationInterval", "30"),
                ("keyRotationInterval", "59m"),
                ("keyRotationRequest", "x" * 129),
            )
        ),
    ],
)
async def test_wrong_writes_of_the_cluster_network(intent: Intent, error: str) -> None:
    with pytest.raises(ApiError, match=error):
        await (await two_nodes()).send(intent)


async def test_a_revoked_node_has_no_key_until_it_gets_a_new_certificate() -> None:
    world = await two_nodes(encrypted=True)
    await Revocations(world.engine, world.cache).revoke("system:node:a", world.now, b"")
    await world.new_leader()
    assert [REPORT in world.annotations(name) for name in "ab"] == [False, True]
    for ready in ("True", "Unknown"):  # A request that was under way brings the key back.
        await world.publish("a")
        await world.post_status("a", ready=ready)
        await world.run(60)
        assert REPORT not in world.annotations("a")
    record = json.dumps({"serials": ["1"], "latest_ms": world.now * 1000}).encode()
    write = StoreWrite(Key(node_certificates.RESOURCE, "", "a"), record, ANY)
    await world.engine.commit(Commit(b"", [write]))
    await world.follow("a")
    assert REPORT in world.annotations("a")


@pytest.mark.parametrize("annotations", [{"a": "b"}, {REPORT: "x" * 4097}, {NAT_ADDRESS: "::"}])
async def test_the_annotations_of_a_peer_node_are_validated(annotations: dict[str, str]) -> None:
    peer = PeerNode(spec={"member": "west", "nodeName": "c", "networkAnnotations": annotations})
    intent = Intent(IntentVerb.CREATE, "peernodes.holdfast.dev", "", "west.c", peer)
    with pytest.raises(ApiError, match="networkAnnotations"):
        await (await two_nodes()).send(intent)
