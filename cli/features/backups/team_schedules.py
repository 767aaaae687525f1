"""Sets, shows and removes a namespace's own schedule, for `holdfast backup schedule`."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import click

from holdfast.api.backups.v1.backups_pb2 import BackupSchedule
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.kinds.cells import duration
from holdfast.api.rpc.v1.backups_pb2 import TeamScheduleChange, TeamScheduleRequest
from holdfast.api.values import times
from holdfast.cli import session
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.backups.v1.backups_pb2 import BackupScheduleSpec
    from holdfast.api.client import Client


async def write(client: Client, spec: BackupScheduleSpec, name: str, *, replace: bool) -> None:
    """Create or replace the schedule. `name` is the one that the user gave, if any."""
    result = "created"
    try:
        schedule = await _call(client, "SetTeamSchedule", TeamScheduleChange(spec=spec))
    except ApiError as error:
        if error.reason is not Reason.ALREADY_EXISTS:
            raise
        if not replace:
            raise ApiError(error.reason, f"{error.message}; add --replace") from None
        change, result = TeamScheduleChange(spec=spec, replace=True), "replaced"
        schedule = await _call(client, "SetTeamSchedule", change)
    click.echo(f"backupschedule.holdfast.dev/{schedule.metadata.name} {result}")
    if name not in ("", schedule.metadata.name):
        session.warn(f'a team has one schedule for its namespace, so the name "{name}" is not used')


async def remove(client: Client, namespace: str) -> None:
    """Delete the schedule."""
    schedule = await _call(client, "DeleteTeamSchedule", TeamScheduleRequest(namespace=namespace))
    click.echo(f"backupschedule.holdfast.dev/{schedule.metadata.name} removed; its backups stay")


async def show(client: Client, namespace: str) -> None:
    """Print the schedule's settings and its state."""
    schedule = await _call(client, "GetTeamSchedule", TeamScheduleRequest(namespace=namespace))
    spec, status, template = schedule.spec, schedule.status, schedule.spec.template
    age_s, failure = spec.retention.maxAgeSeconds, backups.failed_condition(schedule)
    kept = format_count(spec.retention.count, "backup")
    newest = f"{status.lastSuccessfulBackup}, {times.time_text(status.lastSuccessfulTime.seconds)}"
    next_at = status.nextScheduleTime.seconds
    rows = [
        ("Name", schedule.metadata.name),
        ("Cron", f"{spec.schedule} ({spec.timeZone or 'UTC'})"),
        ("Keeps", f"{kept}, for at most {duration(age_s)}" if age_s else kept),
        ("Repository", template.repository),
        ("Max pause", f"{backups.pause_limit_s(template)}s"),
        ("Excluded", ", ".join(template.excludedClaims)),
        *(("Before", shlex.join(hook.before)) for hook in template.hooks),
        *(("After", shlex.join(hook.after)) for hook in template.hooks),
        ("Set by", status.creator.username),
        ("Newest", newest if status.lastSuccessfulBackup else "none yet"),
        ("Next", "suspended" if spec.suspend else next_at and times.time_text(next_at)),
        ("Problem", failure.message if failure else ""),
    ]
    for title, text in rows:
        if text:
            click.echo(f"{title + ':':<12}{text}")


async def _call(client: Client, method: str, request: Message) -> BackupSchedule:
    path = f"/holdfast.api.rpc.v1.Backups/{method}"
    return await session.call(client, path, request, BackupSchedule, "backup schedule -n")
