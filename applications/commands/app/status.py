"""`holdfast app status`: the release, the hosts, the services and the volumes on one screen."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.kinds import cells
from holdfast.api.values.names import HUB, STORED_IMAGES
from holdfast.applications.commands.app import maintenance, releases
from holdfast.applications.commands.app.selection import with_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.model import records
from holdfast.applications.operations import operations
from holdfast.cli.output import reports
from holdfast.system.text import escapes
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient
    from holdfast.applications.operations.status import (
        ApplicationReport,
        ServiceReport,
        VolumeReport,
    )


@click.command("status")
@completers.services_argument
@reports.flag
@with_application
async def command(application: ApplicationClient, wanted: Sequence[str], *, as_json: bool) -> None:
    """Show what runs, what is wrong, and how full each volume is."""
    from holdfast.applications.operations import status

    report, now = await status.report(application, wanted), time.time()
    if as_json:
        reports.print_json(_to_json(application, report))
        return
    for line in _heading(application, report, now):
        click.echo(escapes.printable(line))
    if report.services:
        click.echo()
        header = ["SERVICE", "STATE", "READY", "RESTARTS", "UPTIME", "IMAGE"]
        reports.print_table(header, [_service_row(each, now) for each in report.services])
    if report.volumes:
        click.echo()
        header = ["VOLUME", "USED", "FREE", "FULL", "SERVICES"]
        reports.print_table(header, [*map(_volume_row, report.volumes)])
    if notes := [*_notes(application, report)]:
        click.echo("\n".join(("", *map(escapes.printable, notes))))


def _heading(
    application: ApplicationClient, report: ApplicationReport, now: float
) -> Iterator[str]:
    yield f"{application.title} in namespace {application.namespace}"
    if (release := report.release) is not None:
        age, author = cells.age(operations.time_of(release), now), operations.author_of(release)
        subject = f"release {release.status.number} ({release.status.phase})"
        yield f"{subject}, {age} ago by {author}: {release.spec.message or release.spec.summary}"
    yield from dict.fromkeys(map(maintenance.describe, report.hosts))


def _service_row(service: ServiceReport, now: float) -> list[str]:
    return [
        service.name,
        service.state,
        "-" if service.replicas is None else f"{service.ready}/{service.replicas}",
        str(service.restarts),
        cells.duration(now - service.started_at) if service.started_at else "-",
        _short_image(service.image),
    ]


def _short_image(image: str) -> str:
    """Return an image as a description would name it."""
    name, _, digest = image.partition("@")
    if name.startswith(STORED_IMAGES):
        return name.rpartition("/")[2]
    name = name.removeprefix(f"{HUB}/").removeprefix("library/")
    return name if ":" in name.rpartition("/")[2] or not digest else f"{name}@{digest[:19]}"


def _volume_row(volume: VolumeReport) -> list[str]:
    usage, percent = volume.usage, volume.percent_full
    limit = "the disk" if usage.shares_disk else size_text(usage.capacity_bytes)
    return [
        volume.name,
        size_text(usage.used_bytes) if usage.HasField("used_bytes") else "-",
        "-" if percent is None else size_text(usage.available_bytes),
        "-" if percent is None else f"{percent}% of {limit}",
        ", ".join(volume.services) or "<none>",
    ]


def _notes(application: ApplicationClient, report: ApplicationReport) -> Iterator[str]:
    if not report.services:
        yield "It has no services. The next deploy starts them."
    if (newest := report.newest) is not None and newest.status.phase in records.FAILING:
        yield records.describe_failure(newest)
    for service in (each for each in report.services if each.problem):
        yield f"{service.name}: {service.problem}"
        yield f"  More: holdfast why {service.workload} {application.namespace_flags}"
    for volume in (each for each in report.volumes if each.usage.unknown):
        yield f"The usage of {volume.name} is unknown: {volume.usage.unknown}"


def _to_json(application: ApplicationClient, report: ApplicationReport) -> dict[str, object]:
    release, newest = (each and releases.to_json(each) for each in (report.release, report.newest))
    return {
        "application": application.name,
        "namespace": application.namespace,
        "release": release,
        "newestRelease": newest,
        "hosts": [
            {
                "host": each.host,
                "url": each.url,
                "service": each.service,
                "maintenance": each.is_in_maintenance,
                "allowed": [*each.allowed],
            }
            for each in report.hosts
        ],
        "services": [
            {
                "name": each.name,
                "state": each.state,
                "ready": each.ready,
                "replicas": each.replicas,
                "restarts": each.restarts,
                "startedAt": reports.time_of(each.started_at),
                "image": each.image,
                "schedule": each.schedule or None,
                "problem": each.problem or None,
            }
            for each in report.services
        ],
        "volumes": [*map(_volume_json, report.volumes)],
    }


def _volume_json(volume: VolumeReport) -> dict[str, object]:
    usage, is_known = volume.usage, volume.percent_full is not None
    return {
        "name": volume.name,
        "services": [*volume.services],
        "sizeBytes": volume.size_bytes,
        "usedBytes": usage.used_bytes if usage.HasField("used_bytes") else None,
        "availableBytes": usage.available_bytes if is_known else None,
        "capacityBytes": usage.capacity_bytes if is_known else None,
        "percentFull": volume.percent_full,
        "sharesDisk": usage.shares_disk if is_known else None,
        "unknown": usage.unknown or None,
    }
