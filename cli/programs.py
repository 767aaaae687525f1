"""Start Holdfast's other programs, such as `holdfast control`, from the command line.

The programs are executed, never imported, and parse their own flags. This keeps the command line's
start-up fast and lets the import rules keep the programs apart.
"""

from __future__ import annotations

import os
import sys
import time
from itertools import pairwise
from pathlib import Path
from typing import NoReturn

import click

from holdfast.cli import client_only
from holdfast.cli.program_table import PROGRAMS


def command(name: str) -> click.Command:
    """Return a click command that replaces this process with the named program."""

    @click.command(
        name,
        help=PROGRAMS[name].summary,
        add_help_option=False,
        context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
    )
    @click.argument("arguments", metavar="[ARG...]", nargs=-1, type=click.UNPROCESSED)
    def exec_program(arguments: tuple[str, ...]) -> NoReturn:
        _require_mounts(PROGRAMS[name].dir_flag, arguments)
        os.execve(sys.executable, program_argv(name, arguments), program_environment())

    return exec_program


def _require_mounts(flag: str, arguments: tuple[str, ...]) -> None:
    """Raise ApiError if the program would write beneath the mount point of a missing disk."""
    from holdfast.api.errors import ApiError, Reason
    from holdfast.system.files import configured_mounts

    words = [word for argument in arguments for word in argument.split("=", 1)]
    directories = [Path(value) for name, value in pairwise(words) if name == flag]
    if absent := configured_mounts.missing(directories):
        raise ApiError(Reason.UNAVAILABLE, f"{absent[0].problem}: mount it first")


def program_argv(name: str, arguments: tuple[str, ...]) -> list[str]:
    """Return the argument vector that runs the program `holdfast.<name>`."""
    return module_argv(f"holdfast.{name}", arguments)


def program_environment() -> dict[str, str]:
    """Return the environment of a long-running program."""
    # The columns of each instruction take megabytes, and only underline words in tracebacks.
    return {"PYTHONNODEBUGRANGES": "1", **os.environ}


def module_argv(module: str, arguments: tuple[str, ...]) -> list[str]:
    """Return the argument vector that runs a module with this Python.

    `-P` keeps the current folder off the module path. It shares a word with `-m`, because every
    release recognizes a running program by the third word of its command line.

    Raises click.ClickException in the client-only wheel, which has no other programs.
    """
    if client_only.is_client_only():
        raise click.ClickException(client_only.missing_part_message())
    return [sys.executable, "-Pm", module, *arguments]


def successor_cluster_id() -> str:
    """Return a new ID for a cluster that is created from another cluster's data."""
    import secrets

    from holdfast.api.client import cluster_ids

    return cluster_ids.successor_id(time.time(), secrets.randbits(128))
