"""Find this machine's private and public addresses, and whether a port on them is free.

Connecting a UDP socket looks up a route and sends nothing. Unlike netlink, it is also allowed in
the control node's systemd unit.
"""

from __future__ import annotations

import contextlib
import socket

from holdfast.system.network import cloud_metadata, ip_families

DETECTION_MARKER = "detect-public-address"
"""The file in a data directory that lets its program use the public address without a flag.

A new node has it. A control node has it if release 0.4 created it, or if it joined a cluster whose
API was public.
"""
_ANYWHERE = "192.0.2.1"
"""An address for documentation, which only the default route leads to."""
_DISCARD_PORT = 9


def source_address(towards: str = _ANYWHERE) -> str:
    """Return the IPv4 address from which this machine reaches a host, or "" without a route."""
    with contextlib.suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.connect((towards, _DISCARD_PORT))
        return str(probe.getsockname()[0])
    return ""


def is_local(address: str) -> bool:
    """Return whether an interface of this machine has an IP address."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.bind((address, 0))
        probe.connect((address, _DISCARD_PORT))  # With ip_nonlocal_bind, only this fails.
        return True
    return False


def bind_error(address: str, port: int, kind: int = socket.SOCK_STREAM) -> int | None:
    """Return the errno with which a server would fail to bind an address, or None if it is free."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)
            if probe.family == socket.AF_INET6:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            probe.bind((address, port))
    except OSError as error:
        return error.errno
    return None


async def public_address(internal_ip: str) -> str:
    """Return the public IPv4 address that leads to this machine, or "" if there is none.

    It is the machine's address in the cluster, that of its default route, or the one that its cloud
    maps to it. Raises OSError if the cloud does not say.
    """
    for address in (internal_ip, source_address()):
        if ip_families.is_public_ipv4(address):
            return address
    mapped = await cloud_metadata.mapped_address()
    return mapped if ip_families.is_public_ipv4(mapped) else ""
