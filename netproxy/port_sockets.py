"""Keep the ports of `api.objects.machine_ports` and the machine's own programs apart.

A packet rule would silently take the clients of a program that listens on its port. So a port is
forwarded only while the proxy has bound it, which also gives a program that starts later the usual
error. The sockets never listen, so a connection that no rule translates is still refused.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Set

from holdfast.api.objects.port_grants import HostPortKey
from holdfast.system.network import host_addresses
from holdfast.system.network.ip_families import ALL_ADDRESSES

RETRY_S = 1.0
"""How often a port that is in use is tried again."""
_KINDS = {"TCP": socket.SOCK_STREAM, "UDP": socket.SOCK_DGRAM}
"""SCTP is left out, because opening such a socket loads a kernel module."""


class PortSockets:
    """The sockets with which the proxy occupies ports."""

    def __init__(self) -> None:
        self._bound: dict[HostPortKey, socket.socket | None] = {}

    def hold(self, ports: Set[HostPortKey]) -> frozenset[HostPortKey]:
        """Occupy exactly these ports, and return those that another program has."""
        for port in self._bound.keys() - ports:
            if (bound := self._bound.pop(port)) is not None:
                bound.close()
        for port in ports - self._bound.keys():
            if (kind := _KINDS.get(port.protocol)) is None:
                self._bound[port] = None
            elif not _is_in_use(port.number, kind):
                self._bound[port] = _bind(port.number, kind)
        return frozenset(ports - self._bound.keys())


def _is_in_use(number: int, kind: int) -> bool:
    errors = (host_addresses.bind_error(address, number, kind) for address in (ALL_ADDRESSES, "::"))
    return errno.EADDRINUSE in errors


def _bind(number: int, kind: int) -> socket.socket | None:
    """Return None if that fails, as it does while an ended program's connections linger."""
    bound = None
    try:
        bound = socket.socket(socket.AF_INET, kind)
        bound.bind((ALL_ADDRESSES, number))
    except OSError:
        if bound is not None:
            bound.close()
        return None
    return bound
