"""Read the processes, interfaces, routes and ports that could conflict with a new cluster."""

from __future__ import annotations

import contextlib
import json
import socket
import sqlite3
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.cli.cluster import processes
from holdfast.cli.cluster.conflicts import HostInterface, HostRoute, HostState, NodeProcess
from holdfast.cli.cluster.settings import PORTS_MAX, LocalClusterSettings
from holdfast.system.network import host_ipv6


async def inspect_host(settings: LocalClusterSettings) -> HostState:
    """Return the current state of the machine. Raises ApiError if `ip` fails.

    For a hollow cluster, whose nodes are only simulated, processes and the network are not read.
    """
    cluster_ids = _cluster_ids(settings)
    if settings.hollow:
        return HostState(ports=_ports_in_use(settings), cluster_ids=cluster_ids)
    has_ipv6 = host_ipv6.is_enabled()
    routes = await _ip("-4", "route")
    if settings.has_ipv6 and has_ipv6:
        routes += await _ip("-6", "route")
    return HostState(
        node_processes(),
        tuple(map(_link, await _ip("address"))),
        tuple(_route(route) for route in routes if route["dst"] != "default"),
        _ports_in_use(settings),
        cluster_ids,
        has_ipv6,
    )


def node_processes() -> tuple[NodeProcess, ...]:
    """Return the processes of nodes on this machine, except for the system containerd's shims."""
    own_netns = processes.network_of()
    host_programs = []
    for process in processes.list_running():
        if process.name == processes.CONTROL:
            continue
        data_dir = process.data_dir
        if data_dir or process.name in processes.NODE_PROGRAMS:
            host_programs.append(
                NodeProcess(
                    process.name,
                    data_dir or process.path,
                    process.network == own_netns,
                    by_up=data_dir is not None,
                )
            )
    return tuple(host_programs)


async def _ip(*args: str) -> list[dict[str, Any]]:
    code, output = await processes.run(["ip", "-json", *args])
    if code:
        raise ApiError(Reason.INTERNAL, f"`ip {' '.join(args)}` failed: {output.strip()}")
    entries: list[dict[str, Any]] = json.loads(output or "[]")
    # `ip` prints an empty object for each entry it filters out.
    return [entry for entry in entries if entry]


def _link(link_json: dict[str, Any]) -> HostInterface:
    addresses = (
        ip_address(addr_info["local"])
        for addr_info in link_json["addr_info"]
        if addr_info["family"] in ("inet", "inet6")
    )
    return HostInterface(link_json["ifname"], tuple(addresses))


def _route(route_json: dict[str, Any]) -> HostRoute:
    link = route_json.get("dev", "a route")
    return HostRoute(ip_network(route_json["dst"]), link, str(route_json.get("protocol", "")))


def _cluster_ids(settings: LocalClusterSettings) -> tuple[str | None, ...]:
    if settings.control == 1:
        return ()
    return tuple(_cluster_id(settings.control_dir(n + 1)) for n in range(settings.control))


def _cluster_id(directory: Path) -> str | None:
    """Return the ID of the cluster in a control node's directory, or "" if it has no data.

    Returns None if the data is unreadable, which the control node itself reports when it starts.
    """
    marker, database = directory / "store.json", directory / "store.db"
    try:
        if marker.exists():  # The state is in etcd.
            return str(json.loads(marker.read_text())["cluster_id"]) or None
        if not database.exists():
            return ""
        uri = f"{database.absolute().as_uri()}?mode=ro"
        with contextlib.closing(sqlite3.connect(uri, uri=True)) as connection:
            return str(connection.execute("SELECT cluster_id FROM meta").fetchone()[0])
    except (OSError, ValueError, KeyError, TypeError, sqlite3.Error):
        return None


def _ports_in_use(settings: LocalClusterSettings) -> tuple[int, ...]:
    first_ports = [settings.control_port(number + 1) for number in range(settings.control)]
    wanted = [port + offset for port in first_ports for offset in range(PORTS_MAX + 1)]
    return tuple(port for port in wanted if not _is_free(port))


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True
