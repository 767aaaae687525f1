"""Ask the user before a step that cannot be undone. Every command that asks does it here.

Only a terminal can answer. Without one, a command needs `--yes`: neither the missing terminal nor
whatever a pipe happens to hold counts as consent.

A question blocks, also in a coroutine. The user may take any time, because a client replaces a
connection that it could not keep alive meanwhile.
"""

from __future__ import annotations

import contextlib
import signal
import sys
import threading
from collections.abc import Iterator, Mapping

import click

yes_flag = click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")


def confirm(question: str, *, yes: bool, action: str, flag: str = "--yes") -> None:
    """Return if the user agrees, or has given `flag`. Call it before the first change.

    `action` completes "add --yes to", as in "delete the data". Raises click.UsageError if there is
    no terminal, and click.Abort if the answer is no.
    """
    if yes:
        return
    if not can_ask():
        raise click.UsageError(f"nothing was changed: add {flag} to {action}")
    with _interruptible():
        click.confirm(question, abort=True, err=True)


def choose(question: str, answers: Mapping[str, str], *, rejection: str) -> str:
    """Ask until the user types one of the keys of `answers`, and return it. There is no default.

    The values say what each answer does. Raises click.UsageError with `rejection`, which names
    a flag for each answer, if there is no terminal, and click.Abort at Ctrl-C or Ctrl-D.
    """
    if not can_ask():
        raise click.UsageError(f"nothing was changed: {rejection}")
    width = max(map(len, answers))
    lines = (f"  {answer:{width}}  {effect}" for answer, effect in answers.items())
    click.echo("\n".join((question, *lines)), err=True)
    with _interruptible():
        return str(click.prompt("Answer", type=click.Choice(list(answers)), err=True))


def can_ask() -> bool:
    """Return whether standard input is a terminal."""
    return sys.stdin is not None and sys.stdin.isatty()


@contextlib.contextmanager
def _interruptible() -> Iterator[None]:
    """Let Ctrl-C end a question. asyncio's handler would only cancel the task after the answer."""
    with contextlib.ExitStack() as stack:
        if threading.current_thread() is threading.main_thread():
            previous = signal.signal(signal.SIGINT, signal.default_int_handler)
            stack.callback(signal.signal, signal.SIGINT, previous)
        yield
