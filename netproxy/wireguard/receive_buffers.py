"""Enlarge the receive buffers of wireguard-go's UDP sockets.

The wireguard-go of Debian 12 keeps the kernel's default, which holds about 90 packets, so a single
TCP stream overflows it. It has no option for the size, and the default belongs to the whole
machine. The size is therefore set on a duplicate of each socket, from pidfd_getfd(2).
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import socket
import struct
from pathlib import Path

SIZE_BYTES = 7 << 20
"""What later releases of wireguard-go set themselves."""
TIMEOUT_S = 1.0
_SYS_PIDFD_GETFD, _SO_RCVBUFFORCE = 438, 33
_UCRED = struct.Struct("iII")
_LIBC = ctypes.CDLL(None)


def enlarge(control_socket: Path) -> None:
    """Set the buffers of the wireguard-go that serves a control socket. This blocks.

    WireGuard works without it, so a failure is not reported. Yama can forbid it, for example.
    """
    with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
        pid = _server_pid(control_socket)
        pidfd = os.pidfd_open(pid)
        stack.callback(os.close, pidfd)
        for entry in Path(f"/proc/{pid}/fd").iterdir():
            if (fd := _LIBC.syscall(_SYS_PIDFD_GETFD, pidfd, int(entry.name), 0)) < 0:
                continue
            try:
                duplicate = stack.enter_context(socket.socket(fileno=fd))
            except OSError:  # It is not a socket.
                os.close(fd)
                continue
            if duplicate.proto == socket.IPPROTO_UDP:
                duplicate.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, SIZE_BYTES)


def _server_pid(control_socket: Path) -> int:
    """Return who answers an empty request. SO_PEERCRED would name the daemon's exited parent."""
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(TIMEOUT_S)
        client.setsockopt(socket.SOL_SOCKET, socket.SO_PASSCRED, 1)
        client.connect(str(control_socket))
        client.sendall(b"set=1\n\n")
        _, ancillary, _, _ = client.recvmsg(64, socket.CMSG_SPACE(_UCRED.size))
    if not ancillary:
        raise ConnectionResetError("wireguard-go closed its control socket")
    return int(_UCRED.unpack(ancillary[0][2])[0])
