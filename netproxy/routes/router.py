"""Keep this host's routes and tunnels in sync with the cluster's nodes, and probe the paths.

In each sync the proxy calls `plan`, then applies its packet rules, and then calls `apply`, so the
rules that guard the tunnel's port exist before the device does. Only changed Nodes are parsed, and
only differences are written. The kernel is read at the start, after `forget`, and after a failure.

Problems with the paths to other federated clusters are kept apart, because they do not make this
node unfit for pods.
"""

from __future__ import annotations

import asyncio
import ipaddress
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from types import MappingProxyType

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.node_network import (
    UNREACHABLE_MAX,
    BrokenPath,
    EncryptionStage,
    NetworkReport,
)
from holdfast.api.objects.topology import TUNNEL_LABEL
from holdfast.netproxy.config import NetproxyConfig, PodRouting, of_family
from holdfast.netproxy.forwarding import is_within
from holdfast.netproxy.routes import inventory, kernel, pool_check, tunnel
from holdfast.netproxy.routes.desired import (
    KernelRoute,
    RoutedNode,
    build_routes,
    host_route,
    routed_node,
    with_routable_source,
)
from holdfast.netproxy.routes.paths import (
    HostUplink,
    PathPlan,
    PeerPath,
    PodPath,
    device_mac,
    device_to,
    plan_paths,
    port_of,
    routes_with_mtus,
    wireguard_mtu,
    with_wireguard,
)
from holdfast.netproxy.routes.peers import FederationNetwork, PeerRoutes, federation_network
from holdfast.netproxy.routes.prober import PathProber
from holdfast.netproxy.routes.reachability import PodReachability
from holdfast.netproxy.wireguard.links import RECEIVED_S
from holdfast.netproxy.wireguard.mesh import WireGuardMesh
from holdfast.netproxy.wireguard.peers import (
    UNENCRYPTED,
    MeshNode,
    MeshPlan,
    MeshRanges,
    plan_mesh,
)
from holdfast.system.network import ip_families

PROBE_INTERVAL_S = 5.0
"""The duration of a round of probes, which is also how long a peer has to answer."""

_ASSUMED_ON_LINK = {PodRouting.DIRECT: ("0.0.0.0/0", "::/0"), PodRouting.TUNNEL: ()}
_REASONS = {
    PodPath.DIRECT: "the nodes share a network",
    PodPath.OFF_LINK: "a router or a VPN lies between the nodes",
    PodPath.FORCED: f"a node has the label {TUNNEL_LABEL}=always",
    PodPath.REQUESTED: "the direct route did not carry pod traffic",
    PodPath.WIREGUARD: "encryption is on",
}


