"""Delete stale conntrack entries after Service endpoints change.

UDP has no connection teardown. A client that keeps sending stays pinned to a removed endpoint, or
bypasses a Service that has only now gained endpoints. Such entries are deleted after the rules
change. As in kube-proxy, a flow stays for as long as its endpoint serves, whatever the traffic
policies and topology hints say, and also when the proxy restarts.

TCP connections end by themselves while the endpoint's host is alive, and a terminating pod must be
able to finish its requests. A dead host sends no reset, so a client that reuses a source port or
retries a handshake would be sent there for minutes. TCP entries are therefore deleted only for
nodes that are considered down. kube-proxy lets them time out.

`FlowCleaner`, `delete_flows` and `forget_networks` run conntrack(8). The other functions are pure.
A *frontend* is an address and port that clients send to, and a *target* is an endpoint.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network

import structlog

from holdfast.netproxy import subprocesses
from holdfast.netproxy.filters import PortChanges
from holdfast.netproxy.forwarding import PortProtocol, ServiceEndpoint, ServicePort, is_within
from holdfast.system.network.ip_families import IpRange, family_of
from holdfast.system.process import concurrency

FORGET_MAX = 256
"""The most flows or endpoints that are deleted one by one.

Beyond that, one command deletes all UDP entries for the Service range, and further TCP entries time
out.
"""

RUN_TIMEOUT_S = 5.0

_TARGET = re.compile(r" src=\S+ dst=\S+ .* src=(\S+) dst=")
"""Matches the reply source, which is the endpoint after DNAT, in a line of `conntrack -L`."""

_FLOW = re.compile(r" dst=(\S+) sport=\d+ dport=(\d+) .*?src=(\S+) dst=\S+ sport=(\d+) ")
"""Matches the original destination and the reply source, with their ports, in such a line."""

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class UdpFlow:
    """A selector for the UDP entries to delete."""

    address: str
    """The Service's address, or "" for a NodePort."""
    port: int
    """The Service's port, or 0 for any port of a stable address."""
    target: str = ""
    """The endpoint's address, or "" for any."""
    target_port: int = 0
    """The endpoint's port, or 0 for any."""
    keep: frozenset[ServiceEndpoint] = frozenset()
    """The endpoints whose entries must stay.

    conntrack(8) cannot express that, so `flows_in` must resolve such a selector first.
    """

    @property
    def command(self) -> tuple[str, ...]:
        """The conntrack(8) command that deletes the entries."""
        assert not self.keep, "the selector must be resolved first"
        words = ["conntrack", "-D", "-p", "udp"]
        words += ["--orig-port-dst", str(self.port)] if self.port else []
        words += ["--orig-dst", self.address] if self.address else []
        words += ["--reply-src", self.target] if self.target else []
        words += ["--reply-port-src", str(self.target_port)] if self.target_port else []
        return tuple(words)


class FlowCleaner:
    """Deletes the entries that changes make stale, in the IP family of its Service range."""

    def __init__(self, service_cidr: str) -> None:
        self._service_cidr = service_cidr
        self._dead_networks: frozenset[str] = frozenset()
        # The UDP ports behind each external address and port, which several Services can share.
        self._claimants: dict[tuple[str, int], set[ServicePort]] = {}

    async def clean(self, changes: PortChanges, dead_networks: frozenset[str]) -> None:
        """Delete the entries of removed endpoints. Call it after the rules have changed.

        `dead_networks` are the pod ranges and addresses of the nodes that are considered down.
        """
        family = family_of(self._service_cidr)
        changes = changes.in_family(family)
        dead_before, self._dead_networks = self._dead_networks, dead_networks
        dead = [cidr for cidr in dead_networks if family_of(cidr) == family]
        await delete_flows(self.stale_flows(changes), self._service_cidr)
        await forget_networks(networks_to_flush(changes.removed, changes.added, dead_before, dead))

    def stale_flows(self, changes: PortChanges) -> list[UdpFlow]:
        """Record a change and return its stale UDP flows, sparing those of unchanged Services."""
        unchanged: set[ServicePort] = set()
        for port, frontend in _external_frontends(changes.removed):
            self._claimants.get(frontend, set()).discard(port)
        for _, frontend in _external_frontends((*changes.removed, *changes.added)):
            unchanged.update(self._claimants.get(frontend, ()))
            if not self._claimants.get(frontend):
                self._claimants.pop(frontend, None)
        for port, frontend in _external_frontends(changes.added):
            self._claimants.setdefault(frontend, set()).add(port)
        return stale_udp_flows((*changes.removed, *unchanged), (*changes.added, *unchanged))


def _external_frontends(ports: Iterable[ServicePort]) -> list[tuple[ServicePort, tuple[str, int]]]:
    return [
        (port, (address, port.port))
        for port in ports
        if port.protocol is PortProtocol.UDP
        for address in (*port.load_balancer_ips, *port.external_ips)
    ]


def stale_udp_flows(before: Iterable[ServicePort], after: Iterable[ServicePort]) -> list[UdpFlow]:
    """Return the UDP flows to delete after the rules changed from `before` to `after`.

    These are the flows to endpoints that no longer serve, those to an address or node port that the
    Service has lost, and the untranslated flows to one that is new or gained its first endpoint.
    """
    previous, current = _serving(before), _serving(after)
    flows: list[UdpFlow] = []
    for frontend, endpoints in previous.items():
        kept = {endpoint.address for endpoint in current.get(frontend, ())}
        removed = {endpoint.address for endpoint in endpoints} - kept
        flows += [UdpFlow(*frontend, address) for address in sorted(removed)]
    for frontend, endpoints in current.items():
        old = previous.get(frontend, frozenset())
        addresses = {endpoint.address for endpoint in endpoints}
        port_changed = any(endpoint.address in addresses for endpoint in old - endpoints)
        if endpoints and (not old or port_changed):
            flows.append(UdpFlow(*frontend, keep=endpoints))
    return flows


