"""`holdfast app releases`: the history of an application, and the releases that wait."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import click

from holdfast.api.kinds import cells
from holdfast.applications.commands.app.selection import with_application
from holdfast.applications.model import records
from holdfast.applications.model.records import TASKS, ReleasePhase
from holdfast.applications.operations import operations
from holdfast.cli.output import reports

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.applications.operations.client import ApplicationClient


@click.command("releases")
@reports.flag
@with_application
async def list_releases(application: ApplicationClient, *, as_json: bool) -> None:
    """List the last releases, with their commits and authors, and those that wait."""
    releases = [] if application.stored is None else await application.releases()
    queue = [each for each in releases if not (each.status.number or records.is_finished(each))]
    queue.sort(key=lambda each: each.metadata.creationTimestamp.seconds)
    history = records.history(releases)
    if not (history or queue):
        await application.check_changeable()
    if as_json:
        current = records.in_effect(history)
        listed = (*history, *queue)
        reports.print_items([to_json(each) | {"inEffect": each is current} for each in listed])
        return
    if not (history or queue):
        click.echo("No releases found. The next `holdfast deploy` makes the first.", err=True)
        return
    rows = [
        [
            str(each.status.number or "<none>"),
            each.status.phase or ReleasePhase.QUEUED,
            cells.age(operations.time_of(each), time.time()),
            operations.author_of(each),
            each.spec.commit or "<none>",
            ": ".join(filter(None, (each.spec.summary, each.spec.message, each.status.message))),
        ]
        for each in (*history, *queue)
    ]
    reports.print_table(["RELEASE", "STATUS", "AGE", "AUTHOR", "COMMIT", "DESCRIPTION"], rows)
    if history and (status := history[-1].status).phase == ReleasePhase.RELEASING:
        step = status.steps[status.step]
        if task := TASKS.get(step.purpose):
            cancel = f"holdfast delete job {step.objects[-1].name} {application.namespace_flags}"
            running = f"Release {status.number} is running its {task.noun}"
            click.echo(f"{running}. To end both: {cancel}", err=True)


def to_json(release: ApplicationRelease) -> dict[str, object]:
    """Return a release as an item of a report."""
    spec, status = release.spec, release.status
    return {
        "name": release.metadata.name,
        "number": status.number or None,
        "status": status.phase or ReleasePhase.QUEUED,
        "time": reports.time_of(operations.time_of(release).seconds),
        "author": operations.author_of(release),
        "commit": spec.commit,
        "summary": spec.summary,
        "message": spec.message,
        "error": status.message if status.phase in records.FAILING else "",
        "warnings": [*status.warnings],
    }