class PodRouter:
    """The routes of one host. Start `probe_forever` as a task; no two other calls may overlap."""

    def __init__(
        self,
        config: NetproxyConfig,
        on_restored: Callable[[str], None] = lambda _: None,
        has_lost_address: Callable[[str], bool] = lambda _: False,
    ) -> None:
        """`on_restored` is passed to `WireGuardMesh`. `has_lost_address` takes a node's name."""
        self.tunnel_peers: tuple[str, ...] = ()
        """The sorted addresses of the nodes that the last `plan` reaches through the tunnel."""
        self.federation = FederationNetwork()
        """The other clusters in the last `plan`."""
        self._config = config
        self._has_lost_address = has_lost_address
        may_tunnel = config.pod_routing is not PodRouting.DIRECT
        self._reachability = PodReachability(config.name, may_tunnel=may_tunnel)
        self.prober = PathProber(self._reachability, self._device_mtu)
        self.mesh = WireGuardMesh(config, self.prober.remeasure, on_restored)
        self.mesh_plan = MeshPlan()
        self._nodes: dict[str, tuple[core.Node, RoutedNode]] = {}
        self._node_ip = self._secondary_ip = ""
        self._uplink: HostUplink | None = None
        self._uplink_is_current = False
        self._routed_ranges: tuple[str, ...] = ()
        self._plan = PathPlan()
        self._planned_from: tuple[object, ...] | None = None
        # What the last `plan` and `apply` took from the probes.
        self._tunnelled: frozenset[str] = frozenset()
        self._mtus: dict[str, int] = {}
        # What the last `apply` wrote, and its problems. None forces a reread of the kernel.
        self._applied: tuple[PathPlan, frozenset[KernelRoute]] | None = None
        self._problems: list[str] = []
        self._federation_problems: list[str] = []

    def federation_problems(self) -> list[str]:
        """Return why pods of other clusters cannot be reached from this host."""
        unreachable = self._reachability.problems(federated=True, cause_of=self._cause_of)
        return [*self.federation.problems, *self._federation_problems, *unreachable]

    def forget(self) -> None:
        """Make the next sync reread the kernel, to repair whatever other programs have changed."""
        self._uplink_is_current = False
        self.forget_applied()

    def forget_applied(self) -> None:
        """Like `forget`, but keep the paths: an uplink that is being set up would mislead them."""
        self._applied = None
        self.mesh.forget()

    def owned(self) -> set[str]:
        """Return the names of what the last `apply` wrote, or tried to write."""
        if self._applied is None:
            return set()
        dns = inventory.of_addresses("lo", filter(None, [self._config.dns_address]))
        return dns.union(inventory.of_plan(*self._applied), self.mesh.owned())

    async def plan(
        self,
        nodes: Iterable[core.Node],
        node_ip: str = "",
        secondary_ip: str = "",
        *,
        peers: Collection[PeerRoutes] = (),
        encryption: Mapping[str, MeshNode] = MappingProxyType({}),
    ) -> None:
        """Choose the paths to all nodes. Raises OSError.

        `node_ip` is "" until it is known, and decides the family of the tunnel's outer packets.
        `secondary_ip` is this host's address in the other family of a dual-stack cluster. `peers`
        are the nodes of other clusters, which only a node routes to. `encryption` covers both kinds
        of node, by the names that they have as a `RoutedNode`.
        """
        self._secondary_ip = secondary_ip
        name, reachability = self._config.name, self._reachability
        routed = self._parse(nodes)
        self.federation = FederationNetwork()
        if name and peers:
            own_addresses = {address for node in routed for address in node.addresses}
            own_stage = encryption.get(name, UNENCRYPTED).stage
            keyed = {peer for peer, entry in encryption.items() if own_stage or entry.stage}
            self.federation = federation_network(peers, self._config.ranges, own_addresses, keyed)
            routed += self.federation.nodes
        members = {cidr for peer in peers if peer.node for cidr in peer.cluster_ranges}
        federated = (cidr for cidr in self.federation.ranges if cidr in members)
        self._routed_ranges = *self._config.cluster_cidr.split(","), *federated
        if node_ip != self._node_ip:
            self._node_ip, self._uplink, self._uplink_is_current = node_ip, None, False
        if name and len(routed) > 1:
            await self._read_uplink()
            if self._planned_from is None and self._config.pod_routing is not PodRouting.DIRECT:
                # Peers that an earlier process moved to the tunnel keep it.
                macs = await tunnel.read_peer_macs()
                reachability.measured = frozenset(
                    node.name for node in routed if device_mac(node, device_to(node)) in macs
                )
        inputs = routed, node_ip, self._uplink, encryption
        tunnelled = reachability.requested | reachability.measured
        if (inputs, tunnelled) == (self._planned_from, self._tunnelled):
            return
        if name and name not in self._nodes and self.mesh_plan.is_on:
            # A removed node has no peers, and must not fall back to plain paths.
            self._plan, self.mesh_plan = PathPlan(), replace(self.mesh_plan, peers={})
        elif name and node_ip:
            own = self._nodes[name][1] if name in self._nodes else RoutedNode(name, (), ())
            self._plan_node(own, [node for node in routed if node.name != name], encryption)
        else:
            messages = [message for message, _ in self._nodes.values()]
            routes = build_routes(messages, name, node_ip, self._config.service_ranges[0])
            self._plan = PathPlan(routes=frozenset(route for route in routes if route.gateway))
        reachability.set_peers(self._plan.peers)
        if self._planned_from is None and self._plan.peers:
            self.prober.adopt_mtus(self._plan, await kernel.read_mtus())
        self._planned_from, self._tunnelled = inputs, reachability.requested | reachability.measured
        self.tunnel_peers = tuple(sorted({peer.address for peer in self._plan.tunnels}))

    def _plan_node(
        self,
        own: RoutedNode,
        others: list[RoutedNode],
        encryption: Mapping[str, MeshNode],
    ) -> None:
        uplink, reachability = self._uplink, self._reachability
        reserved = *self._config.ranges, *self.federation.ranges
        ranges = MeshRanges(uplink.on_link if uplink else (), reserved, self._routed_ranges)
        self.mesh_plan = plan_mesh(own, others, encryption, ranges)
        if uplink and self._config.pod_routing in _ASSUMED_ON_LINK:
            uplink = uplink._replace(on_link=_ASSUMED_ON_LINK[self._config.pod_routing])
        tunnelled = reachability.requested | reachability.measured
        plain = plan_paths(own, self._node_ip, others, uplink, tunnelled)
        encrypted = [
            peer.node for peer in self.mesh_plan.at_least(EncryptionStage.SENDING).values()
        ]
        enforced = self.mesh_plan.at_least(EncryptionStage.ENFORCED)
        self._plan = with_wireguard(plain, own, encrypted, self.mesh.device, enforced)

    def _parse(self, nodes: Iterable[core.Node]) -> list[RoutedNode]:
        """Return a `RoutedNode` for each Node, parsing only the messages that are new."""
        known, self._nodes = self._nodes, {}
        for node in nodes:
            name = node.metadata.name
            entry = known.get(name)
            self._nodes[name] = entry if entry and entry[0] is node else (node, routed_node(node))
        return [routed for _, routed in self._nodes.values()]

    async def _read_uplink(self) -> None:
        node_ip = self._node_ip
        if self._uplink_is_current or not node_ip or ipaddress.ip_address(node_ip).is_loopback:
            return
        # While the link is down, every peer seems off-link, so the last known uplink stays.
        self._uplink = await tunnel.read_uplink(node_ip) or self._uplink
        self._uplink_is_current = True

    async def apply(self, service_ips: Iterable[str]) -> list[str]:
        """Write the last plan to the kernel, and return what could not be set up. Raises OSError.

        `service_ips` are the cluster IPs outside the Service range, which need a route each.
        """
        plan, mesh = self._plan, self.mesh
        self.prober.set_plan(plan, self._node_ip)
        self._mtus = dict(self.prober.mtus)
        if self.mesh_plan.is_on:
            mtu = wireguard_mtu(self._uplink, self.mesh_plan.pod_ranges)
            await mesh.apply(self.mesh_plan, mtu, min([mtu, *self._mtus.values()]))
        routes = routes_with_mtus(plan, self._mtus) | self._service_routes(service_ips)
        applied, mesh.has_lost_routes = None if mesh.has_lost_routes else self._applied, False
        if applied and applied[0] is plan and applied[1] == routes:
            return self._problems
        self._applied = None
        has_failed = self._problems or self._federation_problems
        if has_failed or (applied and not _has_same_devices(applied[0], plan)):
            applied = None
        if self._config.dns_address:
            await kernel.add_address(self._config.dns_address)  # A route may use it as its source.
        before = applied[0] if applied else None
        problems = await tunnel.apply(plan, before)
        self._federation_problems = await tunnel.apply_federation(plan, before)
        if applied:
            failures = await kernel.update(applied[1], routes)
        else:
            failures = await kernel.apply(routes)
        federated = _federated_ranges(plan) if failures else set()
        for failure in failures:
            is_federated = kernel.destination_in(failure) in federated
            (self._federation_problems if is_federated else problems).append(failure)
        if not self.mesh_plan.is_on and self._config.name in self._nodes:
            await mesh.turn_off()
        self._applied, self._problems = (plan, routes), problems
        return problems

    def _service_routes(self, service_ips: Iterable[str]) -> frozenset[KernelRoute]:
        ranges = [*self._config.service_ranges, *map(host_route, service_ips)]
        routes: frozenset[KernelRoute] = frozenset()
        for source in filter(None, (self._node_ip, self._secondary_ip)):
            family = ip_families.family_of(source)
            family_ranges = [cidr for cidr in ranges if ip_families.family_of(cidr) == family]
            routes |= with_routable_source(
                frozenset(KernelRoute(cidr, source=source) for cidr in family_ranges),
                source,
                of_family(family, [self._config.dns_address]),
            )
        return routes

    async def probe_forever(
        self,
        request_sync: Callable[[], None],
        report: Callable[[list[str]], None],
        interval_s: float = PROBE_INTERVAL_S,
    ) -> None:
        """Probe the peers until cancelled, and `report` the unreachable ones after each round.

        `request_sync` is called when the results call for other routes.
        """
        reachability, mesh = self._reachability, self.mesh

        def after_round() -> None:
            results = reachability.requested | reachability.measured, self.prober.mtus
            if results != (self._tunnelled, self._mtus) or mesh.has_lost_routes:
                request_sync()
            report(
                [mesh.problem] if mesh.problem else reachability.problems(cause_of=self._cause_of)
            )

        async with asyncio.TaskGroup() as group:
            group.create_task(self.prober.run(after_round, interval_s))
            group.create_task(mesh.run(after_round))

    async def check_pool(
        self, held: Collection[str], interval_s: float = PROBE_INTERVAL_S
    ) -> str | None:
        """Test this node's load balancer addresses, as `pool_check.find_problem` does."""
        node_ip = of_family(ip_families.IPV4, (self._node_ip, self._secondary_ip))
        on_link = self._uplink.on_link if self._uplink else ()

        def is_near(address: str) -> bool:
            return any(is_within(address, cidr) for cidr in on_link)

        if not held or not node_ip:
            return ""
        # Nodes on a subnet cannot test an address outside it, because they ask their router.
        addresses = [
            address for address in sorted(held) if is_near(address) or not is_near(node_ip)
        ]
        peers = {node.address_like(node_ip) for _, node in self._nodes.values() if node.serving}
        nearest = sorted(peers - {"", node_ip}, key=lambda peer: (not is_near(peer), peer))
        if not addresses or not nearest:
            return ""
        return await pool_check.find_problem(addresses, node_ip, nearest, 2 * interval_s)

    # --- what the probes have found ---------------------------------------------------------------

    @property
    def paths(self) -> Mapping[str, PeerPath]:
        """The paths of the last `plan`, by peer."""
        return self._plan.peers

    def network_report(self) -> NetworkReport:
        """Return this node's keys, and the peers that it cannot reach."""
        broken = tuple(
            BrokenPath(name, None, False)
            if self.setup_problem(name)
            else BrokenPath(name, port_of(self.paths[name]), not self.receives_from(name))
            for name in self._reachability.unreachable()[:UNREACHABLE_MAX]
        )
        return replace(self.mesh.report(), broken=broken)

    def is_suspect(self, name: str) -> bool:
        """Return whether a peer has missed its last probe."""
        return self._reachability.is_suspect(name)

    def reaches_host(self, name: str) -> bool:
        """Return whether a peer's path works, and leads straight to its InternalIP."""
        if name not in self.paths or self.is_suspect(name):
            return False
        if self.paths[name].kind is not PodPath.WIREGUARD:
            return True
        link, peer = self.mesh.links.links.get(name), self.mesh_plan.peers.get(name)
        if link is None or peer is None:
            return False
        return link.is_up and ip_families.host_of(link.endpoint) in peer.node.addresses

    def receives_from(self, name: str, since: float | None = None) -> bool:
        """Return whether packets still arrive from a peer that does not answer.

        `since` is a time on the monotonic clock after which the path is known to have been broken.
        """
        now, link = time.monotonic(), self.mesh.links.links.get(name)
        since = now - 3 * PROBE_INTERVAL_S if since is None else since
        if link is None or self.paths[name].kind is not PodPath.WIREGUARD:
            return self.prober.received_at(name) > since
        return link.received_at > (since if link.is_up else now - RECEIVED_S)

    def setup_problem(self, name: str) -> str:
        """Return why the path to a peer cannot work whatever the network does, or ""."""
        for end in filter(self._has_lost_address, (self._config.name, name)):
            return f"the machine {end} no longer has the address of its Node"
        peer = self.mesh_plan.peers.get(name)
        if peer is None or self.paths[name].kind is not PodPath.WIREGUARD:
            return ""
        no_key = "netproxy has published no WireGuard key there; see its log"
        return self.mesh.problem or ("" if peer.keys else no_key)

    def reason_for(self, name: str) -> str:
        """Return why a peer has its path, or why that cannot work."""
        kind, routing = self.paths[name].kind, self._config.pod_routing
        if routing is not PodRouting.AUTO and kind in (PodPath.DIRECT, PodPath.OFF_LINK):
            return f"--pod-routing is {routing}"
        return self.setup_problem(name) or _REASONS[kind]

    def _cause_of(self, name: str) -> str:
        return self.setup_problem(name) or self._reachability.blocked(
            name, is_receiving=self.receives_from(name)
        )

    def _device_mtu(self, path: PeerPath) -> int:
        if path.kind is PodPath.WIREGUARD:
            return wireguard_mtu(self._uplink, self.mesh_plan.pod_ranges)
        device = (
            (self._plan.device or self._plan.federation_device) if path.tunnel else self._uplink
        )
        return device.mtu if device else 0


def _federated_ranges(plan: PathPlan) -> set[str]:
    paths = [path for path in plan.peers.values() if path.federated]
    return {route.destination for path in paths for route in path.routes}


def _has_same_devices(before: PathPlan, after: PathPlan) -> bool:
    """Return whether the devices stay as they are. Otherwise the kernel may drop their routes."""
    return (
        before.device == after.device
        and before.federation_device == after.federation_device
        and before.router_addresses == after.router_addresses
    )
