"""`holdfast app status`: the release, hosts, services, volumes and machines on one screen."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

import click

from holdfast.api.kinds import cells
from holdfast.api.rpc.v1 import applications_pb2 as wire
from holdfast.api.values import quantity
from holdfast.api.values.names import HUB, STORED_IMAGES
from holdfast.applications.commands.app import machines, maintenance, releases
from holdfast.applications.commands.app.selection import with_application
from holdfast.applications.commands.projects import completers
from holdfast.applications.commands.releases import port_text
from holdfast.applications.model import losses, records
from holdfast.applications.operations import operations, status
from holdfast.cli.output import reports
from holdfast.system.text import escapes
from holdfast.system.text.phrases import size_text

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import (
        ApplicationReport,
        ReportedService,
        ReportedVolume,
    )
    from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage
    from holdfast.applications.operations.client import ApplicationClient

_PARTS = (
    wire.REPORT_STATES,
    wire.REPORT_HOSTS,
    wire.REPORT_NODE_PORTS,
    wire.REPORT_VOLUMES,
    wire.REPORT_RELEASES,
    wire.REPORT_MACHINES,
)
_MACHINES_MAX = 5


@click.command("status")
@completers.services_argument
@reports.flag
@with_application
async def command(application: ApplicationClient, wanted: Sequence[str], *, as_json: bool) -> None:
    """Show what runs where, what is wrong, and what the loss of each machine would do."""
    report = await status.report(application, *_PARTS, services=wanted)
    usages, now = await status.measure(application, report.volumes), time.time()
    services = [each for each in report.services if each.is_chosen]
    if as_json:
        reports.print_json(_to_json(application, report, services, usages))
        return
    for line in _heading(application, report, now):
        click.echo(escapes.printable(line))
    if services:
        click.echo()
        header = ["SERVICE", "STATE", "READY", "RESTARTS", "UPTIME", "IMAGE", "MACHINES"]
        reports.print_table(header, [_service_row(each, now) for each in services])
    if report.volumes:
        click.echo()
        header = ["VOLUME", "USED", "FREE", "FULL", "SERVICES", "MACHINE"]
        reports.print_table(header, [*map(_volume_row, report.volumes, usages)])
    if report.machines:
        click.echo()
        machines.print_losses(report, now)
    if notes := [*_notes(application, report, services, usages)]:
        click.echo("\n".join(("", *map(escapes.printable, notes))))


def _heading(
    application: ApplicationClient, report: ApplicationReport, now: float
) -> Iterator[str]:
    yield f"{application.title} in namespace {application.namespace}"
    if report.HasField("release"):
        release = report.release
        age, author = cells.age(operations.time_of(release), now), operations.author_of(release)
        subject = f"release {release.status.number} ({release.status.phase})"
        yield f"{subject}, {age} ago by {author}: {release.spec.message or release.spec.summary}"
    yield from dict.fromkeys(map(maintenance.describe, report.hosts))
    yield from port_text.lines(report.ports, application.flags)


def _service_row(service: ReportedService, now: float) -> list[str]:
    state = service.status
    return [
        service.name,
        state.state,
        f"{state.ready}/{state.replicas}" if state.HasField("replicas") else "-",
        str(state.restarts),
        cells.duration(now - state.started_at) if state.started_at else "-",
        _short_image(service.image),
        cells.joined(service.machines, _MACHINES_MAX) if service.machines else "-",
    ]


def _short_image(image: str) -> str:
    """Return an image as a description would name it."""
    name, _, digest = image.partition("@")
    if name.startswith(STORED_IMAGES):
        return name.rpartition("/")[2]
    name = name.removeprefix(f"{HUB}/").removeprefix("library/")
    return name if ":" in name.rpartition("/")[2] or not digest else f"{name}@{digest[:19]}"


def _volume_row(volume: ReportedVolume, usage: ClaimUsage) -> list[str]:
    percent = status.percent_full(usage)
    limit = "the disk" if usage.shares_disk else size_text(usage.capacity_bytes)
    return [
        volume.name,
        size_text(usage.used_bytes) if usage.HasField("used_bytes") else "-",
        "-" if percent is None else size_text(usage.available_bytes),
        "-" if percent is None else f"{percent}% of {limit}",
        ", ".join(volume.services) or "<none>",
        volume.machine or ("<replicated>" if volume.is_replicated else "-"),
    ]


def _notes(
    application: ApplicationClient,
    report: ApplicationReport,
    services: Sequence[ReportedService],
    usages: Sequence[ClaimUsage],
) -> Iterator[str]:
    if not services:
        yield "It has no services. The next deploy starts them."
    if report.newest_release.status.phase in records.FAILING:
        yield records.describe_failure(report.newest_release)
    for service in (each for each in services if each.status.problem):
        workload = f"{service.workload_kind.lower()}/{service.workload_name}"
        yield f"{service.name}: {service.status.problem}"
        yield f"  More: holdfast why {workload} {application.namespace_flags}"
    yield from filter(None, (losses.kept_together(each, application.flags) for each in services))
    for usage in (each for each in usages if each.unknown):
        yield f"The usage of {usage.claim} is unknown: {usage.unknown}"


def _to_json(
    application: ApplicationClient,
    report: ApplicationReport,
    services: Sequence[ReportedService],
    usages: Sequence[ClaimUsage],
) -> dict[str, object]:
    release, newest = (
        releases.to_json(each) if each.status.number else None
        for each in (report.release, report.newest_release)
    )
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
        "ports": [*map(port_text.to_json, report.ports)],
        "services": [
            {
                "name": each.name,
                "state": each.status.state,
                "ready": each.status.ready,
                "replicas": each.status.replicas if each.status.HasField("replicas") else None,
                "restarts": each.status.restarts,
                "startedAt": reports.time_of(each.status.started_at),
                "image": each.image,
                "schedule": each.schedule or None,
                "problem": each.status.problem or None,
                "machines": [*each.machines],
            }
            for each in services
        ],
        "volumes": [*map(_volume_json, report.volumes, usages)],
        "machines": [machines.to_json(each, time.time()) for each in report.machines],
    }


def _volume_json(volume: ReportedVolume, usage: ClaimUsage) -> dict[str, object]:
    percent = status.percent_full(usage)
    is_known = percent is not None
    return {
        "name": volume.name,
        "services": [*volume.services],
        "sizeBytes": quantity.to_int(volume.size) if volume.size else 0,
        "usedBytes": usage.used_bytes if usage.HasField("used_bytes") else None,
        "availableBytes": usage.available_bytes if is_known else None,
        "capacityBytes": usage.capacity_bytes if is_known else None,
        "percentFull": percent,
        "sharesDisk": usage.shares_disk if is_known else None,
        "unknown": usage.unknown or None,
        "machine": volume.machine or None,
        "replicated": volume.is_replicated,
    }
