"""Hand the terminal to a remote process, and write its output without blocking the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import os
import queue
import re
import select
import signal
import sys
import termios
import threading
import tty
from collections.abc import AsyncIterator, Iterator
from typing import IO, Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2
from holdfast.system.text import escapes

_INCOMPLETE = re.compile(
    rb"(\r|\x1b(\[[0-9;]{0,64})?|[\xc2-\xdf]|[\xe0-\xef][\x80-\xbf]?|[\xf0-\xf4][\x80-\xbf]{0,2})\Z"
)
"""The start of a line end, a color or a UTF-8 character, which the next write may complete."""

_FATAL_SIGNALS = (signal.SIGHUP, signal.SIGTERM, signal.SIGQUIT)


class RawTerminal:
    """The local terminal while a remote process controls it.

    With `keys`, keystrokes go to that process, so the terminal is put into raw mode.
    """

    def __init__(self, *, keys: bool) -> None:
        from holdfast.cli.terminal.screen import TerminalModeTracker

        self._descriptor = sys.stdin.fileno()
        self._saved_settings = termios.tcgetattr(self._descriptor) if keys else None
        self._is_started = False
        self._screen = TerminalModeTracker()

    def enter_raw_mode(self) -> None:
        """Enter raw mode, except that Ctrl-C interrupts this command until `process_started`.

        Input that was typed ahead is kept (no TCSAFLUSH).
        """
        if self._saved_settings is None:
            return
        tty.setraw(self._descriptor, termios.TCSANOW)
        modes = termios.tcgetattr(self._descriptor)
        modes[3] |= termios.ISIG
        modes[6][termios.VQUIT] = modes[6][termios.VSUSP] = b"\0"
        termios.tcsetattr(self._descriptor, termios.TCSANOW, modes)

    def process_started(self) -> None:
        """Enter full raw mode, so that Ctrl-C goes to the remote process, which has now started."""
        if self._saved_settings is not None and not self._is_started:
            tty.setraw(self._descriptor, termios.TCSANOW)
            self._is_started = True

    def track_output(self, data: bytes) -> None:
        """Track the mode changes in output that the remote process wrote to the terminal."""
        self._screen.feed(data)

    def restore(self) -> None:
        """Restore the terminal's settings. Errors from a closed terminal are ignored."""
        with contextlib.suppress(OSError, termios.error):
            if self._saved_settings is not None:
                termios.tcsetattr(self._descriptor, termios.TCSANOW, self._saved_settings)
            reset = self._screen.reset_sequence()
            if reset and sys.stdout.isatty():
                os.write(sys.stdout.fileno(), reset)


@contextlib.contextmanager
def raw(*, keys: bool = True) -> Iterator[RawTerminal]:
    """Hand the terminal to a remote process, and restore it on exit or on a fatal signal.

    If `keys` is false, the keyboard stays in its normal mode and Ctrl-C interrupts this command.
    """
    raw_terminal = RawTerminal(keys=keys)

    def restore_and_exit(number: signal.Signals) -> None:
        raw_terminal.restore()
        signal.signal(number, signal.SIG_DFL)
        os.kill(os.getpid(), number)  # Let the parent see which signal it was.

    loop = asyncio.get_running_loop()
    for number in _FATAL_SIGNALS:
        loop.add_signal_handler(number, restore_and_exit, number)
    try:
        raw_terminal.enter_raw_mode()
        yield raw_terminal
    finally:
        raw_terminal.restore()
        for number in _FATAL_SIGNALS:
            loop.remove_signal_handler(number)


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
