"""Derive the PeerNode that stands for a Node of another member.

The Node is untrusted input. Its pod ranges must lie within those of its member, which overlap no
other member's, and its addresses outside the pod and Service ranges of all members.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from hashlib import sha256
from ipaddress import ip_network
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.federation.peer_nodes import PeerRouting, parse_range
from holdfast.api.objects import node_network, readiness, topology
from holdfast.api.peernodes.v1.peernodes_pb2 import PeerNode
from holdfast.api.values import names, node_addresses
from holdfast.control.features.federation.members import FederationView
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import FAMILIES, IpRange, is_subrange, parse_unicast

ROUTING_LABEL = "holdfast.dev/pod-routing"
"""With the value "external" on either of two members, Holdfast adds no routes between them."""


class RemoteNode(NamedTuple):
    """The parts of another member's Node that routes depend on. Invalid values are left out."""

    name: str
    addresses: tuple[str, ...]
    """Its first InternalIP in each IP family."""
    pod_ranges: tuple[str, ...]
    forces_tunnel: bool
    ready: bool


class RemoteNetwork(NamedTuple):
    """The parts of another member's Node that WireGuard depends on. Invalid values are left out."""

    external_addresses: tuple[str, ...]
    stage: node_network.EncryptionStage
    nat_address: str
    report: node_network.NetworkReport


class MemberRouting(NamedTuple):
    """What all PeerNodes of one member depend on."""

    member: str
    pod_ranges: tuple[IpRange, ...]
    reserved: tuple[IpRange, ...]
    """The pod and Service ranges of all members."""
    is_external: bool


def remote_node(node: core.Node) -> RemoteNode:
    """Return what routing needs to know about a Node."""
    ranges = map(parse_range, node.spec.podCIDRs[: len(FAMILIES)] or [node.spec.podCIDR])
    # A Node has this condition, whatever its status, once a proxy has connected to its agent.
    has_proxy = any(entry.type == "NetworkUnavailable" for entry in node.status.conditions)
    return RemoteNode(
        node.metadata.name,
        _first_addresses(node, "InternalIP"),
        tuple(str(cidr) for cidr in ranges if cidr),
        forces_tunnel=node.metadata.labels.get(topology.TUNNEL_LABEL) == "always",
        ready=has_proxy and readiness.node_ready(node),
    )


def remote_network(node: core.Node) -> RemoteNetwork:
    """Return what encryption needs to know about a Node."""
    annotations = node.metadata.annotations
    report = node_network.report_of(annotations)
    return RemoteNetwork(
        _first_addresses(node, "ExternalIP"),
        node_network.stage_of(annotations),
        str(parse_unicast(annotations.get(node_network.NAT_ADDRESS, "")) or ""),
        # The report's free text concerns only the node's own leader.
        replace(report, rotation="", unreachable=(), pool_problem="", broken=()),
    )


def _first_addresses(node: core.Node, address_type: str) -> tuple[str, ...]:
    texts = node_addresses.of_type(node, address_type)
    addresses: dict[int, str] = {}
    for address in filter(None, map(parse_unicast, texts)):
        addresses.setdefault(address.version, str(address))
    return tuple(addresses.values())


def member_routings(view: FederationView) -> dict[str, MemberRouting]:
    """Return the routing of each other member, by name."""
    members = view.members.values()
    reserved = _parse(
        cidr for member in members for cidr in (*member.pod_ranges, *member.service_ranges)
    )
    external = {member.name for member in members if member.labels.get(ROUTING_LABEL) == "external"}
    return {
        peer.name: MemberRouting(
            peer.name,
            _parse(peer.pod_ranges),
            reserved,
            is_external=not external.isdisjoint((peer.name, view.name)),
        )
        for peer in view.peers
    }


def _parse(ranges: Iterable[str]) -> tuple[IpRange, ...]:
    return tuple(cidr for cidr in map(parse_range, ranges) if cidr)


def object_name(member: str, node: str) -> str:
    """Return the name of a PeerNode: MEMBER.NODE, with a hash for a node name that does not fit."""
    name = f"{member}.{node}"
    return f"{member}.{sha256(node.encode()).hexdigest()[:32]}" if names.subdomain(name) else name


def peer_node(
    routing: MemberRouting, node: RemoteNode, network: RemoteNetwork | None = None
) -> PeerNode | None:
    """Return the PeerNode for a node, or None if the node has no pod range yet."""
    if not node.pod_ranges:
        return None
    desired = PeerNode()
    desired.metadata.name = object_name(routing.member, node.name)
    spec = desired.spec
    spec.member, spec.nodeName = routing.member, node.name
    spec.addresses.extend(node.addresses)
    spec.podCIDRs.extend(node.pod_ranges)
    spec.clusterCIDRs.extend(map(str, routing.pod_ranges))
    if node.ready:
        spec.ready = True
    if routing.is_external:
        spec.routing = PeerRouting.EXTERNAL
    elif problem := _problem(routing, node):
        spec.routing, spec.message = PeerRouting.NONE, problem
    else:
        spec.routing = PeerRouting.TUNNEL if node.forces_tunnel else PeerRouting.AUTO
        if network:
            _add_network(desired, routing, network)
    return desired


def _add_network(desired: PeerNode, routing: MemberRouting, network: RemoteNetwork) -> None:
    def is_allowed(text: str) -> bool:
        address = parse_unicast(text)
        return address is not None and not any(address in cidr for cidr in routing.reserved)

    report = network.report
    if not is_allowed(ip_families.host_of(report.endpoint)):
        report = replace(report, endpoint="")
    annotations = {
        node_network.STAGE: network.stage.text if network.stage else "",
        node_network.NAT_ADDRESS: network.nat_address if is_allowed(network.nat_address) else "",
        node_network.REPORT: report.encode(),
    }
    desired.spec.externalAddresses.extend(filter(is_allowed, network.external_addresses))
    desired.spec.networkAnnotations.update({key: text for key, text in annotations.items() if text})


def _problem(routing: MemberRouting, node: RemoteNode) -> str:
    for cidr in map(ip_network, node.pod_ranges):
        if not any(is_subrange(cidr, outer) for outer in routing.pod_ranges):
            return f"its pod range {cidr} is outside the ranges that {routing.member} joined with"
    if not node.addresses:
        return "it has no InternalIP that other machines can reach"
    for address in node.addresses:
        for cidr in routing.reserved:
            if is_subrange(ip_network(address), cidr):
                return f"its address {address} is in {cidr}, a member's pod or Service range"
    return ""
