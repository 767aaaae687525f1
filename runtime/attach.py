"""Connect to a container's main process or a command through the CRI streaming server, over SPDY.

Unlike the container's log, this stream delivers partial lines, such as a shell prompt, at once.
`api.transport.spdy` does the framing.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable
from urllib.parse import urlsplit

from holdfast.api.transport import spdy
from holdfast.runtime.interface import ContainerRuntimeError, OutputStream, RuntimeErrorCode
from holdfast.system.process import concurrency

ANSWER_S = 10.0
"""The timeout for connecting to the streaming server and opening the streams."""
HEAD_BYTES_MAX = 16 << 10
"""The size limit of the HTTP response headers that answer the upgrade to SPDY."""
READ_BYTES = 64 << 10


class AttachedProcess:
    """A `ContainerProcess` for an attached main process, or for a command of CRI's Exec.

    The callback `code` waits for the container's exit and returns its exit code. It is None for a
    command, whose exit code is known once `output` has ended. `once` is the container's stdinOnce:
    closing the input then closes the container's stdin, instead of only detaching.
    """

    def __init__(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        code: Callable[[], Awaitable[int]] | None,
        *,
        once: bool,
    ) -> None:
        self._reader = reader
        self._writer = writer
        self._wait_for_exit_code = code
        self._stdin_once = once
        self._detached = False
        self._reported_code: int | None = None
        self._connection = spdy.SpdyConnection()
        self._streams: dict[str, int] = {}

    async def open(self, kinds: tuple[str, ...]) -> None:
        """Open the streams named in `kinds`. The runtime attaches once all of them are open."""
        for kind in kinds:
            self._streams[kind], data = self._connection.open({"streamtype": kind})
            self._writer.write(data)
        await self._drain()

    async def output(self) -> AsyncIterator[tuple[OutputStream, bytes]]:
        """Yield output from now until the streams close. Raises ContainerRuntimeError."""
        outputs = {self._streams[kind]: kind for kind in OutputStream if kind in self._streams}
        error_output = b""
        while data := await self._read():
            for event in self._connection.receive(data):
                if not isinstance(event, spdy.SpdyData):
                    continue  # The runtime closes every stream and then the connection.
                if event.stream in outputs and event.data:
                    yield OutputStream(outputs[event.stream]), event.data
                elif event.stream == self._streams["error"]:
                    error_output += event.data
            if self._connection.replies:
                self._writer.write(self._connection.replies)
                self._connection.replies = b""
        self._reported_code = _exit_code(error_output)

    async def _read(self) -> bytes:
        try:
            return await self._reader.read(READ_BYTES)
        except OSError:
            return b""

    async def write(self, data: bytes) -> None:
        """Write to stdin, waiting while it is full."""
        if "stdin" in self._streams:
            for start in range(0, len(data), spdy.DATA_BYTES_MAX):
                piece = data[start : start + spdy.DATA_BYTES_MAX]
                self._writer.write(self._connection.send(self._streams["stdin"], piece))
            await self._drain()

    async def end_input(self) -> None:
        """Close the input, which closes the container's stdin with stdinOnce, or else detaches."""
        if "stdin" in self._streams:
            self._detached = not (self._stdin_once and "stdout" in self._streams)
            self._writer.write(self._connection.send(self._streams["stdin"], b"", end=True))
            await self._drain()

    async def resize(self, columns: int, rows: int) -> None:
        """Resize the terminal."""
        if "resize" in self._streams:
            size = json.dumps({"Width": columns, "Height": rows}).encode()
            self._writer.write(self._connection.send(self._streams["resize"], size))
            await self._drain()

    async def _drain(self) -> None:
        with contextlib.suppress(OSError):  # `output` reports the disconnect.
            await self._writer.drain()

    async def exit_code(self) -> int:
        """Return the exit code, or 0 if the container keeps running after a detach."""
        if self._wait_for_exit_code is not None:
            return 0 if self._detached else await self._wait_for_exit_code()
        if self._reported_code is None:
            message = "the runtime closed the connection before the command had ended"
            raise ContainerRuntimeError(RuntimeErrorCode.UNAVAILABLE, message)
        return self._reported_code

    async def close(self) -> None:
        """Detach. The process keeps running."""
        self._writer.transport.abort()  # `close` would wait for a process that reads no input.
        with contextlib.suppress(OSError):
            await self._writer.wait_closed()


def _exit_code(error_output: bytes) -> int | None:
    """Return the exit code from the Status on the error stream, or None if there is no Status.

    Raises ContainerRuntimeError if the stream reports any other failure.
    """
    if not error_output:
        return None
    try:
        status = json.loads(error_output)
    except ValueError:
        status = {"status": "Failure", "message": error_output.decode(errors="replace")}
    if status.get("status") != "Failure":
        return 0
    for cause in status.get("details", {}).get("causes", ()):
        if cause.get("reason") == "ExitCode":
            return int(cause["message"])
    raise ContainerRuntimeError(RuntimeErrorCode.FAILED, str(status.get("message", "")))


async def attach(
    url: str, kinds: tuple[str, ...], code: Callable[[], Awaitable[int]] | None, *, once: bool
) -> AttachedProcess:
    """Connect to the URL from CRI's Attach or Exec call. Raises ContainerRuntimeError.

    `kinds` names the streams that were requested, such as "stdin" and "stdout". See
    `AttachedProcess` for `code` and `once`.
    """
    parts = urlsplit(url)
    if parts.scheme != "http":
        message = f"the runtime serves its streams over {parts.scheme}, which is not supported"
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)
    writer = None
    try:
        async with concurrency.timeout(ANSWER_S):
            reader, writer = await asyncio.open_connection(
                parts.hostname, parts.port, limit=HEAD_BYTES_MAX
            )
            await _upgrade(reader, writer, parts.path, parts.netloc)
            attached = AttachedProcess(reader, writer, code, once=once)
            await attached.open(("error", *kinds))
    except (OSError, TimeoutError, asyncio.IncompleteReadError, asyncio.LimitOverrunError):
        if writer is not None:
            writer.close()
        message = f"cannot reach the runtime's streaming server at {parts.netloc}"
        raise ContainerRuntimeError(RuntimeErrorCode.UNAVAILABLE, message) from None
    return attached


async def _upgrade(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, path: str, host: str
) -> None:
    lines = (
        f"POST {path} HTTP/1.1",
        f"Host: {host}",
        "Connection: Upgrade",
        "Upgrade: SPDY/3.1",
        "X-Stream-Protocol-Version: v4.channel.k8s.io",
        "Content-Length: 0",
    )
    writer.write("".join(f"{line}\r\n" for line in (*lines, "")).encode("ascii"))
    status_line = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").partition("\r\n")[0]
    if status_line.split()[1:2] != ["101"]:
        writer.close()
        raise ContainerRuntimeError(
            RuntimeErrorCode.FAILED, f"the runtime refuses to attach: {status_line}"
        )
