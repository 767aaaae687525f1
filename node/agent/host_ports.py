"""Keep a pod's host ports from taking the clients of a program on the machine.

A host port is a NAT rule, which binds no socket and would silently win over a program that listens
there. The agent therefore tries to bind each port before it creates a sandbox, as Docker does.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Iterable, Sequence

from holdfast.runtime.specs import PortMapping
from holdfast.system.network import host_addresses, ip_families

_KINDS = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}
"""SCTP is left out, because opening such a socket loads a kernel module."""
_EVERY_ADDRESS = ("0.0.0.0", "::")  # noqa: S104
_DNS_PORT = 53


class HostPortInUseError(Exception):
    """A program of the machine listens on one of a pod's host ports."""


def require_free(mappings: Iterable[PortMapping], node_name: str, node_ips: Sequence[str]) -> None:
    """Raise HostPortInUseError for the first of the ports that is in use. This blocks briefly."""
    for mapping in mappings:
        if (kind := _KINDS.get(mapping.protocol)) is None:
            continue
        for address in addresses_of(mapping, node_ips):
            if host_addresses.bind_error(address, mapping.host_port, kind) == errno.EADDRINUSE:
                port = ip_families.host_port(address, mapping.host_port)
                raise HostPortInUseError(
                    f"cannot publish {port}/{mapping.protocol.lower()} on {node_name}: address"
                    " already in use; stop the program that listens there, or publish another port"
                )


def addresses_of(mapping: PortMapping, node_ips: Sequence[str]) -> Sequence[str]:
    """Return the addresses on which the port must be free.

    Packet rules spare the cluster DNS and the machine's own resolver, so for port 53 on all
    addresses only those of the node count.
    """
    if mapping.host_port == _DNS_PORT and mapping.host_ip in ("", *_EVERY_ADDRESS):
        return node_ips
    return [mapping.host_ip] if mapping.host_ip else _EVERY_ADDRESS
