"""A status line with a spinner, shown on standard error if it is a terminal and work is slow.

    async with StatusLine("waiting for 3 objects") as progress:
        progress.text("waiting for 2 objects")
        progress.echo("pod/web deleted")

Print through `echo` and `note`, so that output and status line do not mix. The text may have
several lines. It is drawn with a few ANSI sequences, because rich would add 14 MB to the client.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import sys
import textwrap
from types import TracebackType
from typing import Self

import click

from holdfast.cli.output import terminal_guard
from holdfast.system.text import escapes

DELAY_S = 1.0
"""How long the work must take before the status line appears."""
ECHO_EVERY_S = 0.1
ECHO_LINES_MAX = 1000
"""While the status line is visible, output is buffered for ECHO_EVERY_S or up to this many lines.

Erasing and redrawing the status line costs more than the work behind one line of output.
"""
FRAME_S = 0.1
_FRAMES, _ASCII_FRAMES = "⠋⠙⠹⠸⠼⠴⠦⠧⠇⠏", "|/-\\"
_ERASE_ROW, _ROW_UP = "\x1b[2K", "\x1b[1A"
_HIDE_CURSOR, _SHOW_CURSOR = "\x1b[?25l", "\x1b[?25h"
_STOP_WRAPPING, _RESUME_WRAPPING = "\x1b[?7l", "\x1b[?7h"
PLAIN = "holdfast.plain"
"""The key in click's `meta` with which a command turns the status line off."""


class StatusLine:
    """A status line that appears after DELAY_S and is erased on exit.

    Only one is visible at a time; a second one waits until the first is gone.
    """

    _visible = False  # Whether a status line is visible in this process.

    def __init__(self, text: str) -> None:
        self._text = text
        self._live: _LiveText | None = None
        self._show_timer: asyncio.TimerHandle | None = None
        self._lines: list[str] = []  # Buffered until the next `_flush`.

    async def __aenter__(self) -> Self:
        context = click.get_current_context(silent=True)
        is_plain = context is not None and context.meta.get(PLAIN)
        if sys.stderr.isatty() and os.environ.get("TERM") != "dumb" and not is_plain:
            self._show_timer = asyncio.get_running_loop().call_later(DELAY_S, self._show)
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._show_timer is not None:
            self._show_timer.cancel()
        self._hide()
        self._flush()

    def text(self, text: str) -> None:
        """Change the text of the status line."""
        self._text = text
        if self._live is not None:
            self._live.text = text

    def echo(self, line: str) -> None:
        """Print a line to standard output, above the status line."""
        if self._live is None:
            click.echo(line)
            return
        self._lines.append(line)
        if len(self._lines) == ECHO_LINES_MAX:
            self._flush()
        elif len(self._lines) == 1:
            asyncio.get_running_loop().call_later(ECHO_EVERY_S, self._flush)

    def note(self, line: str) -> None:
        """Print a line to standard error, above the status line."""
        self._flush()
        self._print(line, err=True)

    def _flush(self) -> None:
        """Print the buffered lines above the status line."""
        lines, self._lines = self._lines, []
        if lines:
            self._print("\n".join(lines), err=False)

    def _print(self, text: str, *, err: bool) -> None:
        was_visible = self._live is not None
        # A display that is started again would erase as many lines as it had, so it is replaced.
        self._hide()
        click.echo(text, err=err)
        if was_visible:
            self._show()

    def _hide(self) -> None:
        if self._live is not None:
            self._live.stop()
            self._live = None
            StatusLine._visible = False

    def _show(self) -> None:
        if StatusLine._visible:
            self._show_timer = asyncio.get_running_loop().call_later(DELAY_S, self._show)
            return
        self._live = _LiveText(self._text)
        StatusLine._visible = True


class _LiveText:
    """Text behind a spinner, which is redrawn in place on standard error until `stop`."""

    def __init__(self, text: str) -> None:
        self.text = text
        self._stream = terminal_guard.unguarded(sys.stderr)
        is_unicode = (self._stream.encoding or "").lower().startswith("utf")
        self._frames = itertools.cycle(_FRAMES if is_unicode else _ASCII_FRAMES)
        self._row_count = 0
        self._write(_HIDE_CURSOR)
        self._draw()

    def stop(self) -> None:
        """Erase the text, and leave the cursor where it began."""
        self._timer.cancel()
        self._write(_SHOW_CURSOR + self._erasure())

    def _draw(self) -> None:
        columns, height = self._terminal_size()
        lines = f"{next(self._frames)} {escapes.escape(self.text)}".splitlines()
        # Rows that have scrolled off the screen could not be erased.
        rows = [row for line in lines for row in textwrap.wrap(line, columns) or [""]][:height]
        # The terminal must not wrap a row of wide characters, because that would change the count.
        self._write(self._erasure() + _STOP_WRAPPING + "\r\n".join(rows) + _RESUME_WRAPPING)
        self._row_count = len(rows)
        self._timer = asyncio.get_running_loop().call_later(FRAME_S, self._draw)

    def _erasure(self) -> str:
        return "\r" + _ROW_UP.join([_ERASE_ROW] * self._row_count)

    def _terminal_size(self) -> tuple[int, int]:
        columns = height = 0
        with contextlib.suppress(OSError):
            columns, height = os.get_terminal_size(self._stream.fileno())
        return columns or 80, height or 24

    def _write(self, text: str) -> None:
        with contextlib.suppress(OSError):  # The work goes on if the terminal has been closed.
            self._stream.write(text)
            self._stream.flush()
