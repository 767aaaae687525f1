"""Write to standard output or standard error on a thread, without blocking the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import queue
import re
import select
import sys
import threading
from collections.abc import AsyncIterator
from typing import IO, Any

from holdfast.api import escapes
from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2
from holdfast.cli.terminal.modes import raw

_INCOMPLETE = re.compile(
    rb"(\r|\x1b(\[[0-9;]{0,64})?|[\xc2-\xdf]|[\xe0-\xef][\x80-\xbf]?|[\xf0-\xf4][\x80-\xbf]{0,2})\Z"
)
"""The start of a line end, a color or a UTF-8 character, which the next write may complete."""


class ThreadedWriter:
    """Writes to a stream that may block, such as a pager, a pipe or a frozen window.

    The thread is a daemon, so that Ctrl-C ends a command whose output is not being read. When
    `write` returns, the data has been flushed.
    """

    def __init__(self, stream: IO[str]) -> None:
        """Wrap `sys.stdout` or `sys.stderr`."""
        self._stream = stream.buffer  # type: ignore[attr-defined]
        self._pieces: queue.SimpleQueue[tuple[bytes, asyncio.Future[None]]] = queue.SimpleQueue()
        self._thread: threading.Thread | None = None

    async def write(self, data: bytes) -> None:
        """Write and flush all of the data. Raises OSError."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, daemon=True)
            self._thread.start()
        written = asyncio.get_running_loop().create_future()
        self._pieces.put((data, written))
        await written

    def _run(self) -> None:
        while True:
            data, written = self._pieces.get()
            error: OSError | None = None
            try:
                _write_and_flush(self._stream, data)
            except OSError as caught:
                error = caught
            with contextlib.suppress(RuntimeError):  # The loop is closed, so nothing is waiting.
                written.get_loop().call_soon_threadsafe(_settle, written, error)


class LogWriter(ThreadedWriter):
    """Writes logs. A terminal gets only their text and colors, and a pipe the exact bytes."""

    def __init__(self, stream: IO[str]) -> None:
        super().__init__(stream)
        self._is_terminal = stream.isatty()
        self._incomplete = b""

    async def write(self, data: bytes) -> None:
        """Write the next piece of the log. Raises OSError."""
        if self._is_terminal:
            *lines, last = (self._incomplete + data).split(b"\n")
            self._incomplete = match[0] if (match := _INCOMPLETE.search(last)) else b""
            lines.append(last.removesuffix(self._incomplete))
            data = b"\n".join(map(escapes.escape_log_line, lines))
        await super().write(data)


def _write_and_flush(stream: Any, data: bytes) -> None:
    """Write and flush, even if another process has made the descriptor non-blocking."""
    while True:
        try:
            if data:
                stream.write(data)
                data = b""
            stream.flush()
        except BlockingIOError as error:
            data = data[error.characters_written :]
            select.select((), (stream,), ())
        else:
            return


def _settle(write_future: asyncio.Future[None], error: OSError | None) -> None:
    if write_future.done():
        return
    if error is None:
        write_future.set_result(None)
    else:
        write_future.set_exception(error)


async def relay_output(frames: AsyncIterator[sessions_pb2.Frame], *, stdin: bool, tty: bool) -> int:
    """Write the process's output and return its exit code.

    `tty` says that the process has a terminal, and `stdin` that it receives the local keystrokes.
    Raises ApiError if the connection breaks first.
    """
    outputs = {sessions_pb2.STDERR: ThreadedWriter(sys.stderr)}
    stdout = ThreadedWriter(sys.stdout)
    code = None
    with raw(keys=stdin) if tty else contextlib.nullcontext() as raw_terminal:
        async for frame in frames:
            if raw_terminal is not None:
                raw_terminal.process_started()
                raw_terminal.track_output(frame.data)
            if frame.data:
                await outputs.get(frame.channel, stdout).write(frame.data)
            if frame.HasField("exit_code"):
                code = frame.exit_code
    if code is None:
        raise ApiError(Reason.UNAVAILABLE, "the connection to the container was lost")
    return code
