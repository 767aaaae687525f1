"""Find out from this host whether a TCP port accepts connections, without ever opening one.

A socket filter discards the server's SYN-ACK, and the socket's count of discarded packets shows
that it came. The server's program therefore has nothing to accept or to log.
"""

from __future__ import annotations

import asyncio
import ctypes
import errno
import socket
import struct

from holdfast.netproxy.dependencies.misses import DependencyResult
from holdfast.netproxy.dependencies.packets import SYN
from holdfast.netproxy.forwarding import ServiceEndpoint
from holdfast.netproxy.routes.rtnetlink import family_of
from holdfast.netproxy.wireguard.masqueraded import exempt_from_nat

_FIRST_POLL_S = 0.01
_SO_ATTACH_FILTER, _SO_MEMINFO = 26, 55
_MEMINFO_DROPS = struct.Struct("=32xI")
_DISCARD_SYN = (
    (0x30, 0, 0, 13),  # Load the segment's flags.
    (0x45, 0, 1, SYN),  # Skip the next instruction unless SYN is set.
    (0x06, 0, 0, 0),  # Discard the segment.
    (0x06, 0, 0, 0xFFFF),  # Keep it.
)
_PROGRAM = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *op) for op in _DISCARD_SYN))


async def begin_handshake(target: ServiceEndpoint, source: str = "") -> DependencyResult:
    """Wait for the answer to a SYN. The caller sets the timeout. Raises OSError.

    With a `source` address, the packet leaves as a client's would: this host's rules for Services
    do not send it elsewhere.
    """
    with socket.socket(family_of(target.address)) as client:
        client.setblocking(False)
        try:
            program = struct.pack("HP", len(_DISCARD_SYN), ctypes.addressof(_PROGRAM))
            client.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)
            if source:
                client.bind((source, 0))
                exempt_from_nat((source, client.getsockname()[1]), target)
        except OSError:
            return DependencyResult.INCONCLUSIVE
        error, pause_s = client.connect_ex(target), _FIRST_POLL_S
        while error in (0, errno.EINPROGRESS):
            await asyncio.sleep(pause_s)
            memory = client.getsockopt(socket.SOL_SOCKET, _SO_MEMINFO, _MEMINFO_DROPS.size)
            if any(_MEMINFO_DROPS.unpack(memory)):
                return DependencyResult.ANSWERED
            error, pause_s = client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR), 2 * pause_s
    return DependencyResult.REFUSED if error == errno.ECONNREFUSED else DependencyResult.LOST
