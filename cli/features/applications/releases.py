"""`holdfast app releases`: the history of an application, and the releases that wait."""

from __future__ import annotations

import time

import click

from holdfast.api.features.applications import (
    operations,
    records,
)
from holdfast.api.features.applications.client import ApplicationClient
from holdfast.api.features.applications.records import ReleasePhase, StepPurpose
from holdfast.api.kinds import cells
from holdfast.cli.features.applications.selection import (
    with_application,
)
from holdfast.cli.output import reports


@click.command("releases")
@with_application
async def list_releases(application: ApplicationClient) -> None:
    """List the last releases, with their commits and authors, and those that wait."""
    releases = [] if application.stored is None else await application.releases()
    queue = [each for each in releases if not (each.status.number or records.is_finished(each))]
    queue.sort(key=lambda each: each.metadata.creationTimestamp.seconds)
    history = records.history(releases)
    if not (history or queue):
        await application.check_changeable()
        click.echo("No releases found. The next `holdfast deploy` makes the first.", err=True)
        return
    rows = [
        [
            str(each.status.number or "<none>"),
            each.status.phase or ReleasePhase.QUEUED,
            cells.age(operations.time_of(each), time.time()),
            operations.author_of(each),
            each.spec.commit or "<none>",
            ": ".join(filter(None, (each.spec.summary, each.status.message))),
        ]
        for each in (*history, *queue)
    ]
    reports.print_table(["RELEASE", "STATUS", "AGE", "AUTHOR", "COMMIT", "DESCRIPTION"], rows)
    if history and (status := history[-1].status).phase == ReleasePhase.RELEASING:
        step = status.steps[status.step]
        if step.purpose == StepPurpose.COMMAND:
            cancel = f"holdfast delete job {step.objects[-1].name} -n {application.namespace}"
            running = f"Release {status.number} is running its release command"
            click.echo(f"{running}. To end both: {cancel}", err=True)
