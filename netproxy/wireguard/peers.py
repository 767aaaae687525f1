"""Derive this node's WireGuard peers from what the nodes publish.

Besides its pod ranges, each of a node's two keys (the current and the next) has a *link address*,
which is never relayed. A packet from that address therefore proves that the direct link works, and
which key the node uses. Link addresses follow from the pod range, and lie in the reserved class E.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from hashlib import sha256
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import node_network
from holdfast.api.objects.node_network import (
    WIREGUARD_PORT,
    EncryptionStage,
    NetworkReport,
)
from holdfast.api.values import node_addresses
from holdfast.netproxy.forwarding import is_within
from holdfast.netproxy.routes.desired import RoutedNode, is_ipv6
from holdfast.netproxy.routes.paths import PEERS_CACHED_MAX
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import is_public

LINK_RANGE = ipaddress.IPv4Network("240.0.0.0/4")
_BLOCKS_MAX = 1 << 20


@dataclass(frozen=True, slots=True)
class MeshNode:
    """The parts of a Node, or of a PeerNode, that only WireGuard depends on."""

    stage: EncryptionStage = EncryptionStage.OFF
    rotation: str = ""
    nat_address: str = ""
    external_addresses: tuple[str, ...] = ()
    report: NetworkReport = field(default_factory=NetworkReport)


UNENCRYPTED = MeshNode()


def encryption_from(annotations: Mapping[str, str], external: Iterable[str]) -> MeshNode:
    """Parse a node's annotations and ExternalIPs. Invalid values are left out."""
    if not any(key in annotations for key in node_network.ANNOTATIONS):
        return UNENCRYPTED
    report = replace(node_network.report_of(annotations), other_addresses=())
    encryption = MeshNode(
        node_network.stage_of(annotations),
        annotations.get(node_network.KEY_ROTATION, ""),
        ip_families.canonical_address(annotations.get(node_network.NAT_ADDRESS, "")),
        _usable(map(ip_families.canonical_address, external)),
        # A node's problems change often, and must not make every proxy plan again.
        replace(report, unreachable=(), broken=(), pool_problem="", failed=(), probe_obstacle=""),
    )
    return UNENCRYPTED if replace(encryption, external_addresses=()) == UNENCRYPTED else encryption


def encryption_of(node: core.Node) -> MeshNode:
    """Return what WireGuard needs to know about a Node."""
    external = node_addresses.of_type(node, "ExternalIP")
    return encryption_from(node.metadata.annotations, external)


@dataclass(frozen=True, slots=True)
class MeshPeer:
    """Another node, with which this one uses WireGuard or prepares to."""

    node: RoutedNode
    """Its pod ranges are only those of this node's IP families."""
    stage: EncryptionStage
    """The higher of the two nodes' stages."""
    link_id: int
    """Its first link address as a number, which is the same in all federated clusters."""
    keys: Mapping[str, str]
    """The link address of each of its public keys, the current key first."""
    endpoints: tuple[str, ...]
    """Where it may listen, the most likely first."""
    addresses: tuple[str, ...]
    """Its InternalIPs that no other node has."""
    private_addresses: tuple[str, ...]
    """Those of `addresses` that belong neither to the internet nor to this host's own networks."""
    shadowed_addresses: tuple[str, ...]
    """Those on another LAN that has the same range as this host's, as many homes do."""
    is_public: bool
    is_behind_nat: bool
    is_elsewhere: bool
    """Whether NAT lies between the two nodes, as far as the control plane can see."""


@dataclass(frozen=True, slots=True)
class MeshPlan:
    """This node and its peers. The default is that of a node without encryption."""

    pod_ranges: tuple[str, ...] = ()
    own: MeshNode = UNENCRYPTED
    peers: Mapping[str, MeshPeer] = field(default_factory=dict)
    cluster_ranges: tuple[str, ...] = ()
    """The pod ranges of this cluster, and of the federated ones that it routes."""
    addresses: tuple[str, ...] = ()
    """This node's InternalIPs that no other node has."""

    @property
    def is_on(self) -> bool:
        """Whether this node needs a device."""
        return bool(self.pod_ranges and (self.own.stage or self.peers))

    def at_least(self, stage: EncryptionStage) -> dict[str, MeshPeer]:
        """Return the peers at this stage or a higher one."""
        return {name: peer for name, peer in self.peers.items() if peer.stage >= stage}


class MeshRanges(NamedTuple):
    """The address ranges around one node."""

    on_link: tuple[str, ...]
    """The networks that the host is attached to."""
    reserved: tuple[str, ...]
    """The pod and Service ranges, in which no node has its address."""
    routed: tuple[str, ...]
    """The value of `MeshPlan.cluster_ranges`."""


