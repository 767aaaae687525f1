"""A status line with a spinner, shown on standard error if it is a terminal and work is slow.

    async with StatusLine("waiting for 3 objects") as progress:
        progress.text("waiting for 2 objects")
        progress.echo("pod/web deleted")

Print through `echo` and `note`, so that output and status line do not mix. rich is imported only
when the line appears, so commands that finish within a second do not load it.
"""

from __future__ import annotations

import asyncio
import sys
from types import TracebackType
from typing import TYPE_CHECKING, Self

import click

from holdfast.api import escapes
from holdfast.cli.output import terminal_guard

if TYPE_CHECKING:
    from rich.live import Live
    from rich.spinner import Spinner

DELAY_S = 1.0
"""How long the work must take before the status line appears."""
ECHO_EVERY_S = 0.1
ECHO_LINES_MAX = 1000
"""While the status line is visible, output is buffered for ECHO_EVERY_S or up to this many lines.

Erasing and redrawing the status line costs more than the work behind one line of output.
"""


class StatusLine:
    """A status line that appears after DELAY_S and is erased on exit.

    Only one is visible at a time; a second one waits until the first is gone.
    """

    _visible = False  # Whether a status line is visible in this process.

    def __init__(self, text: str) -> None:
        self._text = text
        self._live: Live | None = None
        self._show_timer: asyncio.TimerHandle | None = None
        self._lines: list[str] = []  # Buffered until the next `_flush`.

    async def __aenter__(self) -> Self:
        if sys.stderr.isatty():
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
            self._live.update(_spinner(text))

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
        from rich.console import Console
        from rich.live import Live

        self._live = Live(
            _spinner(self._text),
            console=Console(file=terminal_guard.unguarded(sys.stderr)),
            transient=True,
            # Standard output may be a file, so rich must not redirect it to the terminal.
            redirect_stdout=False,
            redirect_stderr=False,
        )
        self._live.start()
        StatusLine._visible = True


def _spinner(text: str) -> Spinner:
    from rich.spinner import Spinner
    from rich.text import Text

    return Spinner("dots", text=Text(escapes.escape(text)))
