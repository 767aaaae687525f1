"""Escapes all text that a command prints to a terminal, so that no command can forget to.

`cli.main` installs the guard. Code that draws on the terminal itself asks for the `unguarded`
stream, and escapes its text. Bytes pass unchanged, as `exec` needs; logs use `terminal.LogWriter`.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterator
from typing import Any, TextIO, cast

import click

from holdfast.system.text import escapes


class _EscapingStream:
    """A text stream that escapes what is written to it."""

    def __init__(self, stream: TextIO) -> None:
        self.stream = stream

    def write(self, text: str) -> int:
        self.stream.write(escapes.escape(text))
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


@contextlib.contextmanager
def installed() -> Iterator[None]:
    """Guard standard output and standard error, where they are terminals."""
    with contextlib.ExitStack() as stack:
        for stream, redirect in (
            (sys.stdout, contextlib.redirect_stdout),
            (sys.stderr, contextlib.redirect_stderr),
        ):
            if stream is not None and stream.isatty():
                stack.enter_context(redirect(cast("TextIO", _EscapingStream(stream))))
        yield


def unguarded(stream: TextIO | _EscapingStream) -> TextIO:
    """Return the stream that `sys.stdout` or `sys.stderr` writes to."""
    return stream.stream if isinstance(stream, _EscapingStream) else stream


def echo_colored(text: str) -> None:
    """Print text whose colors are the command's own."""
    lines = map(escapes.escape_colored_line, text.split("\n"))
    click.echo("\n".join(lines), unguarded(sys.stdout))
