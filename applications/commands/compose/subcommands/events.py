"""`holdfast compose events`, which derives Docker's container events from the pods."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.app.logs import seconds_ago
from holdfast.applications.commands.compose import (
    container_events,
    formats,
    invocation,
    service_selection,
)
from holdfast.applications.commands.compose.container_events import ContainerEvent
from holdfast.system.text import escapes

if TYPE_CHECKING:
    from holdfast.applications.commands.compose.snapshots import ProjectWatch
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.containers import ProjectContainer

_Containers = Mapping[str, "ProjectContainer"]
"""By the UIDs of their pods."""


def _unix_time(text: str) -> float:
    return time.time() - seconds_ago(text)


@click.command("events")
@invocation.services_argument
@click.option("--json", "as_json", is_flag=True, help="Print each event as a JSON object.")
@click.option(
    "--since",
    type=_unix_time,
    metavar="TIME",
    help="Begin with what the present pods have recorded since a time, or for a duration.",
)
@click.option("--until", type=_unix_time, metavar="TIME", help="End at this time. See --since.")
@invocation.on_project
async def command(
    cluster: ApplicationClient,
    services: Sequence[str],
    since: float | None,
    until: float | None,
    *,
    as_json: bool,
) -> None:
    """Follow the creations, starts, exits and removals of containers until you press Ctrl-C."""
    from holdfast.applications.commands.compose import snapshots

    known = _by_uid((await service_selection.select(cluster, services)).containers(), services)
    past = [
        (event.recorded_at, container, event)
        for container in known.values()
        for event in container_events.between(None, container)
        if since is not None and event.recorded_at is not None
        if int(since) <= event.recorded_at <= (until or event.recorded_at)
    ]
    for at, container, event in sorted(past, key=lambda each: each[0]):
        click.echo(_format(container, event, at, as_json=as_json))
    async with snapshots.watching(cluster) as watch:
        while until is None or time.time() < until:
            snapshot = watch.snapshot
            known = _report(known, _by_uid(snapshot.containers, services), watch, as_json=as_json)
            await watch.next(snapshot, None if until is None else max(0, until - time.time()))


def _by_uid(containers: Iterable[ProjectContainer], services: Sequence[str]) -> _Containers:
    chosen = (each for each in containers if not services or each.service in services)
    return {each.pod.metadata.uid: each for each in chosen if each.pod}


def _report(
    known: _Containers, listed: _Containers, watch: ProjectWatch, *, as_json: bool
) -> _Containers:
    """Print what has happened, and return the containers that are left.

    A known one keeps its name although its number may change, and may outlive its service.
    """
    left, pods = {}, watch.snapshot.pods
    for uid, container in {**listed, **known}.items():
        live = container.as_in(pods)
        last = live or container.as_in(watch.deleted_pods) or container
        events = [*container_events.between(known.get(uid), last)]
        if live is None:
            events.append(ContainerEvent("destroy"))
        else:
            left[uid] = live
        for event in events:
            click.echo(_format(last, event, time.time(), as_json=as_json))
    return left


def _format(container: ProjectContainer, event: ContainerEvent, at: float, *, as_json: bool) -> str:
    assert container.pod is not None
    moment, pod = datetime.fromtimestamp(at).astimezone(), container.pod.metadata.name
    attributes = {} if event.exit_code is None else {"exitCode": str(event.exit_code)}
    attributes |= {"image": container.spec.image, "name": container.name}
    if as_json:
        fields = {"action": event.action, "attributes": attributes, "id": pod}
        fields |= {"service": container.service, "time": moment.isoformat(), "type": "container"}
        return formats.compact_json(fields)
    listed = ", ".join(f"{key}={value}" for key, value in attributes.items())
    line = f"{moment:%Y-%m-%d %H:%M:%S.%f} container {event.action} {pod} ({listed})"
    return escapes.printable(line)
