"""Find what on this machine conflicts with a cluster that is about to start.

Single-node clusters share names in the kernel (the bridge, the packet rules and the DNS
address), and a bridge left by a stopped cluster would capture the next cluster's traffic. A bridge
without running pods is therefore reported as stale, for the caller to remove. All other conflicts
are reported together. In each function, `host_state` is the observed state of this machine.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from pathlib import Path

from holdfast.api.objects import network_probes
from holdfast.cli.cluster import network
from holdfast.cli.cluster.plan import BRIDGE
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.system.network import ip_families

OUR_ROUTES = "72"
"""The protocol number of netproxy's routes.

These routes are no conflict for a cluster whose netproxy runs on the host, and corrects them.
"""
_LAN_BRIDGE = re.compile(r"hf-[0-9a-f]{4}")
"""Matches the bridge that connects the node namespaces of `holdfast up --nodes N`."""


@dataclass(frozen=True, slots=True)
class NodeProcess:
    """A running process that belongs to a node."""

    name: str
    directory: Path
    """The data directory of its `holdfast up` cluster, or of a node that joined another cluster."""
    in_this_namespace: bool  # Whether it runs in this network namespace.
    by_up: bool = True  # Whether `holdfast up` started it.


@dataclass(frozen=True, slots=True)
class HostInterface:
    """A network interface."""

    name: str
    addresses: tuple[IPv4Address | IPv6Address, ...] = ()


@dataclass(frozen=True, slots=True)
class HostRoute:
    """A route in the main routing table."""

    destination: ip_families.IpRange
    link: str
    protocol: str = ""
    """The origin of the route, as `ip` names it."""


@dataclass(frozen=True, slots=True)
class HostState:
    """The state of the machine that can conflict with a new cluster."""

    programs: tuple[NodeProcess, ...] = ()
    links: tuple[HostInterface, ...] = ()
    routes: tuple[HostRoute, ...] = ()
    ports: tuple[int, ...] = ()
    """The ports that the cluster needs and that are in use."""
    cluster_ids: tuple[str | None, ...] = ()
    """The cluster ID in each control node's directory: "" if it has no data, None if unreadable."""
    has_ipv6: bool = True
    """Whether IPv6 is enabled."""


@dataclass(frozen=True, slots=True)
class HostConflict:
    """A conflict and how to resolve it."""

    problem: str
    fix: str


def other_clusters(settings: LocalClusterSettings, host_state: HostState) -> list[NodeProcess]:
    """Return one process of each other cluster whose nodes use this network namespace."""
    bridges = {link.name for link in host_state.links}
    by_directory = {
        program.directory: program
        for program in host_state.programs
        if program.directory != settings.data_dir
        and (
            program.in_this_namespace
            or network.bridge_name(LocalClusterSettings(program.directory)) in bridges
        )
    }
    return [by_directory[directory] for directory in sorted(by_directory)]


def stale_bridges(settings: LocalClusterSettings, host_state: HostState) -> list[str]:
    """Return the bridges left by stopped clusters. Only valid if no other cluster is running.

    A cluster with --node-cidr runs beside others, and leaves their bridges alone.
    """
    if settings.node_cidr:
        return []
    alive = any(program.directory == settings.data_dir for program in host_state.programs)
    in_use = {
        network.bridge_name(settings),
        *([BRIDGE] if alive and not settings.has_namespaces else []),
    }
    names = [link.name for link in host_state.links]
    return [name for name in names if _is_ours(name) and name not in in_use]


def conflict_messages(settings: LocalClusterSettings, host_state: HostState) -> list[str]:
    """Return a message with a fix for each conflict."""
    return [
        f"{conflict.problem}: {conflict.fix}" for conflict in find_conflicts(settings, host_state)
    ]


