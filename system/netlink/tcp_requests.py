"""Find out from the kernel's socket statistics whether a TCP server still owes a client an answer.

It reads this thread's network namespace, and blocks. The layouts are those of linux/inet_diag.h and
linux/tcp.h.
"""

from __future__ import annotations

import socket
import struct
from itertools import islice

from holdfast.system.netlink import messages

SOCKETS_MAX = 4096
"""The most sockets of each IP family that are examined."""
_NETLINK_SOCK_DIAG, _SOCK_DIAG_BY_FAMILY, _INET_DIAG_INFO = 4, 20, 2
_ESTABLISHED, _LISTEN = 1, 10
_REQUEST = struct.Struct("=BBBxI48x")
_SOCKET = struct.Struct("!xB2xH66x")
"""The state and the local port."""
_INFO = struct.Struct("=44xI4xI96xII")
"""The milliseconds since data was last sent and received, and the data segments in and out."""


def has_unanswered(within_s: float) -> bool:
    """Return whether a client has sent the last data, at most that long ago. Raises OSError."""
    return any(_has_unanswered(family, within_s) for family in (socket.AF_INET, socket.AF_INET6))


def _has_unanswered(family: socket.AddressFamily, within_s: float) -> bool:
    states, listening = 1 << _ESTABLISHED | 1 << _LISTEN, set()
    body = _REQUEST.pack(family, socket.IPPROTO_TCP, 1 << _INET_DIAG_INFO - 1, states)
    with messages.connect(_NETLINK_SOCK_DIAG) as connection:
        replies = messages.request(connection, _SOCK_DIAG_BY_FAMILY, messages.NLM_F_DUMP, body)
        for reply in islice(replies, SOCKETS_MAX):  # The listening ones come first.
            state, port = _SOCKET.unpack_from(reply.payload)
            info = messages.unpack(reply.payload, _SOCKET.size).get(_INET_DIAG_INFO, b"")
            if state == _LISTEN:
                listening.add(port)
            elif port in listening and len(info) >= _INFO.size:
                sent_ms, received_ms, segments_in, segments_out = _INFO.unpack_from(info)
                is_last = received_ms < sent_ms or not segments_out
                if segments_in and is_last and received_ms < within_s * 1000:
                    return True
    return False
