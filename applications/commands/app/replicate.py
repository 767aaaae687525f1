"""`holdfast app replicate`: make an application survive the loss of any one machine."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import cells
from holdfast.applications.commands.app import machines
from holdfast.applications.commands.app.selection import changing_application
from holdfast.applications.model import losses
from holdfast.applications.operations import replication
from holdfast.cli import confirmation
from holdfast.cli.progress import StatusLine
from holdfast.system.text import escapes
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ApplicationReport
    from holdfast.applications.model.replication import VolumeConversion
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.replication import PreparedReplication


@click.command("replicate")
@click.option("--undo", is_flag=True, help="Move the volumes back to the disk of one machine.")
@click.option("--dry-run", is_flag=True, help="Only print the plan.")
@confirmation.yes_flag
@changing_application
async def command(application: ApplicationClient, *, undo: bool, dry_run: bool, yes: bool) -> None:
    """Make the application survive the loss of any one machine.

    Its volumes move into the storage pool, and its replicas spread over the machines. The services
    that have volumes stop briefly, so it shows its plan and asks first. Later deploys keep the
    result, and create new volumes in the pool. If it is interrupted, run it again.

    It exits with 1 if something would still stay down while a machine is.
    """
    async with StatusLine("planning") as line:
        for move in (started := await replication.unfinished_moves(application)):
            cancel = f"holdfast volume cancel {move.metadata.name} {application.namespace_flags}"
            line.echo(f"{move.spec.claimName} is being moved already. To end that: {cancel}")
        if started and dry_run:
            return
        for error in await replication.follow(application, started, line):
            line.echo(error.message)
        prepared = await replication.prepare(application, line, is_undo=undo)
    for text in _plan_lines(application, prepared):
        click.echo(escapes.printable(text))
    if dry_run:
        return
    if prepared.plan.conversions or prepared.plan.spread:
        confirmation.confirm("Go on?", yes=yes, action="carry out the plan")
    async with StatusLine("starting") as line:
        await replication.carry_out(application, prepared, line)
    report = await replication.report(application)
    if report.machines:
        machines.print_losses(report, time.time())
    if not undo and any(map(losses.is_fatal, report.machines)):
        message = f"the {application.title} does not survive every machine yet"
        raise ApiError(Reason.NOT_READY, "\n  ".join((message, *_advice(report))))


def _plan_lines(application: ApplicationClient, prepared: PreparedReplication) -> Iterator[str]:
    plan = prepared.plan
    rows = {each.claim: _conversion_text(prepared, each) for each in plan.conversions}
    steps = [*rows.items(), *((name, "spreads its pods over the machines") for name in plan.spread)]
    column = max((len(name) for name, _ in steps), default=0)
    yield "Plan:" if steps else "There is nothing to move."
    yield from (f"  {name:{column}}  {text}" for name, text in steps)
    if plan.paused:
        yield "  Downtime: the data is copied while the services run. Then these stop:"
        pause = cells.duration(prepared.pause_s)
        yield from (f"    {losses.listed(group)}, for about {pause}" for group in plan.pauses)
    elif steps:
        yield "  Downtime: none. The pods are replaced one at a time."
    for name, grace_s in prepared.slow_stops.items():
        yield (
            f"  {name} may take {cells.duration(grace_s)} to stop, which prolongs that. To stop it"
            f" first: holdfast app stop {name} {application.flags}"
        )
    yield from (f"  {remark}" for remark in plan.remarks)


def _conversion_text(prepared: PreparedReplication, conversion: VolumeConversion) -> str:
    if prepared.is_undo:
        return f"moves to the disk of {prepared.plan.machine}"
    size = next(each.size for each in prepared.report.volumes if each.name == conversion.claim)
    used = size_text(prepared.usages[conversion.claim].used_bytes)
    text = "becomes replicated" + ", and shared by all machines" * conversion.is_shared
    text += f"; holds {used} of at most {conversion.size or size}"
    if conversion.unshareable:
        text += f"; has {conversion.unshareable}, so its pods stay on one machine"
    return text


def _advice(report: ApplicationReport) -> Iterator[str]:
    reasons = {each.reason for machine in report.machines for each in machine.outages}
    if losses.OutageReason.NO_OTHER_MACHINE in reasons:
        yield (
            "If no other machine fits a service, look for a path of its machine, a placement"
            " constraint, or more CPU or memory than the others have free."
        )
    if any(each.ports_lost for each in report.machines):
        yield "To open a port on every machine, write it with `mode: ingress`."