def _serving(ports: Iterable[ServicePort]) -> dict[tuple[str, int], frozenset[ServiceEndpoint]]:
    """Return the serving endpoints behind each UDP address and port. A NodePort's address is ""."""
    serving: dict[tuple[str, int], frozenset[ServiceEndpoint]] = {}
    for port in ports:
        if port.protocol not in (PortProtocol.UDP, None):
            continue
        endpoints = frozenset((*port.targets, *port.terminating, *port.distant))
        addresses = (port.address, *port.load_balancer_ips, *port.external_ips)
        frontends = [(address, port.port) for address in addresses]
        frontends += [("", port.node_port)] if port.node_port else []
        for frontend in frontends:
            # Several Services can claim one external IP and port.
            serving[frontend] = endpoints.union(serving.get(frontend, ()))
    return serving


def flows_in(listing: str, selectors: Iterable[UdpFlow]) -> list[UdpFlow]:
    """Return the flows in the output of `conntrack -L` that the selectors match and do not keep."""
    keep = {(selector.address, selector.port): selector.keep for selector in selectors}
    flows: dict[UdpFlow, None] = {}
    for address, port, target, target_port in _FLOW.findall(listing):
        endpoint = ServiceEndpoint(target, int(target_port))
        for frontend in ((address, int(port)), (address, 0), ("", int(port))):
            if frontend in keep:
                if keep[frontend].isdisjoint((endpoint, ServiceEndpoint(target, 0))):
                    flows[UdpFlow(address, int(port), *endpoint)] = None
                break
    return list(flows)


def networks_to_flush(
    before: Iterable[ServicePort],
    after: Iterable[ServicePort],
    dead_before: Collection[str],
    dead: Collection[str],
) -> list[IpRange]:
    """Return the networks whose TCP entries must be deleted.

    `dead` holds the networks of the nodes that are down, and `dead_before` its value at the
    previous sync. A node's networks are usually returned in two syncs: when the node is found to be
    down, and when its endpoints leave the rules, to catch connections opened in between.
    """
    if not dead:
        return []
    removed_addresses = _addresses(before) - _addresses(after)
    return [
        network
        for network in map(ip_network, sorted(dead))
        if str(network) not in dead_before
        or any(address in network for address in removed_addresses)
    ]


def _addresses(ports: Iterable[ServicePort]) -> set[IPv4Address | IPv6Address]:
    texts = {
        target.address
        for port in ports
        if port.protocol in (PortProtocol.TCP, None)
        for target in port.targets
    }
    return set(map(ip_address, texts))


def targets_in(listing: str, networks: Collection[IpRange]) -> list[str]:
    """Return the endpoints in these networks that appear in the output of `conntrack -L`."""
    targets = sorted(set(_TARGET.findall(listing)))
    return [
        target for target in targets if any(ip_address(target) in network for network in networks)
    ]


async def delete_flows(flows: list[UdpFlow], service_cidr: str) -> None:
    """Delete the UDP entries, if they exist. They must be of the Service range's IP family.

    If conntrack(8) is missing, this is logged and the entries time out: after 30 s idle, or 120 s
    for flows with replies.
    """
    if unresolved := [flow for flow in flows if flow.keep]:
        (listing,) = await _run_all([_listing("udp", family_of(service_cidr))]) or [""]
        flows = [flow for flow in flows if not flow.keep]
        flows += await asyncio.to_thread(flows_in, listing, unresolved)
    commands = [flow.command for flow in flows]
    if len(flows) > FORGET_MAX:
        log.info("too many stale UDP flows, deleting all", flows=len(flows))
        commands = [("conntrack", "-D", "-p", "udp", "--orig-dst", service_cidr)]
        outside_range = [
            flow for flow in flows if not (flow.address and is_within(flow.address, service_cidr))
        ]
        commands += [flow.command for flow in outside_range][:FORGET_MAX]
    await _run_all(commands)


async def forget_networks(networks: Collection[IpRange]) -> None:
    """Delete the TCP entries that were translated to addresses in these networks."""
    if not networks:
        return
    families = sorted(set(map(family_of, networks)))
    listing = "".join(await _run_all([(*_listing("tcp", name), "--dst-nat") for name in families]))
    targets = await asyncio.to_thread(targets_in, listing, networks)
    if targets:
        log.info("deleting conntrack entries for dead nodes", targets=len(targets))
    delete = ("conntrack", "-D", "-p", "tcp", "--dst-nat", "--reply-src")
    await _run_all([(*delete, target) for target in targets[:FORGET_MAX]])


def _listing(protocol: str, family: str) -> tuple[str, ...]:
    return "conntrack", "-L", "-p", protocol, "-f", family.lower()


async def _run_all(commands: list[tuple[str, ...]]) -> list[str]:
    """Run the commands and return their outputs, or an empty list if one could not be run."""
    outputs = []
    for command in commands:
        try:
            async with concurrency.timeout(RUN_TIMEOUT_S):
                outputs.append(await _run(command))
        except (OSError, TimeoutError) as error:
            log.warning("stale flows stay until they time out", why=str(error) or "timeout")
            return []
    return outputs


async def _run(command: tuple[str, ...]) -> str:
    return (await subprocesses.run(command)).stdout