def plan_mesh(
    local_node: RoutedNode,
    others: Iterable[RoutedNode],
    encryption: Mapping[str, MeshNode],
    ranges: MeshRanges,
) -> MeshPlan:
    """Return the peers of `local_node`. If two claim a pod range, the first by name gets it.

    `encryption` may leave out nodes that have no annotations.
    """
    own = encryption.get(local_node.name, UNENCRYPTED)
    if not local_node.pod_ranges or not any(entry.stage for entry in encryption.values()):
        return MeshPlan(own=own)
    nodes, taken, peers = sorted(others), set(local_node.pod_ranges), {}
    claims = Counter(address for node in (local_node, *nodes) for address in set(node.addresses))
    # Another cluster must not take an address away from a node of this one.
    own_claims = claims - Counter(a for node in nodes if node.member for a in set(node.addresses))
    settings = replace(own, report=NetworkReport())  # A report must not invalidate the cache.
    for node in nodes:
        theirs = encryption.get(node.name, UNENCRYPTED)
        if (own.stage or theirs.stage) and node.pod_ranges and taken.isdisjoint(node.pod_ranges):
            taken.update(node.pod_ranges)
            counts = claims if node.member else own_claims
            unique = tuple(address for address in node.addresses if counts[address] == 1)
            peers[node.name] = _peer(local_node, settings, node, theirs, unique, ranges)
    addresses = _usable(address for address in local_node.addresses if claims[address] == 1)
    return MeshPlan(local_node.pod_ranges, own, peers, ranges.routed, addresses)


def link_id(pod_ranges: Iterable[str]) -> int:
    """Return the first of a node's two link addresses, as a number."""
    block = ipaddress.ip_network(min(pod_ranges, key=is_ipv6))
    number = int(block.network_address)
    if block.version == 6 or block.network_address in LINK_RANGE:
        # Only the prefix is hashed, so the nodes of one cluster cannot collide.
        prefix, index = divmod(number // block.num_addresses, _BLOCKS_MAX)
        number = int.from_bytes(sha256(prefix.to_bytes(16)).digest()[:4]) + 4 * index
    return int(LINK_RANGE.network_address) | number & int(LINK_RANGE.hostmask) & ~3


def link_address(node_link_id: int, generation: int) -> str:
    """Return the link address of a node's key. Successive keys alternate between two."""
    return str(ipaddress.IPv4Address(node_link_id + generation % 2))


@lru_cache(maxsize=PEERS_CACHED_MAX)
def _peer(
    local_node: RoutedNode,
    own: MeshNode,
    node: RoutedNode,
    theirs: MeshNode,
    unique: tuple[str, ...],
    ranges: MeshRanges,
) -> MeshPeer:
    report, number, addresses = theirs.report, link_id(node.pod_ranges), _usable(unique)
    keys = (report.public_key, report.next_key) if report.public_key else ()
    is_elsewhere = own.nat_address != theirs.nat_address
    inside = _endpoints(_usable(a for a in node.addresses if a not in local_node.addresses))
    outside = [
        *_endpoints(theirs.external_addresses),
        *([report.endpoint] if _usable([ip_families.host_of(report.endpoint)]) else []),
        *_endpoints(_usable([theirs.nat_address])),
    ]
    families = set(map(is_ipv6, local_node.pod_ranges))
    private = [a for a in addresses if not is_public(a) and not _lies_in(a, ranges.reserved)]
    on_link = tuple(address for address in private if _lies_in(address, ranges.on_link))
    return MeshPeer(
        node._replace(pod_ranges=tuple(c for c in node.pod_ranges if is_ipv6(c) in families)),
        max(own.stage, theirs.stage),
        number,
        {key: link_address(number, report.generation + i) for i, key in enumerate(keys) if key},
        tuple(dict.fromkeys(outside + inside if is_elsewhere else inside + outside)),
        addresses,
        tuple(address for address in private if address not in on_link),
        on_link if is_elsewhere and not node.member else (),
        is_public=bool(theirs.external_addresses) or any(map(is_public, node.addresses[:1])),
        is_behind_nat=bool(theirs.nat_address),
        is_elsewhere=is_elsewhere,
    )


def _lies_in(address: str, ranges: Iterable[str]) -> bool:
    return any(is_within(address, cidr) for cidr in ranges)


def _endpoints(addresses: Iterable[str]) -> list[str]:
    return [ip_families.host_port(address, WIREGUARD_PORT) for address in addresses]


def _usable(addresses: Iterable[str]) -> tuple[str, ...]:
    """Return the first address of each family that another machine may have."""
    first: dict[int, str] = {}
    for address in filter(None, map(ip_families.parse_unicast, addresses)):
        first.setdefault(address.version, str(address))
    return tuple(first.values())
