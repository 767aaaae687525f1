"""Entry point of `holdfast gateway`: parse the flags and run the gateway until it is signalled.

SIGTERM and SIGINT stop the program and leave HAProxy serving. A gateway that is no longer needed
stops HAProxy and exits with code 0. An error exits with code 1, and a command line that cannot be
parsed with code 2.
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import click

import holdfast.system.process.logs as logs  # before whatever imports structlog
from holdfast.api.errors import ApiError
from holdfast.gateway.main import GatewayConfig, cleanup, run
from holdfast.system.packages.outside_programs import HAPROXY
from holdfast.system.process.concurrency import in_background, run_until_signal
from holdfast.system.process.flags import PATH, SETTINGS, ProgramCommand
from holdfast.system.process.gc_scheduler import GcScheduler


@click.command("gateway", cls=ProgramCommand, context_settings=SETTINGS)
@click.option("--name", required=True, help="Name of the node on this machine.")
@click.option(
    "--dir",
    type=PATH,
    required=True,
    help="Data directory of the node. The gateway uses only DIR/gateway.",
)
@click.option(
    "--haproxy",
    metavar="PATH",
    help="HAProxy's executable. Defaults to the machine's if that is 3.0.x, otherwise to"
    " the included copy if there is one.",
)
@click.option(
    "--log-level",
    default="info",
    show_default=True,
    help="Minimum level of log messages: debug, info, warning or error.",
)
@click.option(
    "--cleanup", is_flag=True, help="Stop HAProxy and erase its routes and keys, then exit."
)
def command(**given: Any) -> None:
    """Run the gateway, which serves Ingresses and Gateways with HAProxy."""
    flags = SimpleNamespace(**given)
    haproxy = flags.haproxy or HAPROXY.name
    config = GatewayConfig(flags.name, Path(flags.dir).absolute(), haproxy)
    try:
        logs.configure("gateway", flags.log_level)
        # Not uvloop, which cannot drop the supplementary groups of a child process.
        asyncio.run(cleanup(config) if flags.cleanup else run_until_signal(_run_with_gc(config)))
    except (ApiError, OSError, ValueError) as error:
        sys.stderr.write(f"error: {error}\n")
        raise click.exceptions.Exit(1) from None


async def _run_with_gc(config: GatewayConfig) -> None:
    # With many routes, Python's own full collections would delay an update.
    gc_scheduler = GcScheduler()
    gc_scheduler.finish_startup()
    async with in_background(gc_scheduler.run()):
        await run(config)


if __name__ == "__main__":
    sys.exit(command.run(sys.argv[1:]))
