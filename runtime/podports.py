"""Open TCP connections inside a pod's network namespace, for port forwarding, probes and hooks.

A socket belongs to the namespace of the thread that created it. A new thread therefore enters the
pod's namespace, connects and returns the socket. The thread stays in that namespace, so it is never
reused.
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import os
import socket
import struct
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv6Address, ip_address
from itertools import islice
from pathlib import Path
from typing import TypeVar

from holdfast.api.objects.probe_failures import ListeningSocket
from holdfast.runtime.interface import (
    Connection,
    ContainerRuntimeError,
    InboundTraffic,
    RuntimeErrorCode,
)
from holdfast.system.netlink import tcp_requests

CONNECT_S = 10.0
LISTENERS_MAX = 256
"""The most listening sockets that are read. A part of a longer list would mislead."""
SOCKETS_MAX = 4096
"""The most TCP sockets that are searched for a client's connection."""
_TCP_LISTEN, _TCP_TIME_WAIT = "0A", "06"
_UNIX_LISTEN = b"00010000"
_CLONE_NEWNET = 0x40000000
_LOOPBACKS = ("127.0.0.1", "::1")
_Result = TypeVar("_Result")


async def connect(process: int, port: int, address: str = "") -> Connection:
    """Connect to a port on loopback in the network namespace of the PID `process`.

    `address` is the pod's IP. It is tried last, for servers that are bound only to it. Raises
    ContainerRuntimeError if nothing listens or the process is gone.
    """
    addresses = (*_LOOPBACKS, *filter(None, [address]))
    failure = f"cannot connect to port {port} of the pod"
    connection = await _in_netns(process, lambda: _connect_to_any(addresses, port), failure)
    return await asyncio.open_connection(sock=connection)


async def create_socket(process: int, family: socket.AddressFamily) -> socket.socket:
    """Return a TCP socket in the network namespace of a PID. Raises ContainerRuntimeError."""
    failure = "cannot open a socket in the pod's network"
    return await _in_netns(process, lambda: socket.socket(family), failure)


async def has_unanswered_request(process: int, within_s: float) -> bool:
    """Return `tcp_requests.has_unanswered` for a PID's network. Raises ContainerRuntimeError."""
    failure = "cannot read the pod's connections"
    return await _in_netns(process, lambda: tcp_requests.has_unanswered(within_s), failure)


def listening_sockets(process: int) -> list[ListeningSocket]:
    """Return the listening TCP sockets in the network namespace of a PID, if they can be read.

    It blocks. The kernel lists these sockets first, so the pod's connections are not read.
    """
    sockets = []
    for table in ("tcp", "tcp6"):
        with contextlib.suppress(OSError):
            for local, state in _rows(Path(f"/proc/{process}/net/{table}"), LISTENERS_MAX + 1):
                if state != _TCP_LISTEN:
                    break
                sockets.append(_parse_socket(local))
    return sockets if len(sockets) <= LISTENERS_MAX else []


def has_unix_listener(process: int) -> bool:
    """Return whether a Unix socket listens in the network namespace of a PID. It blocks."""
    with contextlib.suppress(OSError), Path(f"/proc/{process}/net/unix").open("rb") as lines:
        return any(line.split()[3:4] == [_UNIX_LISTEN] for line in islice(lines, 1, SOCKETS_MAX))
    return False


def inbound_traffic(tables: Path) -> InboundTraffic:
    """Return the traffic of the network namespace whose /proc/PID/net this is. It blocks.

    Whatever cannot be read may be a request.
    """
    try:
        names, values = (
            line.split() for line in (tables / "snmp").read_text().splitlines() if "Tcp:" in line
        )
        accepted = int(values[names.index("PassiveOpens")])
        others = (tables / name for name in ("udp", "udp6", "sctp/eps"))
        has_others = any(any(_rows(table, 1)) for table in others)
        return InboundTraffic(accepted, has_others or _has_client(tables))
    except OSError:
        return InboundTraffic(may_be_serving=True)


def _has_client(tables: Path) -> bool:
    """A connection that a program has made itself, as to its database, is on no listening port."""
    rows = [*_rows(tables / "tcp", SOCKETS_MAX), *_rows(tables / "tcp6", SOCKETS_MAX)]
    ports = [(local.partition(":")[2], state) for local, state in rows]
    listening = {port for port, state in ports if state == _TCP_LISTEN}
    return len(rows) >= SOCKETS_MAX or any(
        port in listening for port, state in ports if state not in (_TCP_LISTEN, _TCP_TIME_WAIT)
    )


def _rows(table: Path, count_max: int) -> Iterator[tuple[str, str]]:
    """Yield each socket's local address and state. The kernel may lack the table's protocol."""
    with contextlib.suppress(FileNotFoundError), table.open() as lines:
        for line in islice(lines, 1, 1 + count_max):
            _, local, _, state, *_ = line.split()
            yield local, state


def _parse_socket(text: str) -> ListeningSocket:
    """Parse ADDRESS:PORT in hexadecimal. The address has 32-bit words in the host's byte order."""
    digits, _, port = text.partition(":")
    words = struct.iter_unpack(">I", bytes.fromhex(digits))
    address = ip_address(b"".join(struct.pack("=I", word) for (word,) in words))
    mapped = address.ipv4_mapped if isinstance(address, IPv6Address) else None
    return mapped or address, int(port, 16)


async def _in_netns(process: int, work: Callable[[], _Result], failure: str) -> _Result:
    def run() -> _Result:
        _enter_netns(process)
        return work()

    thread = ThreadPoolExecutor(1, "holdfast-pod-port")
    try:
        return await asyncio.get_running_loop().run_in_executor(thread, run)
    except OSError as error:
        message = f"{failure}: {error.strerror or error}"
        raise ContainerRuntimeError(RuntimeErrorCode.FAILED, message) from None
    finally:
        thread.shutdown(wait=False)


def _enter_netns(process: int) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    with Path(f"/proc/{process}/ns/net").open() as namespace:
        if libc.setns(namespace.fileno(), _CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def _connect_to_any(addresses: tuple[str, ...], port: int) -> socket.socket:
    errors = []
    for address in addresses:
        try:
            connection = socket.create_connection((address, port), CONNECT_S)
        except OSError as error:
            errors.append(error)
        else:
            connection.setblocking(False)
            return connection
    raise errors[0]  # That is the error for IPv4, on which most servers listen.
