"""Choose how this node reaches each other node's pods: by a direct route or through the tunnel.

A peer whose address is on one of this host's links gets a direct route, and any other is reached
through vxlan. Both ends must choose alike, because a node without tunnels has no vxlan device, and
rp_filter drops packets that arrive by another path than their replies take. So a pair uses the
tunnel if either end needs it. Both ends see the label that forces it. If only one end sees the
other as off-link, it asks the other to use the tunnel too, with a path notice. So does an end that
finds that the direct route does not work (see `reachability`). WireGuard overrides both paths.

Everything about a peer's end of the tunnel is derived from its Node: the MAC address from its name,
and the next hop from its pod range.

The nodes of other federated clusters are peers like any other, but use a second vxlan device. Names
repeat between clusters, so its MAC addresses are derived from the pod ranges, which do not.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import lru_cache
from hashlib import sha256
from typing import NamedTuple

from holdfast.api.objects.node_network import WIREGUARD_PORT
from holdfast.netproxy.routes.desired import KernelRoute, RoutedNode, is_ipv6, router_address

DEVICE = "holdfast-vxlan"
VNI = 72
FEDERATION_DEVICE = "holdfast-peers"
FEDERATION_VNI = 73
TUNNEL_PORT = 8472
"""The UDP port of the tunnel, which is Linux's default for vxlan."""
PROBE_PORT = 8473
"""The UDP port of probes (at a node's router address) and path notices (at its InternalIP)."""
ECHO_PORT = 8474
"""The UDP port at which proxies answer each other. It is used only within the pod network."""
IPV6_MTU_MIN = 1280

_WIREGUARD_OVERHEAD_BYTES = 80
"""The headers over IPv6. A peer can move to that family at any time."""
_INTERNET_MTU = 1500
_OVERHEAD_IPV4_BYTES, _OVERHEAD_IPV6_BYTES = 50, 70
"""The outer IP, UDP and vxlan headers, and the inner Ethernet header."""
PEERS_CACHED_MAX = 16384


class PodPath(StrEnum):
    """How a peer's pods are reached, and why."""

    DIRECT = "direct"
    OFF_LINK = "off-link"  # Through the tunnel, because the peer is behind a router.
    FORCED = "forced"  # Through the tunnel, because one end has `topology.TUNNEL_LABEL`.
    REQUESTED = "requested"  # Through the tunnel, because the direct route fails for one end.
    WIREGUARD = "wireguard"


class HostUplink(NamedTuple):
    """This host's connection to the nodes' network."""

    mtu: int
    on_link: tuple[str, ...]
    """The ranges that this host reaches without a gateway."""


class TunnelDevice(NamedTuple):
    """This node's end of the tunnel."""

    local: str
    """The source address of the outer packets."""
    mac: str
    mtu: int


class TunnelPeer(NamedTuple):
    """Another node's end of the tunnel."""

    address: str
    """The destination of the outer packets."""
    mac: str
    next_hops: tuple[str, ...]
    """Its router addresses (see `router_address`), which resolve to `mac`."""
    device: str = DEVICE
    """The name of the device that leads to it."""


class PeerPath(NamedTuple):
    """The path to one peer's pods."""

    kind: PodPath
    address: str
    """The peer's InternalIP in the same IP family as this node's address, or "" if it has none."""
    routes: tuple[KernelRoute, ...]
    tunnel: TunnelPeer | None
    """None unless the path uses vxlan."""
    probes: tuple[tuple[str, str], ...]
    """The source and destination of a probe for each family. Empty if no answer can be expected."""
    federated: bool = False
    """Whether the peer belongs to another cluster."""


