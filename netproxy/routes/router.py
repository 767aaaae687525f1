"""Keep this host's routes and tunnel in sync with the cluster's nodes, and probe the paths.

In each sync the proxy calls `plan`, then applies its packet rules, and then calls `apply`, so the
rules that guard the tunnel's port exist before the device does. Only changed Nodes are parsed, and
only differences are written. The kernel is read at the start, after `forget`, and after a failure.

Problems with the paths to other federated clusters are kept apart, because they do not make this
node unfit for pods.
"""

from __future__ import annotations

import asyncio
import ipaddress
from collections.abc import Callable, Collection, Iterable
from contextlib import ExitStack

from holdfast.api import ip_families
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.netproxy.config import NetproxyConfig, of_family
from holdfast.netproxy.routes import kernel, probes, tunnel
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
    PodPath,
    device_mac,
    device_to,
    plan_paths,
)
from holdfast.netproxy.routes.peers import FederationNetwork, PeerRoutes, federation_network
from holdfast.netproxy.routes.reachability import PodReachability

PROBE_INTERVAL_S = 5.0
"""The duration of a round of probes, which is also how long a peer has to answer."""


class PodRouter:
    """The routes of one host. Start `probe_forever` as a task; no two other calls may overlap."""

    def __init__(self, config: NetproxyConfig) -> None:
        self.tunnel_peers: tuple[str, ...] = ()
        """The sorted addresses of the nodes that the last `plan` reaches through the tunnel."""
        self.federation = FederationNetwork()
        """The other clusters in the last `plan`."""
        self._config = config
        self._reachability = PodReachability(config.name)
        self._nodes: dict[str, tuple[core.Node, RoutedNode]] = {}
        self._node_ip = self._secondary_ip = ""
        self._uplink: HostUplink | None = None
        self._uplink_is_current = False
        self._plan = PathPlan()
        self._planned_from: tuple[object, ...] | None = None
        # What the last `apply` wrote, and its problems. None forces a reread of the kernel.
        self._applied: tuple[PathPlan, frozenset[KernelRoute]] | None = None
        self._problems: list[str] = []
        self._federation_problems: list[str] = []

    def federation_problems(self) -> list[str]:
        """Return why pods of other clusters cannot be reached from this host."""
        unreachable = self._reachability.problems(federated=True)
        return [*self.federation.problems, *self._federation_problems, *unreachable]

    def forget(self) -> None:
        """Make the next sync reread the kernel, to repair whatever other programs have changed."""
        self._applied = None
        self._uplink_is_current = False

    async def plan(
        self,
        nodes: Iterable[core.Node],
        node_ip: str = "",
        secondary_ip: str = "",
        *,
        peers: Collection[PeerRoutes] = (),
    ) -> None:
        """Choose the paths to all nodes. Raises OSError.

        `node_ip` is "" until it is known, and decides the family of the tunnel's outer packets.
        `secondary_ip` is this host's address in the other family of a dual-stack cluster. `peers`
        are the nodes of other clusters, which only a node routes to.
        """
        self._secondary_ip = secondary_ip
        name, reachability = self._config.name, self._reachability
        routed = self._parse(nodes)
        self.federation = FederationNetwork()
        if name and peers:
            own_addresses = {address for node in routed for address in node.addresses}
            self.federation = federation_network(peers, self._config.ranges, own_addresses)
            routed += self.federation.nodes
        if node_ip != self._node_ip:
            self._node_ip, self._uplink, self._uplink_is_current = node_ip, None, False
        if name and len(routed) > 1:
            await self._read_uplink()
            if self._planned_from is None:
                # Peers that asked an earlier process for the tunnel keep it.
                macs = await tunnel.read_peer_macs()
                reachability.requested = frozenset(
                    node.name for node in routed if device_mac(node, device_to(node)) in macs
                )
        if (routed, node_ip, self._uplink, reachability.requested) == self._planned_from:
            return
        if name and node_ip:
            own = self._nodes[name][1] if name in self._nodes else RoutedNode(name, (), ())
            others = [node for node in routed if node.name != name]
            self._plan = plan_paths(own, node_ip, others, self._uplink, reachability.requested)
        else:
            messages = [message for message, _ in self._nodes.values()]
            routes = build_routes(messages, name, node_ip, self._config.service_ranges[0])
            self._plan = PathPlan(routes=frozenset(route for route in routes if route.gateway))
        reachability.set_peers(self._plan.peers)
        self._planned_from = routed, node_ip, self._uplink, reachability.requested
        self.tunnel_peers = tuple(sorted({peer.address for peer in self._plan.tunnels}))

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
        plan, service_routes = self._plan, self._service_routes(service_ips)
        applied = self._applied
        if applied and applied[0] is plan and applied[1] == service_routes:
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
        routes = plan.routes | service_routes
        if applied:
            failures = await kernel.update(applied[0].routes | applied[1], routes)
        else:
            failures = await kernel.apply(routes)
        federated = _federated_ranges(plan) if failures else set()
        for failure in failures:
            is_federated = kernel.destination_in(failure) in federated
            (self._federation_problems if is_federated else problems).append(failure)
        self._applied, self._problems = (plan, service_routes), problems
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

        `request_sync` is called when a path notice changes which peers get the tunnel.
        """
        reachability, notices = self._reachability, probes.PathNotices()
        try:
            while True:
                notices.listen(self._node_ip if self._plan.peers else "")
                await self._probe_round(notices, interval_s)
                requested = reachability.requested
                for sender, off_link in notices.receive():
                    reachability.receive_notice(sender, off_link)
                if reachability.requested != requested:
                    request_sync()
                report(reachability.problems())
        finally:
            notices.listen("")

    async def _probe_round(self, notices: probes.PathNotices, interval_s: float) -> None:
        peers = self._reachability.next_round()
        with ExitStack() as stack:
            sockets_by_peer = {
                name: [stack.enter_context(probes.send_probe(*ends)) for ends in path.probes]
                for name, path in peers.items()
            }
            await asyncio.sleep(interval_s)
            for name, path in peers.items():
                answered = all(map(probes.was_answered, sockets_by_peer[name]))
                self._reachability.record(name, path, answered)
                if not answered:
                    notices.send(path.address, path.kind is PodPath.OFF_LINK)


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
