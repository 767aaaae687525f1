"""Choose ports for the servers that tests and benchmarks start.

A port that the kernel chose is free only while its socket is open. After that, any outgoing
connection may get it before the server listens, or while the server restarts. These ports are
therefore below the kernel's ephemeral range, and each xdist worker has its own share of them.
"""

from __future__ import annotations

import os
import random
import socket
from collections import deque

from holdfast.control.config import PEER_PORT_OFFSET, REST_PORT_OFFSET

_NEIGHBOURS = range(-REST_PORT_OFFSET, PEER_PORT_OFFSET + 1)
_PORTS = range(20_000 + REST_PORT_OFFSET, 30_000, len(_NEIGHBOURS))


def _share() -> deque[int]:
    """Return this worker's ports in a random order, so that separate runs rarely meet."""
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
    ports = _PORTS[worker :: int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))]
    return deque(random.SystemRandom().sample(ports, len(ports)))


_queue = _share()


def free_port() -> int:
    """Return a port that is free for TCP and UDP, as are the neighbours that a control node uses.

    A port is returned again only after all others.
    """
    for _ in range(len(_queue)):
        _queue.rotate()
        if all(_is_free(_queue[0] + offset) for offset in _NEIGHBOURS):
            return _queue[0]
    raise AssertionError(f"no port from {_PORTS.start} to {_PORTS.stop} is free")


def free_ports(count: int) -> list[int]:
    """Return `count` different ports of `free_port`."""
    return [free_port() for _ in range(count)]


def _is_free(port: int) -> bool:
    with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp:
        try:
            tcp.bind(("", port))
            udp.bind(("", port))
        except OSError:
            return False
    return True