@dataclass(frozen=True, slots=True)
class PathPlan:
    """The desired paths from this node to all others. The default is that of a lone node."""

    peers: Mapping[str, PeerPath] = field(default_factory=dict)
    """The paths by node name, in the order of the names."""
    router_addresses: frozenset[str] = frozenset()
    """This node's own addresses in its pod ranges."""
    device: TunnelDevice | None = None
    """None if no peer in this cluster needs the tunnel."""
    tunnels: frozenset[TunnelPeer] = frozenset()
    routes: frozenset[KernelRoute] = frozenset()
    federation_device: TunnelDevice | None = None
    """None if no peer in another cluster needs the tunnel."""


def plan_paths(
    local_node: RoutedNode,
    node_ip: str,
    others: Iterable[RoutedNode],
    uplink: HostUplink | None,
    requested: Collection[str],
) -> PathPlan:
    """Return the paths from the node `local_node`, whose address is `node_ip`.

    `requested` has the names of the peers that asked for the tunnel. `uplink` is None if this host
    has no network, and then nothing is tunnelled. If two nodes claim a pod range, the first by name
    gets it.
    """
    peers = {}
    taken = set(local_node.pod_ranges)
    for node in sorted(others):
        path = _path(local_node, node_ip, node, uplink, node.name in requested)
        if path and taken.isdisjoint(node.pod_ranges):
            taken.update(node.pod_ranges)
            peers[node.name] = path
    tunnels = frozenset(path.tunnel for path in peers.values() if path.tunnel)
    overhead = _OVERHEAD_IPV6_BYTES if is_ipv6(node_ip) else _OVERHEAD_IPV4_BYTES
    mtu = _usable_mtu(uplink.mtu - overhead, local_node.pod_ranges) if uplink else 0
    devices = {
        name: TunnelDevice(node_ip, device_mac(local_node, name), mtu)
        for name in {tunnel.device for tunnel in tunnels}
    }
    return PathPlan(
        peers,
        frozenset(map(router_address, local_node.pod_ranges if peers else ())),
        devices.get(DEVICE),
        tunnels,
        frozenset(route for path in peers.values() for route in path.routes),
        devices.get(FEDERATION_DEVICE),
    )


def with_wireguard(
    plan: PathPlan,
    local_node: RoutedNode,
    encrypted: Collection[RoutedNode],
    device: str,
    enforced: Collection[str],
) -> PathPlan:
    """Return the plan with the paths to some peers replaced by the WireGuard device.

    Unless its name is in `enforced`, such a peer keeps its vxlan entry, because it may still be
    sending that way.
    """
    if not encrypted:
        return plan
    sources = {is_ipv6(cidr): router_address(cidr) for cidr in local_node.pod_ranges}
    peers = dict(plan.peers)
    for node in encrypted:
        routes = tuple(KernelRoute(c, "", sources[is_ipv6(c)], device) for c in node.pod_ranges)
        probes = tuple((route.source, router_address(route.destination)) for route in routes)
        peers[node.name] = PeerPath(
            PodPath.WIREGUARD, "", routes, None, probes if node.serving else (), bool(node.member)
        )
    tunnels = {it.tunnel for name, it in plan.peers.items() if it.tunnel and name not in enforced}
    devices = {tunnel.device for tunnel in tunnels}
    return PathPlan(
        dict(sorted(peers.items())),
        frozenset(sources.values()),
        plan.device if DEVICE in devices else None,
        frozenset(tunnels),
        frozenset(route for path in peers.values() for route in path.routes),
        plan.federation_device if FEDERATION_DEVICE in devices else None,
    )


def routes_with_mtus(plan: PathPlan, mtus: Mapping[str, int]) -> frozenset[KernelRoute]:
    """Return the plan's routes, given the measured MTUs by peer."""
    limited = {
        route: replace(route, mtu=_usable_mtu(mtus[name], [route.destination]))
        for name in mtus.keys() & plan.peers.keys()
        for route in plan.peers[name].routes
    }
    return plan.routes.difference(limited).union(limited.values())


def wireguard_mtu(uplink: HostUplink | None, pod_ranges: Iterable[str]) -> int:
    """Return the MTU of the WireGuard device. Any of its peers may be across the internet."""
    outer = min(uplink.mtu, _INTERNET_MTU) if uplink else _INTERNET_MTU
    return _usable_mtu(outer - _WIREGUARD_OVERHEAD_BYTES, pod_ranges)


