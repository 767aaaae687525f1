"""Test which node holds a load balancer address: one Ready node, until that node fails."""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import taints
from holdfast.api.objects.address_holder import held_by
from holdfast.api.objects.labels import EXCLUDED_FROM_LOAD_BALANCERS
from holdfast.api.transport.arp import announcement
from tests.netproxy.builders import node

ADDRESSES: dict[str, frozenset[str]] = {f"192.0.2.{number}": frozenset() for number in range(100)}
"""Maps each load balancer address to the nodes that can serve it. An empty set means all."""


def _nodes(*ready: str) -> list[core.Node]:
    """Return the nodes n0 to n3, of which only the named ones are Ready."""
    nodes = [node(f"n{number}", f"10.244.{number}.0/24", f"10.0.0.{number}") for number in range(4)]
    for message in nodes:
        status = "True" if message.metadata.name in ready else "Unknown"
        message.status.conditions.add(type="Ready", status=status)
    return nodes


def test_exactly_one_ready_node_holds_each_address() -> None:
    nodes = _nodes("n0", "n1", "n2")
    before = {name: held_by(name, ADDRESSES, nodes) for name in ("n0", "n1", "n2", "n3", "")}
    assert sorted(address for held in before.values() for address in held) == sorted(ADDRESSES)
    assert all(len(before[name]) > 15 for name in ("n0", "n1", "n2"))
    assert before["n3"] == before[""] == frozenset()
    fewer = _nodes("n0", "n2")
    after = {name: held_by(name, ADDRESSES, fewer) for name in ("n0", "n2")}
    assert before["n0"] < after["n0"], "a node that stays Ready keeps its addresses"
    assert after["n0"] | after["n2"] == ADDRESSES.keys()


def test_addresses_stay_where_they_are_when_no_node_is_ready() -> None:
    before, none_ready = _nodes("n0", "n1", "n2"), _nodes()
    none_ready[3].spec.taints.add(key=taints.UNREACHABLE, effect=taints.NO_EXECUTE)
    for name in ("n0", "n1", "n2", "n3"):
        assert held_by(name, ADDRESSES, none_ready) == held_by(name, ADDRESSES, before)


def test_node_can_be_excluded_by_label() -> None:
    nodes = _nodes("n0")
    nodes[0].metadata.labels[EXCLUDED_FROM_LOAD_BALANCERS] = ""
    assert held_by("n0", ADDRESSES, nodes) == frozenset()


def test_local_traffic_policy_prefers_nodes_with_endpoints() -> None:
    nodes = _nodes("n0", "n1", "n2")
    on_n1_and_n3 = dict.fromkeys(ADDRESSES, frozenset({"n1", "n3"}))
    assert held_by("n1", on_n1_and_n3, nodes) == ADDRESSES.keys()
    on_unready = dict.fromkeys(ADDRESSES, frozenset({"n3"}))
    assert held_by("n1", on_unready, nodes) == held_by("n1", ADDRESSES, nodes)


def test_gratuitous_arp_frame() -> None:
    frame = announcement(bytes(range(6)), "192.0.2.7")
    assert len(frame) == 42
    assert frame[:14] == b"\xff" * 6 + bytes(range(6)) + b"\x08\x06"
    assert frame[28:32] == frame[38:] == bytes([192, 0, 2, 7])
