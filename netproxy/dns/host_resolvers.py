"""Find the DNS servers on this host's loopback addresses, which a host port must not capture."""

from __future__ import annotations

import contextlib
import errno
from ipaddress import ip_address
from pathlib import Path

from holdfast.netproxy.dns.upstream import RESOLV_CONF_FILES, servers_of
from holdfast.netproxy.routes.probes import bound_socket

SYSTEMD_RESOLVED = ("127.0.0.53", "127.0.0.54")
DNS_PORT = 53


def loopback_resolvers(resolv_conf: Path = RESOLV_CONF_FILES[0], port: int = DNS_PORT) -> set[str]:
    """Return systemd-resolved's addresses, and those in resolv.conf at which a program listens.

    Where none listens, the host may be meant to use a pod's host port. This blocks.
    """
    servers: list[str] = []
    with contextlib.suppress(OSError):
        servers += servers_of(resolv_conf.read_text(errors="replace"))
    others = (server for server in servers if server not in SYSTEMD_RESOLVED)
    local = (server for server in others if ip_address(server).is_loopback)
    return {*SYSTEMD_RESOLVED, *(server for server in local if _is_bound(server, port))}


def _is_bound(address: str, port: int) -> bool:
    try:
        bound_socket(address, port).close()
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False