def _usable_mtu(mtu: int, ranges: Iterable[str]) -> int:
    """Raise an MTU to what IPv6 needs. The tunnel's largest packets are then fragmented."""
    return max(mtu, IPV6_MTU_MIN) if any(map(is_ipv6, ranges)) else mtu


def port_of(path: PeerPath) -> int:
    """Return the UDP port that a path needs between the nodes, or 0 for a direct route."""
    if path.kind is PodPath.WIREGUARD:
        return WIREGUARD_PORT
    return TUNNEL_PORT if path.tunnel else 0


def device_to(peer: RoutedNode) -> str:
    """Return the name of the device that tunnels to a peer."""
    return FEDERATION_DEVICE if peer.member else DEVICE


def device_mac(node: RoutedNode, device: str) -> str:
    """Return the MAC address of one of a node's two tunnel devices."""
    return tunnel_mac(node.name if device == DEVICE else min(node.pod_ranges, default=""))


def tunnel_mac(node_name: str) -> str:
    """Return the MAC address of a node's tunnel device: 46 bits of hash, locally administered."""
    digest = sha256(node_name.encode()).digest()
    return bytes([digest[0] & 0xFC | 0x02, *digest[1:6]]).hex(":")


@lru_cache(maxsize=PEERS_CACHED_MAX)
def _path(
    local_node: RoutedNode,
    node_ip: str,
    peer: RoutedNode,
    uplink: HostUplink | None,
    requested: bool,
) -> PeerPath | None:
    """Return the path to a peer, or None if there can be none."""
    sources = {is_ipv6(cidr): router_address(cidr) for cidr in local_node.pod_ranges}
    ranges = [cidr for cidr in peer.pod_ranges if is_ipv6(cidr) in (sources or [is_ipv6(node_ip)])]
    # Two nodes with one address are the same host, which needs no route to itself.
    if not ranges or not peer.addresses or node_ip in peer.addresses:
        return None
    if peer.member and (uplink is None or not sources):
        return None
    gateways = [peer.address_like(cidr) for cidr in ranges]
    address, hops = peer.address_like(node_ip), tuple(map(router_address, ranges))
    kind = _kind(local_node.forces_tunnel or peer.forces_tunnel, gateways, uplink, requested)
    if kind is PodPath.DIRECT:
        tunnel = None
        routes = [KernelRoute(*pair) for pair in zip(ranges, gateways, strict=True) if pair[1]]
    elif address and sources:
        device = device_to(peer)
        tunnel = TunnelPeer(address, device_mac(peer, device), hops, device)
        routes = [KernelRoute(cidr, router_address(cidr), device=device) for cidr in ranges]
    else:
        return None
    expects_answer = sources and peer.serving
    probes = tuple((sources[is_ipv6(hop)], hop) for hop in hops) if expects_answer else ()
    return PeerPath(kind, address, tuple(routes), tunnel, probes, bool(peer.member))


def _kind(forced: bool, gateways: list[str], uplink: HostUplink | None, requested: bool) -> PodPath:
    if uplink is None:
        return PodPath.DIRECT
    if forced:
        return PodPath.FORCED
    if not all(gateway and _is_on_link(gateway, uplink) for gateway in gateways):
        return PodPath.OFF_LINK
    return PodPath.REQUESTED if requested else PodPath.DIRECT


def _is_on_link(gateway: str, uplink: HostUplink) -> bool:
    address = ipaddress.ip_address(gateway)
    return any(address in network for network in _parse_ranges(uplink.on_link))


@lru_cache(maxsize=1)
def _parse_ranges(ranges: tuple[str, ...]) -> list[ipaddress.IPv4Network | ipaddress.IPv6Network]:
    return [ipaddress.ip_network(cidr) for cidr in ranges]
