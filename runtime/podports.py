"""Open TCP connections inside a pod's network namespace, for port forwarding, probes and hooks.

A socket belongs to the namespace of the thread that created it. A new thread therefore enters the
pod's namespace, connects and returns the socket. The thread stays in that namespace, so it is never
reused.
"""

from __future__ import annotations

import asyncio
import ctypes
import os
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from holdfast.runtime.interface import Connection, ContainerRuntimeError, RuntimeErrorCode

CONNECT_S = 10.0
_CLONE_NEWNET = 0x40000000
_LOOPBACKS = ("127.0.0.1", "::1")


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


async def _in_netns(process: int, new: Callable[[], socket.socket], failure: str) -> socket.socket:
    def create() -> socket.socket:
        _enter_netns(process)
        return new()

    thread = ThreadPoolExecutor(1, "holdfast-pod-port")
    try:
        return await asyncio.get_running_loop().run_in_executor(thread, create)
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
