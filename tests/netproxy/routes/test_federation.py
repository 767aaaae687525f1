"""Test the paths to the nodes of other federated clusters, and which PeerNodes are ignored."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.peernodes.v1.peernodes_pb2 import PeerNode, PeerNodeSpec
from holdfast.netproxy.features.federation.setup import peer_routes
from holdfast.netproxy.routes.desired import KernelRoute, RoutedNode
from holdfast.netproxy.routes.paths import FEDERATION_DEVICE, HostUplink, plan_paths
from holdfast.netproxy.routes.peers import FederationNetwork, federation_network
from holdfast.netproxy.routes.reachability import MISSES_MAX, PodReachability

UPLINK = HostUplink(1500, ("192.168.7.0/24",))
OWN = RoutedNode("n1", ("192.168.7.1",), ("10.241.1.0/24",), serving=True)
WEST = {
    "member": "west",
    "nodeName": "n1",
    "addresses": ["192.168.8.1"],
    "podCIDRs": ["10.242.1.0/24"],
    "clusterCIDRs": ["10.242.0.0/16"],
    "routing": "Auto",
    "ready": True,
}


def network(*changes: dict[str, Any]) -> FederationNetwork:
    peers = [peer_routes(PeerNode(spec=PeerNodeSpec(**WEST | change))) for change in changes]
    return federation_network(peers, ("10.241.0.0/16", "10.101.0.0/16"), OWN.addresses)


def routes(federation: FederationNetwork, uplink: HostUplink | None = UPLINK) -> set[KernelRoute]:
    return set(plan_paths(OWN, OWN.addresses[0], federation.nodes, uplink, ()).routes)


def test_nodes_of_the_same_name_agree_on_different_macs() -> None:
    (west,) = network({}).nodes
    there = west._replace(name="n1", member="")
    east = OWN._replace(name="east/n1", member="east")
    ours = plan_paths(OWN, "192.168.7.1", [west], UPLINK, ())
    theirs = plan_paths(there, "192.168.8.1", [east], HostUplink(1500, ("192.168.8.0/24",)), ())
    assert ours.device is None
    assert ours.routes == {KernelRoute("10.242.1.0/24", "10.242.1.0", device=FEDERATION_DEVICE)}
    assert ours.peers["west/n1"].tunnel.mac == theirs.federation_device.mac
    assert theirs.peers["east/n1"].tunnel.mac == ours.federation_device.mac
    assert ours.federation_device.mac != theirs.federation_device.mac


def test_a_node_on_the_same_network_gets_a_direct_route() -> None:
    near = {"addresses": ["192.168.7.2"]}
    assert routes(network(near)) == {KernelRoute("10.242.1.0/24", "192.168.7.2")}
    assert {route.device for route in routes(network(near | {"routing": "Tunnel"}))} == {
        FEDERATION_DEVICE
    }


@pytest.mark.parametrize(
    "change",
    [
        {"routing": "External"},
        {"routing": "None"},
        {"podCIDRs": ["10.241.2.0/24"]},
        {"addresses": ["127.0.0.1"]},
    ],
)
def test_a_node_without_a_route_still_exempts_its_cluster_from_masquerading(change) -> None:
    federation = network(change)
    assert (routes(federation), federation.ranges) == (set(), ("10.242.0.0/16",))


def test_a_host_without_a_network_routes_nothing() -> None:
    assert not routes(network({}), uplink=None)


def test_conflicts_with_this_cluster_are_reported() -> None:
    overlapping = network({"clusterCIDRs": ["10.0.0.0/8"]})
    assert overlapping[:2] == ((), ())
    assert "10.0.0.0/8" in overlapping.problems[0]
    same_address = network({"addresses": ["192.168.7.1"]})
    assert not same_address.nodes
    assert "same address, 192.168.7.1" in same_address.problems[0]


def test_a_range_that_holds_a_node_of_this_cluster_is_not_routed() -> None:
    capturing = network({"podCIDRs": ["192.168.7.0/25"], "clusterCIDRs": ["192.168.7.0/24"]})
    assert capturing[:2] == ((), ())
    assert "192.168.7.0/24" in capturing.problems[0]


def test_nested_ranges_are_merged() -> None:
    assert network({}, {"clusterCIDRs": ["10.242.0.0/17"]}).ranges == ("10.242.0.0/16",)


def test_an_unreachable_cluster_is_no_problem_of_this_node() -> None:
    paths = plan_paths(OWN, OWN.addresses[0], network({}).nodes, UPLINK, ()).peers
    reachability = PodReachability("n1")
    reachability.set_peers(paths)
    for _ in range(MISSES_MAX):
        reachability.record("west/n1", paths["west/n1"], answered=False)
    assert reachability.problems() == []
    assert "west/n1" in reachability.problems(federated=True)[0]