def find_conflicts(settings: LocalClusterSettings, host_state: HostState) -> list[HostConflict]:
    """Return everything that conflicts with the cluster.

    `host_state` is the state of this machine. A hollow cluster only simulates its nodes, so it
    cannot conflict over the network's addresses and routes.
    """
    clashes = _split_cluster(settings, host_state.cluster_ids)
    if not (settings.hollow or settings.node_cidr):
        clashes += [
            _other_cluster_conflict(program) for program in other_clusters(settings, host_state)
        ]
    if host_state.ports:
        ports = ", ".join(map(str, host_state.ports))
        fix = "`ss -ltnp` shows the program; stop it, or choose another --port"
        clashes.append(HostConflict(f"port already in use on this machine ({ports})", fix))
    if settings.hollow:
        return clashes
    if settings.has_ipv6 and not host_state.has_ipv6:
        clashes.append(HostConflict(ip_families.IPV6_DISABLED, ip_families.HOW_TO_ENABLE_IPV6))
    for flag, text in (("--pod-cidr", settings.pods), ("--service-cidr", settings.service_cidr)):
        clashes += [
            HostConflict(f"{wanted} is in use by {interface}", f"choose another range with {flag}")
            for wanted in ip_families.parse_ranges(flag, text)
            if (interface := _interface_using(wanted, settings, host_state))
        ]
    if not settings.has_lan:
        return clashes
    for lan in network.node_networks(settings):
        if interface := _interface_using(ip_network(lan.cidr), settings, host_state):
            flag = "--node-cidr" if settings.node_cidr else "--nodes"
            message = f"{lan.cidr}, where {flag} puts the nodes, is in use by {interface}"
            fix = "choose another range" if settings.node_cidr else "free it first"
            clashes.append(HostConflict(message, fix))
    return clashes


def _split_cluster(
    settings: LocalClusterSettings, cluster_ids: tuple[str | None, ...]
) -> list[HostConflict]:
    """Report control nodes that would not form one cluster with the first one."""
    if not cluster_ids or cluster_ids[0] is None:
        return []
    first = settings.control_dir(1)
    strays = [
        str(settings.control_dir(number))
        for number, cluster_id in enumerate(cluster_ids, 1)
        if cluster_id and cluster_id != cluster_ids[0]
    ]
    if not strays:
        return []
    stray_names = ", ".join(strays)
    if cluster_ids[0]:
        message = (
            f"{first} holds a different cluster than {stray_names}, and both would accept writes"
        )
        fix = f"to continue with the first, move the others out of {settings.data_dir}"
    else:
        message = f"{first} has no data and would start a second cluster beside {stray_names}"
        fix = (
            f"rename {strays[0]} to {first}, move any other control node's directory out of "
            f"{settings.data_dir}, and run "
            f"`holdfast recover --force-new-cluster --data-dir {first}`"
        )
        if settings.on_etcd:
            fix = f"rename {strays[0]} to {first}"
    return [HostConflict(message, fix)]


def _other_cluster_conflict(program: NodeProcess) -> HostConflict:
    directory = program.directory
    if program.by_up:
        fix = f"stop it with `holdfast down --data-dir {directory}` first, or use --node-cidr"
        return HostConflict(f"the cluster in {directory} uses this machine's network", fix)
    fix = f"stop its `holdfast {program.name}` first"
    return HostConflict("this machine is a node of another cluster", fix)


def _interface_using(
    ip_range: ip_families.IpRange, settings: LocalClusterSettings, host: HostState
) -> str:
    """Return the interface that has an address or a route in a range, or "" if there is none."""
    own_links = {link.name for link in host.links if _is_ours(link.name)} | {network_probes.DEVICE}
    if settings.node_cidr:  # What other clusters have set up stays, so it counts.
        own_links = {network.bridge_name(settings)}
    foreign = [link for link in host.links if link.name not in own_links]
    dns = ip_address(settings.dns)
    used: Iterable[str] = (
        *(
            link.name
            for link in foreign
            for address in link.addresses
            if address in ip_range and address != dns
        ),
        *(
            route.link
            for route in host.routes
            if route.link not in own_links
            and (route.protocol != OUR_ROUTES or settings.node_cidr)
            and route.destination.network_address in ip_range
            and route.destination.prefixlen >= ip_range.prefixlen
        ),
    )
    return next(iter(used), "")


def _is_ours(link: str) -> bool:
    return link == BRIDGE or _LAN_BRIDGE.fullmatch(link) is not None
