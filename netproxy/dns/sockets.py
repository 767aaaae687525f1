"""The DNS server's listening sockets, which systemd keeps open while netproxy restarts.

Queries then wait in the kernel for the next process, instead of being refused. See
FileDescriptorStoreMax= in systemd.service(5), and sd_listen_fds(3). Without systemd, or without
that setting, each process binds its own sockets.
"""

from __future__ import annotations

import contextlib
import ipaddress
import os
import socket
from collections.abc import Iterable

from holdfast.system.process import ready

QUEUE_BYTES = 8 << 20
"""The limit of the queries that wait. The kernel doubles it, and counts about 1 KiB for each."""
BACKLOG = 1024
_FIRST_DESCRIPTOR = 3
_SO_RCVBUFFORCE = 33


class DnsSocketStore:
    """Hands out the `inherited` sockets, and leaves new ones with the systemd at `notify_path`."""

    def __init__(self, inherited: Iterable[socket.socket] = (), notify_path: str = "") -> None:
        self._inherited = {each.type: each for each in inherited}
        self._notify_path = notify_path

    @classmethod
    def of_process(cls) -> DnsSocketStore:
        """Take over what systemd has passed. Call this before `ready.announce`."""
        is_ours = os.environ.pop("LISTEN_PID", "") == str(os.getpid())
        count = int(os.environ.pop("LISTEN_FDS", "0")) if is_ours else 0
        inherited = [socket.socket(fileno=_FIRST_DESCRIPTOR + index) for index in range(count)]
        for each in inherited:
            each.set_inheritable(False)
        return cls(inherited, os.environ.get(ready.SYSTEMD, ""))

    def open(self, address: str, port: int) -> tuple[socket.socket, socket.socket]:
        """Return the UDP and the TCP socket, which the caller must close. Raises OSError."""
        inherited, self._inherited = self._inherited, {}
        host = ipaddress.ip_address(address)
        if [each.getsockname()[:2] for each in inherited.values()] == [(str(host), port)] * 2:
            return inherited[socket.SOCK_DGRAM], inherited[socket.SOCK_STREAM]
        for stale in inherited.values():
            stale.close()
        if inherited:
            ready.notify_systemd(self._notify_path, "FDSTOREREMOVE=1\nFDNAME=dns")
        family = socket.AF_INET if host.version == 4 else socket.AF_INET6
        udp = socket.socket(family, socket.SOCK_DGRAM)
        try:
            udp.bind((address, port))
            tcp = socket.create_server((address, port), family=family, backlog=BACKLOG)
        except OSError:
            udp.close()
            raise
        with contextlib.suppress(PermissionError):
            udp.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, QUEUE_BYTES)
        descriptors = udp.fileno(), tcp.fileno()
        ready.notify_systemd(self._notify_path, "FDSTORE=1\nFDNAME=dns\nFDPOLL=0", descriptors)
        return udp, tcp
