"""Send what the page of an application shows, apart from the health of its services.

It reads no Secret, so a user with the role `view` gets all of it.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.gateway import exposure
from holdfast.api.objects import owners, readiness, run_states
from holdfast.api.values import names
from holdfast.applications.compiler.ingresses import REDIRECT_ANNOTATION
from holdfast.applications.controller.dashboard import requests
from holdfast.applications.model import descriptions, layouts, one_off, overrides, records
from holdfast.applications.model.names import CLAIM, WORKLOADS
from holdfast.applications.model.records import ReleasePhase, StepPurpose
from holdfast.applications.model.service_workloads import http_port, template_of
from holdfast.applications.operations import maintenance, operations, services
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationSpec,
        ReleaseCrash,
    )
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.messages import UnknownObject
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.operations.client import ApplicationClient

HOSTS_MAX = 100
RUNS_MAX = 20
RELEASES_MAX = 20
TEXT_MAX = 700
"""The most characters of a release's description, commit or failure, or of a command."""
_DATABASES = re.compile("postgres|postgis|mysql|mariadb|mongo|redis|valkey|clickhouse|timescale")
_STEPS: dict[str, str] = {
    StepPurpose.PREPARE: "preparing the volumes and the services that the release command needs",
    StepPurpose.BACKUP: "backing up the namespace",
    StepPurpose.STOP: "stopping the pods whose volumes go to others",
    StepPurpose.COMMAND: "running the release command",
    StepPurpose.ROLLOUT: "starting the new pods",
}
_PHASES: dict[str, str] = {
    ReleasePhase.QUEUED: "waiting for its turn",
    ReleasePhase.RESOLVING: "pulling its images",
    ReleasePhase.WATCHING: "it is live, and is still rolled back if its new pods fail",
    ReleasePhase.ROLLING_BACK: "taking its changes back",
}


async def send_summary(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the services' roles, and the hosts, volumes and one-off runs. Raises ApiError."""
    application, client = await requests.application_in(viewer, fields), viewer.client
    namespace, selector = application.namespace, application.selector
    readable = [
        kind
        for kind in (*WORKLOADS, "Ingress", CLAIM)
        if kind == "Deployment" or viewer.may("list", records.resource_of(kind), namespace)
    ]
    found = await application.objects(readable)
    requests.check_size(application, found.values())
    jobs: list[Job] = []
    if "Job" in readable:
        limit = requests.OBJECTS_MAX
        jobs = (await client.list("jobs.batch", namespace, labels=selector, limit=limit)).objects
    await send(await asyncio.to_thread(_summarize, application, found, jobs))


async def follow_releases(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the releases, newest first, and again after each change. Raises ApiError."""
    listings = (await requests.application_in(viewer, fields)).follow()
    async with contextlib.aclosing(listings):
        async for releases in listings:
            await send(_describe_releases(releases))


def _summarize(
    application: ApplicationClient, live: Mapping[ObjectName, UnknownObject], jobs: Sequence[Job]
) -> dict[str, Any]:
    workloads = {key[1]: live[key] for key in sorted(live) if key[0] in WORKLOADS}
    main: list[str] = []
    if (stored := application.stored) is not None:
        with tolerating(Reason.BAD_REQUEST, Reason.NOT_FOUND):
            code = overrides.code_services(stored.spec)
            named = {descriptions.workload_of(stored.spec, each)[1] for each in code}
            main = sorted(named & workloads.keys())
    runs = [job for job in jobs if _is_run(job)]
    runs.sort(key=lambda job: -job.metadata.creationTimestamp.seconds)
    deployed = services.services_in(application, live)
    served = maintenance.hosts_of([live[key] for key in live if key[0] == "Ingress"], deployed)
    return {
        "services": [
            {
                "name": name,
                "names": [each.name for each in deployed if each.key[1] == name],
                "role": _role_of(workload, live, is_main=name in main),
                **_size_of(workload),
            }
            for name, workload in workloads.items()
        ],
        "mainServices": main,
        "hosts": _describe_hosts(live),
        "maintenance": [
            {"host": host, "service": service, "isOn": is_on, "allowed": allowed}
            for host, service, _, is_on, allowed in served[:HOSTS_MAX]
        ],
        "directions": [
            exposure.directions(live[key])
            for key in sorted(live)
            if key[0] == "Ingress" and REDIRECT_ANNOTATION not in live[key].metadata.annotations
        ],
        "volumes": [
            {
                "name": name,
                "size": live[kind, name].spec.resources.requests.get("storage").string,
                "phase": live[kind, name].status.phase,
                "services": [key for key in workloads if name in _claims_of(workloads[key])],
            }
            for kind, name in sorted(live)
            if kind == CLAIM
        ],
        "runs": [*map(_describe_run, runs[:RUNS_MAX])],
    }


def _size_of(workload: UnknownObject) -> dict[str, int | bool]:
    kind, spec = workload.DESCRIPTOR.name, workload.spec
    if kind != "Deployment":
        return {"replicas": 0, "isStopped": kind == "CronJob" and spec.suspend}
    is_stopped = not (spec.replicas or run_states.has_completed(workload))
    return {"replicas": spec.replicas, "isStopped": is_stopped}


def _claims_of(workload: UnknownObject) -> set[str]:
    volumes = template_of(workload).spec.volumes
    return {volume.volumeSource.persistentVolumeClaim.claimName for volume in volumes}


def _role_of(
    workload: UnknownObject, live: Mapping[ObjectName, UnknownObject], *, is_main: bool
) -> str:
    if (kind := workload.DESCRIPTOR.name) != "Deployment":
        return "Scheduled task" if kind == "CronJob" else "Job"
    if http_port(workload) or ("Ingress", workload.metadata.name) in live:
        return "Web"
    repository = names.image_repository(one_off.main_container(workload).image)
    if _DATABASES.match(repository.rpartition("/")[2]):
        return "Database"
    return "Worker" if is_main else "Service"


def _describe_hosts(live: Mapping[ObjectName, UnknownObject]) -> list[dict[str, str]]:
    return [
        {
            "host": host,
            "url": operations.url_of(live[key], host).removesuffix("/"),
            "redirect": redirect,
            "ingress": key[1],
        }
        for key in sorted(live)
        for host, redirect in operations.hosts_in({key: live[key]}).items()
    ][:HOSTS_MAX]


def _is_run(job: Job) -> bool:
    return bool(job.metadata.ownerReferences) and owners.controller_of(job.metadata) is None


def _describe_run(job: Job) -> dict[str, Any]:
    container = job.spec.template.spec.containers[0]
    ends = (end for end in ("Complete", "Failed") if readiness.is_true(job.status.conditions, end))
    return {
        "job": job.metadata.name,
        "command": "" if container.tty else " ".join(container.args).replace("$$", "$")[:TEXT_MAX],
        "status": next(ends, "Running"),
        "created": job.metadata.creationTimestamp.seconds,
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
