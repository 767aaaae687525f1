"""Turn standard input and terminal resizes into frames for a container."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import AsyncIterator

from holdfast.api.rpc.v1 import sessions_pb2
from holdfast.system.process import file_descriptors

READ_BYTES = 32 << 10


async def frames(*, stdin: bool, resizes: bool) -> AsyncIterator[sessions_pb2.Frame]:
    """Yield frames for standard input, its end, and each new size of the terminal.

    `stdin` and `resizes` select which of the two are sent. The next chunk of input is read only
    after the previous one was consumed.
    """
    queue: asyncio.Queue[bytes | None] = asyncio.Queue()  # None marks a resize.
    loop = asyncio.get_running_loop()
    if resizes:
        queue.put_nowait(None)
        loop.add_signal_handler(signal.SIGWINCH, queue.put_nowait, None)
    reading = asyncio.create_task(_read(queue)) if stdin else None
    try:
        while True:
            data = await queue.get()
            if data is not None:
                yield sessions_pb2.Frame(channel=sessions_pb2.STDIN, data=data, end=not data)
            elif (dimensions := size()) is not None:
                yield sessions_pb2.Frame(resize=dimensions)
            queue.task_done()
    finally:
        if reading is not None:
            reading.cancel()
        if resizes:
            loop.remove_signal_handler(signal.SIGWINCH)


def size() -> sessions_pb2.TerminalSize | None:
    """Return the size of the first standard stream that is a terminal with a size, or None."""
    for descriptor in (1, 0, 2):
        try:
            columns, rows = os.get_terminal_size(descriptor)
        except OSError:
            continue
        if columns and rows:
            return sessions_pb2.TerminalSize(columns=columns, rows=rows)
    return None


async def _read(queue: asyncio.Queue[bytes | None]) -> None:
    """Queue each chunk of standard input after the previous one was consumed, and finally b""."""
    data = b"" if sys.stdin is None else await _read_chunk(sys.stdin.fileno())
    while data:
        queue.put_nowait(data)
        await queue.join()
        data = await _read_chunk(sys.stdin.fileno())
    queue.put_nowait(b"")


async def _read_chunk(descriptor: int) -> bytes:
    """Read the next chunk. Return b"" at the end of the input or if the terminal was closed."""
    while True:
        with contextlib.suppress(PermissionError):  # Files and /dev/null cannot be polled.
            await file_descriptors.wait_readable(descriptor)
        try:
            return os.read(descriptor, READ_BYTES)
        except BlockingIOError:
            continue  # Another process made it non-blocking and read the data first.
        except OSError:
            return b""
