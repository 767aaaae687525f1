"""The flags, the questions and the output of `holdfast repair`."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import click

from holdfast.api.advice.recovery_steps import applicable
from holdfast.api.errors import ApiError, Reason
from holdfast.api.local.recovery_files import PEER_HINTS_MAX
from holdfast.cli import confirmation
from holdfast.cli.features.machines import host, installation, join, releases
from holdfast.cli.features.machines.repair import disks, finders, permissions, preconditions, rounds
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.cli.features.machines.switch import ReleaseSwitcher
from holdfast.system.network import host_addresses, ip_families

_POLL_S = 2.0


@click.command("repair")
@click.option("--dry-run", is_flag=True, help="Only print the problems and the plan.")
@confirmation.yes_flag
@click.option(
    "--address",
    multiple=True,
    metavar="IP",
    help="This machine's new address, if it has several. Repeat it for an IPv6 address.",
)
@click.option(
    "--server",
    multiple=True,
    metavar="IP",
    help="The new address of a control node, if all of them have moved. May be repeated.",
)
@click.option(
    "--token",
    metavar="TOKEN@HOST",
    help="A join token, if the machine needs new credentials. Use - for standard input.",
)
@click.option(
    "--from-backup",
    type=click.Path(exists=True, dir_okay=False, resolve_path=True, path_type=Path),
    help="A file of `holdfast backup save`. It is used only if this control node's data is damaged"
    " and no other can supply it.",
)
@click.option(
    "--replace-original",
    is_flag=True,
    help="If this machine was booted from a copy of a node's disk, let it be that node.",
)
@click.option(
    "--restore-volume-owners",
    is_flag=True,
    help="After a recursive chown or chmod, give the files in built-in volumes the owners and modes"
    " that they had.",
)
def command(
    dry_run: bool,
    yes: bool,
    replace_original: bool,
    restore_volume_owners: bool = False,
    **flags: Any,
) -> None:
    """Find what is wrong on this installed machine, show a plan, and repair it.

    The command works without the API. It moves damaged state to /var/lib/holdfast/set-aside instead
    of deleting it, and changes no volume unless you ask. It succeeds only once the machine works
    again, and you can repeat it after an interruption.
    """
    if os.geteuid():
        raise ApiError(Reason.FORBIDDEN, "only root can repair this machine: use sudo")
    if not finders.is_installed():
        message = "this machine belongs to no installed cluster; `holdfast up` restarts its own"
        raise ApiError(Reason.NOT_FOUND, message)
    if releases.current() and not releases.has_module(
        releases.CURRENT, "cli/features/machines/repair"
    ):
        message = f"this machine runs holdfast {releases.current()}, which has no `repair`"
        raise ApiError(Reason.CONFLICT, message)
    installation.defer_to_current_release()
    options = replace(
        _parse_options(**flags),
        is_replacement=replace_original,
        restores_volume_owners=restore_volume_owners,
    )
    with host.locked():
        if dry_run:
            _show(finders.find_all(options), with_advice=True)
            return
        if releases.ROOT.exists() and not disks.find(options):
            ReleaseSwitcher().recover()
        _repair(options, is_confirmed=yes)


def _parse_options(
    address: Sequence[str], server: Sequence[str], token: str | None, from_backup: Path | None
) -> RepairOptions:
    def parse(flag: str, texts: Sequence[str]) -> tuple[str, ...]:
        if wrong := [text for text in texts if not ip_families.is_routable(text)]:
            raise click.UsageError(f"{flag}: {wrong[0]!r} is not a machine's IP address")
        return tuple(map(ip_families.canonical_address, texts))

    own = parse("--address", address)
    if foreign := [text for text in own if not host_addresses.is_local(text)]:
        raise click.UsageError(f"--address: this machine does not have the address {foreign[0]}")
    if len(server) > PEER_HINTS_MAX:
        raise click.UsageError(f"--server: give at most {PEER_HINTS_MAX} addresses")
    line = sys.stdin.read(join.FILE_BYTES_MAX) if token == "-" else token  # noqa: S105
    target = None if line is None else join.parse_line(line)[0]
    return RepairOptions(own, parse("--server", server), target, from_backup)


def _repair(options: RepairOptions, *, is_confirmed: bool) -> None:
    tried: set[str] = set()
    repaired_at = time.monotonic()
    while found := finders.find_all(options):
        since_s = time.monotonic() - repaired_at
        if planned := rounds.next_repairs(found, tried, since_s):
            _show(planned)
            _confirm(is_confirmed=is_confirmed)
            for repair in planned:
                if repair.perform and repair.action not in tried:
                    tried.add(repair.action)
                    _perform(repair)
            installation.report("checking that the machine works")
            repaired_at = time.monotonic()
        elif rounds.is_stuck(found, tried, since_s):
            _show(
                [Repair(repair.problem, advice=repair.advice) for repair in found], with_advice=True
            )
            raise ApiError(Reason.UNAVAILABLE, "this machine does not work yet")
        else:
            time.sleep(_POLL_S)
    if volumes := permissions.find_volumes(options):
        _show([volumes], with_advice=True)
        click.echo("Holdfast works on this machine, but the programs of these volumes may not.")
    else:
        click.echo("This machine works again." if tried else "Nothing needs repair.")


def _perform(repair: Repair) -> None:
    assert repair.perform
    try:
        repair.perform()
    except (ApiError, OSError):
        if repair.advice:
            _show([replace(repair, perform=None)], with_advice=True)
        raise


def _confirm(*, is_confirmed: bool) -> None:
    try:
        confirmation.confirm("Repair?", yes=is_confirmed, action="repair")
    except click.UsageError as error:  # Exit with 1, as whenever the machine still needs repair.
        raise ApiError(Reason.BAD_REQUEST, error.message) from None


def _show(repairs: Sequence[Repair], *, with_advice: bool = False) -> None:
    is_conditional = any(step.needs for repair in repairs for step in repair.advice)
    holds = preconditions.survey() if with_advice and is_conditional else ()
    for repair in repairs:
        click.echo(f"Problem: {repair.problem}")
        if repair.perform:
            click.echo(f"   Plan: {repair.action}")
        elif with_advice:
            for step in applicable(repair.advice, holds):
                click.echo("\n           ".join((f"   Next: {step.sentence}", *step.commands)))
    if not repairs:
        click.echo("Nothing needs repair.")
