"""Send what the page of an application shows, apart from the health of its services.

It reads no Secret, so a user with the role `view` gets all of it.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import Reason, tolerating
from holdfast.api.rpc.v1 import applications_pb2 as wire
from holdfast.applications.controller.dashboard import requests
from holdfast.applications.model import descriptions, layouts, port_addresses, records
from holdfast.applications.model.records import ReleasePhase, StepPurpose
from holdfast.applications.operations import operations
from holdfast.applications.operations.status import report as report_on
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationSpec,
        ReleaseCrash,
    )

HOSTS_MAX = 100
RELEASES_MAX = 20
TEXT_MAX = 700
"""The most characters of a release's description, commit or failure."""
_PARTS = (
    wire.REPORT_ROLES,
    wire.REPORT_HOSTS,
    wire.REPORT_VOLUMES,
    wire.REPORT_RUNS,
    wire.REPORT_NODE_PORTS,
)
_STEPS: dict[str, str] = {
    StepPurpose.PREPARE: "preparing the volumes and the services that the release command needs",
    StepPurpose.BACKUP: "backing up the namespace",
    StepPurpose.STOP: "stopping the pods whose volumes go to others",
    StepPurpose.COMMAND: "running the release command",
    StepPurpose.ASSETS: "updating the assets",
    StepPurpose.ROLLOUT: "starting the new pods",
    StepPurpose.CHECK: "running the check",
}
_PHASES: dict[str, str] = {
    ReleasePhase.QUEUED: "waiting for its turn",
    ReleasePhase.RESOLVING: "pulling its images",
    ReleasePhase.WATCHING: "it is live, and is still rolled back if its new pods fail",
    ReleasePhase.ROLLING_BACK: "taking its changes back",
}


async def send_summary(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the services' roles, and the addresses, volumes and runs. Raises ApiError."""
    application = await requests.application_in(viewer, fields)
    report = await report_on(application, *_PARTS, omit_forbidden=True)
    requests.check_size(application, report.object_count, report.object_bytes)
    await send(_summarize(report))


async def follow_releases(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the releases, newest first, and again after each change. Raises ApiError."""
    listings = (await requests.application_in(viewer, fields)).follow()
    async with contextlib.aclosing(listings):
        async for releases in listings:
            await send(_describe_releases(releases))


def _summarize(report: wire.ApplicationReport) -> dict[str, Any]:
    hosts = (
        {
            "host": host,
            "url": url.removesuffix("/"),
            "redirect": each.redirect,
            "ingress": each.name,
        }
        for each in report.ingresses
        for host, url in zip(each.hosts, each.urls, strict=True)
    )
    return {
        "services": [
            {
                "name": each.name,
                "names": [*each.services],
                "role": each.role,
                "replicas": each.replicas,
                "isStopped": each.is_stopped,
            }
            for each in report.workloads
        ],
        "mainServices": sorted(each.name for each in report.workloads if each.is_main),
        "hosts": [*islice(hosts, HOSTS_MAX)],
        "ports": [
            {
                "service": each.service,
                "port": f"{each.published}/{each.protocol}",
                "where": port_addresses.describe_row(each),
                "problem": each.problem,
                "needsMove": each.needs_move,
            }
            for each in report.ports[:HOSTS_MAX]
        ],
        "maintenance": [
            {
                "host": each.host,
                "service": each.service,
                "isOn": each.is_in_maintenance,
                "allowed": [*each.allowed],
            }
            for each in report.hosts[:HOSTS_MAX]
        ],
        "directions": [each.directions for each in report.ingresses if each.directions],
        "volumes": [
            {
                "name": each.name,
                "size": each.size,
                "phase": each.phase,
                "services": [*each.workloads],
            }
            for each in report.volumes
            if each.is_own
        ],
        "runs": [
            {
                "job": run.job,
                "command": run.command,
                "status": run.status,
                "created": run.created_at,
            }
            for run in report.runs
        ],
    }


def _describe_releases(releases: Sequence[ApplicationRelease]) -> dict[str, Any]:
    """Return the numbered releases, with three more fields that may be None.

    `previous` is the number that an undo returns to. `request` is the newest release if that has
    no number, because it has yet to begin or was refused. `site` has a site's settings.
    """
    history = records.history(releases)
    previous, current = None, records.in_effect(history)
    with tolerating(Reason.NOT_FOUND, Reason.CONFLICT):
        previous = operations.undoing(history).spec.undo.target
    changing = (each for each in releases if each.status.phase != ReleasePhase.UNCHANGED)
    newest = max(changing, key=_recency, default=None)
    undone_by = records.undone_by(history)
    return {
        "releases": [
            _row_of(each, current) | {"undoneBy": undone_by.get(each.status.number, 0)}
            for each in reversed(history[-RELEASES_MAX:])
        ],
        "site": None if current is None else _settings_of(current.status.spec),
        "previous": previous,
        "request": None if newest is None or newest.status.number else _row_of(newest, current),
    }


def _settings_of(spec: ApplicationSpec) -> dict[str, str] | None:
    """Return what the form that edits a site shows, or None for a project."""
    name = layouts.of(spec).web_service
    if (web := next((each for each in spec.services if each.name == name), None)) is None:
        return None
    issuer = web.http.issuer or descriptions.ISSUER
    return {
        "image": web.image,
        "port": str(web.http.port or web.resolvedImage.httpPort or ""),
        "issuer": "" if issuer == descriptions.NO_ISSUER else issuer,
    }


def _recency(release: ApplicationRelease) -> tuple[int, bool, int]:
    """Order releases by their creation. Within a second, one that still waits is the newest."""
    is_waiting = not (release.status.number or records.is_finished(release))
    return release.metadata.creationTimestamp.seconds, is_waiting, release.status.number


def _row_of(release: ApplicationRelease, current: ApplicationRelease | None) -> dict[str, Any]:
    status = release.status
    has_failed = status.phase in (*records.FAILING, ReleasePhase.REFUSED)
    return {
        "number": status.number,
        "status": status.phase or ReleasePhase.QUEUED,
        "isCurrent": release is current,
        "hasServed": records.has_served(release),
        "isFinished": records.is_finished(release),
        "step": _step_of(release),
        "created": release.metadata.creationTimestamp.seconds,
        "author": operations.author_of(release),
        "commit": release.spec.commit[:TEXT_MAX],
        "description": release.spec.summary[:TEXT_MAX],
        "failure": status.message[:TEXT_MAX] if has_failed else "",
        "failedPods": status.failedPods if has_failed else "",
        "crashLog": _log_request(status.crash) if status.HasField("crash") else {},
    }


def _log_request(crash: ReleaseCrash) -> dict[str, str | int]:
    """Return the fields of a search that narrow the log of the failed pods to a crashed run."""
    where = {"resource": "pods", "name": crash.pod, "container": crash.container}
    return {**where, "untilTime": crash.before.seconds}


def _step_of(release: ApplicationRelease) -> str:
    """Return what an unfinished release is doing, or ""."""
    status = release.status
    if status.phase == ReleasePhase.RELEASING and status.step < len(status.steps):
        return _STEPS.get(status.steps[status.step].purpose, "")
    return _PHASES.get(status.phase or ReleasePhase.QUEUED, "")
