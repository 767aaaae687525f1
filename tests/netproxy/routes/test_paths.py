"""Test the choice between a direct route and the tunnel, and what is derived from a Node."""

from __future__ import annotations

import pytest

from holdfast.api.objects.topology import TUNNEL_LABEL
from holdfast.netproxy.routes.desired import KernelRoute, RoutedNode, routed_node
from holdfast.netproxy.routes.paths import (
    DEVICE,
    HostUplink,
    PathPlan,
    PodPath,
    TunnelPeer,
    plan_paths,
    tunnel_mac,
)
from tests.netproxy.builders import node

UPLINK = HostUplink(1500, ("192.168.7.0/24", "fd07::/64"))
OWN = RoutedNode("own", ("192.168.7.1",), ("10.244.1.0/24",), serving=True)
NEAR = RoutedNode("near", ("192.168.7.2",), ("10.244.2.0/24",), serving=True)
FAR = RoutedNode("far", ("192.168.8.3",), ("10.244.3.0/24",), serving=True)


def plan(*peers: RoutedNode, local_node: RoutedNode = OWN, requested: str = "") -> PathPlan:
    """Plan the paths from `local_node` to `peers`. `requested` is a peer that asks for vxlan."""
    return plan_paths(local_node, local_node.addresses[0], peers, UPLINK, {requested})


@pytest.mark.parametrize(
    ("own", "peer", "requested", "kind"),
    [
        (OWN, NEAR, "", PodPath.DIRECT),
        (OWN, FAR, "", PodPath.OFF_LINK),
        (OWN, FAR, "far", PodPath.OFF_LINK),
        (OWN, NEAR, "near", PodPath.REQUESTED),
        (OWN, NEAR._replace(forces_tunnel=True), "", PodPath.FORCED),
        (OWN._replace(forces_tunnel=True), NEAR, "", PodPath.FORCED),
    ],
)
def test_choice_of_path(own: RoutedNode, peer: RoutedNode, requested: str, kind: PodPath) -> None:
    planned = plan(peer, local_node=own, requested=requested)
    assert planned.peers[peer.name].kind is kind
    assert (planned.device is None) == (kind is PodPath.DIRECT)


def test_each_pair_has_its_own_path() -> None:
    planned = plan(NEAR, FAR)
    assert planned.routes == {
        KernelRoute("10.244.2.0/24", "192.168.7.2"),
        KernelRoute("10.244.3.0/24", "10.244.3.0", device=DEVICE),
    }
    assert planned.tunnels == {TunnelPeer("192.168.8.3", tunnel_mac("far"), ("10.244.3.0",))}
    assert planned.device == ("192.168.7.1", tunnel_mac("own"), 1450)
    assert planned.router_addresses == {"10.244.1.0"}


def test_the_mac_address_is_the_same_in_every_release() -> None:
    assert tunnel_mac("abc") == "ba:78:16:bf:8f:01"


def test_ipv6_has_a_larger_overhead() -> None:
    own = RoutedNode("own", ("fd07::1",), ("fd44:1::/64",))
    planned = plan(RoutedNode("far", ("fd08::3",), ("fd44:3::/64",)), local_node=own)
    assert planned.device == ("fd07::1", tunnel_mac("own"), 1430)
    assert planned.routes == {KernelRoute("fd44:3::/64", "fd44:3::", device=DEVICE)}


@pytest.mark.parametrize(
    "peer",
    [
        FAR._replace(addresses=()),
        FAR._replace(addresses=("fd08::3",)),
        FAR._replace(addresses=OWN.addresses),
        FAR._replace(pod_ranges=()),
        FAR._replace(pod_ranges=("fd44:3::/64",)),
        FAR._replace(pod_ranges=OWN.pod_ranges),
    ],
)
def test_an_unusable_peer_changes_nothing(peer: RoutedNode) -> None:
    assert plan(peer) == PathPlan()


def test_a_node_without_a_pod_range_has_only_direct_routes() -> None:
    planned = plan(NEAR, FAR, local_node=OWN._replace(pod_ranges=()))
    assert list(planned.peers) == ["near"]
    assert not planned.peers["near"].probes


def test_a_duplicate_pod_range_goes_to_the_first_node_by_name() -> None:
    assert list(plan(NEAR, FAR._replace(pod_ranges=NEAR.pod_ranges)).peers) == ["far"]


@pytest.mark.parametrize(
    ("peer", "probed"),
    [
        (NEAR, True),
        (NEAR._replace(serving=False), False),
        (FAR, True),
    ],
)
def test_only_peers_that_can_answer_are_probed(peer: RoutedNode, probed: bool) -> None:
    assert bool(plan(peer).peers[peer.name].probes) == probed


@pytest.mark.parametrize(
    ("conditions", "serving"),
    [
        ({"Ready": "True", "NetworkUnavailable": "False"}, True),
        ({"Ready": "True", "NetworkUnavailable": "True"}, True),
        ({"Ready": "Unknown", "NetworkUnavailable": "False"}, False),
        ({"Ready": "True"}, False),
    ],
)
def test_reading_a_node(conditions: dict[str, str], serving: bool) -> None:
    message = node("n", "10.244.1.0/24", "FD07:0::1")
    message.metadata.labels[TUNNEL_LABEL] = "always"
    message.status.addresses.add(type="InternalIP", address="224.0.0.1")
    for kind, status in conditions.items():
        message.status.conditions.add(type=kind, status=status)
    assert routed_node(message) == RoutedNode("n", ("fd07::1",), ("10.244.1.0/24",), True, serving)
