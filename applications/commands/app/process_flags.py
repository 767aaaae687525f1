"""The flags that say how `exec` and `run` start their command. This module must load quickly."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.projects import targets
from holdfast.cli import session

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.sessions_pb2 import ExecOverrides
    from holdfast.cli.session import ClusterTarget


def _absolute(path: str) -> str:
    if path and not path.startswith("/"):
        raise ValueError(f'"{path}" is not an absolute path')
    return path


no_tty = click.option(
    "-T", "--no-tty", is_flag=True, help="Allocate no TTY, although the input is a terminal."
)
env = click.option(
    "-e",
    "--env",
    multiple=True,
    help="Variable to set for this command, as KEY=VALUE, or as KEY for its value here. May be"
    " repeated.",
)
user = click.option(
    "-u", "--user", default="", help="User to run as: a name or a UID, optionally with :GROUP."
)
workdir = click.option(
    "-w", "--workdir", type=_absolute, default="", metavar="PATH", help="Directory to start in."
)


def docker_streams(function: Callable[..., None]) -> Callable[..., None]:
    """Add Compose's -i, -t and -T as `interactive`, `tty` and `no_tty`."""
    for option in (
        click.option("-T", "--no-tty", "--no-TTY", "no_tty", is_flag=True, help="Allocate no TTY."),
        click.option(
            "-t", "--tty", type=bool, default=True, help="Give a terminal a TTY, as by default."
        ),
        click.option(
            "-i", "--interactive", type=bool, default=True, help="Pass input on, as by default."
        ),
    ):
        function = option(function)
    return function


def announce(target: ClusterTarget, namespace: str, subject: str) -> None:
    """Name the target on a terminal. In a script, standard error belongs to the program."""
    if sys.stderr.isatty():
        session.announce(target, namespace, subject)


def attachment(*, no_tty: bool, interactive: bool = True) -> dict[str, bool]:
    """Return how to attach. As in Compose, input is passed on, and a terminal gets a TTY."""
    is_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    return {"stdin": interactive, "tty": is_terminal and interactive and not no_tty, "quiet": True}


def variables(words: Iterable[str]) -> dict[str, str]:
    """Return the variables of -e. One without a value has that of the shell or `.env`, if any."""
    found = {}
    for word in words:
        name, equals, value = word.partition("=")
        if not name:
            raise click.UsageError("--env: the name of a variable is missing")
        if equals:
            found[name] = value
            continue
        options = targets.load_options()
        outline = targets.read_outline(options)
        if name in (known := outline.variables if outline else options.environment):
            found[name] = known[name]
    return found


def overrides(
    env: Iterable[str],
    user: str,
    workdir: str,
    *,
    detach: bool = False,
) -> ExecOverrides | None:
    """Return what the flags of `exec` change, or None if nothing."""
    from holdfast.api.rpc.v1.sessions_pb2 import ExecOverrides

    entries = map("=".join, variables(env).items())
    wanted = ExecOverrides(user=user, env=entries, working_dir=workdir, detach=detach)
    return wanted if wanted.ByteSize() else None
