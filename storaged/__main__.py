"""Entry point of `holdfast storaged`: parse the flags and run the daemon until it is signalled.

SIGTERM and SIGINT stop the program, and leave Ceph's servers running and the volumes mounted. Once
the pool has been deleted, it exits with code 0. An error exits with code 1, and a command line that
cannot be parsed with code 2.
"""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

import click

import holdfast.system.process.logs as logs  # before whatever imports structlog
from holdfast.api.errors import ApiError
from holdfast.storaged import main
from holdfast.storaged.commands import EngineError
from holdfast.system.process.concurrency import run_until_signal
from holdfast.system.process.flags import PATH, SETTINGS, ProgramCommand


@click.command("storaged", cls=ProgramCommand, context_settings=SETTINGS)
@click.option("--name", required=True, help="Name of the node on this machine.")
@click.option("--dir", "directory", type=PATH, required=True, help="Data directory of the node.")
@click.option(
    "--log-level",
    default="info",
    show_default=True,
    help="Minimum level of log messages: debug, info, warning or error.",
)
@click.option(
    "--cleanup",
    type=click.Choice(["unmount", "stop", "erase"]),
    help="Unmount all replicated volumes, then exit. With stop, also stop the pool's servers. With"
    " erase, also delete this node's copies of the pool's data.",
)
def command(name: str, directory: str, log_level: str, cleanup: str | None) -> None:
    """Run the storage daemon, which keeps replicated volumes with Ceph."""
    path = Path(directory).resolve()
    os.umask(0o077)
    try:
        logs.configure("storaged", log_level)
        if cleanup:
            asyncio.run(main.cleanup(name, path, cleanup))
        else:
            asyncio.run(run_until_signal(main.run(name, path)))
    except (ApiError, EngineError, OSError, ValueError) as error:
        sys.stderr.write(f"error: {error}\n")
        raise click.exceptions.Exit(1) from None


if __name__ == "__main__":
    sys.exit(command.run(sys.argv[1:]))
