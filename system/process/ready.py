"""Readiness notification from a program to the supervisor that started it.

`holdfast up` passes an inherited pipe in HOLDFAST_READY_FD and receives one byte. systemd passes a
socket path in NOTIFY_SOCKET and receives READY=1 (see sd_notify(3) and Type=notify). Supervisors
therefore need not poll, and dependent programs start as soon as this one is ready.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Sequence

VARIABLE = "HOLDFAST_READY_FD"
SYSTEMD = "NOTIFY_SOCKET"


def announce() -> None:
    """Notify the supervisor that this program is serving.

    Does nothing if there is no supervisor, or on later calls.
    """
    notify_systemd(os.environ.pop(SYSTEMD, ""), "READY=1")
    fd_text = os.environ.pop(VARIABLE, "")
    if not fd_text.isdigit():
        return
    try:
        os.write(int(fd_text), b"1")
    except OSError:
        return  # the supervisor has exited
    os.close(int(fd_text))


def notify_systemd(path: str, message: str, descriptors: Sequence[int] = ()) -> None:
    """Send a message to the socket at `path`, if any. A leading @ marks an abstract socket."""
    if not path.startswith(("/", "@")):
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        try:
            sender.connect(path.replace("@", "\0", 1) if path[0] == "@" else path)
            socket.send_fds(sender, [message.encode()], descriptors)
        except OSError:
            return  # systemd is not listening
