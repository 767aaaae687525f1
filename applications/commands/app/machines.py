"""Print what the loss of each machine would do to an application."""

from __future__ import annotations

import shutil
import sys
import textwrap
from typing import TYPE_CHECKING

import click

from holdfast.applications.model import losses
from holdfast.cli.output import reports
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ApplicationReport, ReportedMachine

_TEXT_COLUMNS_MIN = 40


def print_losses(report: ApplicationReport, now: float) -> None:
    """Print a line for each machine. In a terminal, it is wrapped."""
    lines = losses.lines(report, now)
    column = max(len(names) for names, _ in lines)
    width = shutil.get_terminal_size().columns - column - 4
    is_wrapped = sys.stdout.isatty() and width >= _TEXT_COLUMNS_MIN
    click.echo("If a machine is lost:")
    for names, text in lines:
        parts = textwrap.wrap(text, width, break_on_hyphens=False) if is_wrapped else [text]
        for index, part in enumerate(parts):
            click.echo(escapes.printable(f"  {'' if index else names:{column}}  {part}"))


def to_json(machine: ReportedMachine, now: float) -> dict[str, object]:
    """Return a machine's part of `app status -o json`."""
    return {
        "name": machine.name,
        "summary": losses.describe(machine, now),
        "outages": [
            {
                "service": each.service,
                "reason": each.reason,
                "seconds": each.seconds if each.HasField("seconds") else None,
            }
            for each in machine.outages
        ],
        "hostsLost": machine.hosts_lost,
        "hostAddressesLost": [*machine.host_addresses],
        "portsLost": [*machine.ports_lost],
        "newestBackupAt": reports.time_of(machine.backup_at),
    }
