"""Simulate exec, attach and port forwarding for hollow (simulated) containers.

A `HollowMachine` is the simulated host that holds the containers. The available commands are
`true`, `false`, `echo`, and `cat`, which runs until its input is closed.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator

from holdfast.runtime.hollow import HollowMachine
from holdfast.runtime.interface import (
    Connection,
    ContainerRuntimeError,
    ExecCommand,
    ExecResult,
    OutputStream,
    RuntimeErrorCode,
)
from holdfast.system.process.concurrency import TaskSet

WAITING_MAX = 4
"""The most chunks of input that the simulated `cat` buffers."""
ECHO_PORT = 7
HTTP_PORT = 80
READ_BYTES = 64 << 10
_SERVING = TaskSet()


def start(machine: HollowMachine, container_id: str, command: ExecCommand) -> HollowProcess:
    """Start a command. Raises ContainerRuntimeError if the container is not running."""
    is_cat = command.stdin and command.arguments == ("cat",)
    result = machine.exec(container_id, ("true",) if is_cat else command.arguments)
    return HollowProcess(None if is_cat else result)


def attach(machine: HollowMachine, container_id: str, *, stdin: bool) -> HollowProcess:
    """Attach to a container's main process, which behaves like `cat`."""
    return start(machine, container_id, ExecCommand(("cat",) if stdin else ("true",), stdin))


async def connect(machine: HollowMachine, sandbox_id: str, port: int) -> Connection:
    """Connect to a hollow pod's echo port or HTTP port. Raises ContainerRuntimeError."""
    if sandbox_id not in machine.sandboxes:
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_FOUND, "the pod's sandbox has exited")
    serve = {ECHO_PORT: _serve_echo, HTTP_PORT: _serve_http_echo}.get(port)
    if serve is None:
        message = f"cannot connect to port {port} of the pod: Connection refused"
        raise ContainerRuntimeError(RuntimeErrorCode.FAILED, message)
    client_end, server_end = socket.socketpair()
    reader, writer = await asyncio.open_connection(sock=server_end)
    _SERVING.spawn(serve(reader, writer))
    return await asyncio.open_connection(sock=client_end)


async def _serve_echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.suppress(OSError):
        while data := await reader.read(READ_BYTES):
            writer.write(data)
            await writer.drain()
    writer.close()


async def _serve_http_echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Respond to an HTTP request with its own request line and headers."""
    with contextlib.suppress(OSError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
        head = await reader.readuntil(b"\r\n\r\n")
        header = b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: %d\r\n\r\n"
        writer.write(header % len(head) + head)
        await writer.drain()
    writer.close()


class HollowProcess:
    """A simulated `ContainerProcess`. If `result` is None, it copies its input to its output."""

    def __init__(self, result: ExecResult | None) -> None:
        self._result = result
        self._copied: asyncio.Queue[bytes] = asyncio.Queue(WAITING_MAX)  # b"" marks the end.

    async def output(self) -> AsyncIterator[tuple[OutputStream, bytes]]:
        """Yield the output until the process exits."""
        if self._result is None:
            while data := await self._copied.get():
                yield OutputStream.STDOUT, data
            return
        if self._result.stdout:
            yield OutputStream.STDOUT, self._result.stdout
        if self._result.stderr:
            yield OutputStream.STDERR, self._result.stderr

    async def write(self, data: bytes) -> None:
        """Write to stdin, waiting while the buffer is full."""
        if self._result is None and data:
            await self._copied.put(data)

    async def end_input(self) -> None:
        """Close stdin."""
        if self._result is None:
            await self._copied.put(b"")

    async def resize(self, columns: int, rows: int) -> None:
        """Do nothing, because there is no terminal."""

    async def exit_code(self) -> int:
        """Return the exit code. Call this after `output` has ended."""
        return self._result.exit_code if self._result is not None else 0

    async def close(self) -> None:
        """Do nothing, because there is nothing to release."""
