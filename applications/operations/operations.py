"""What a team does with a deployed application, for `holdfast app` and the dashboard.

A function that returns a `ReleaseRequest` has changed nothing: give the request to
`ApplicationClient.submit`. Every function raises ApiError, which never quotes a value.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationRelease,
    ApplicationReleaseSpec,
    ApplicationSpec,
    ReleaseOptions,
)
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects import cron_jobs
from holdfast.applications.model import descriptions, names, objects, records
from holdfast.applications.model.descriptions import Description
from holdfast.applications.model.requests import ReleaseRequest
from holdfast.applications.model.service_workloads import has_ended

if TYPE_CHECKING:
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.messages import UnknownObject
    from holdfast.api.meta.v1.meta_pb2 import Time
    from holdfast.api.networking.v1.networking_pb2 import Ingress
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.operations.client import ApplicationClient

DEPLOY_SUMMARY, UP_SUMMARY = "deploy", "compose up"
"""The summaries of the releases that the two commands request."""


def describing(
    description: Description, options: ReleaseOptions, commit: str = ""
) -> ReleaseRequest:
    """Return the request to release a description. The leader carries the overrides over."""
    summary = UP_SUMMARY if options.unwatched else DEPLOY_SUMMARY
    spec = ApplicationReleaseSpec(
        summary=summary,
        commit=commit,
        description=description.spec,
        options=options,
        storedVariables=description.values.update.names,
    )
    return ReleaseRequest(spec, description.values)


async def latest_description(application: ApplicationClient) -> Description | None:
    """Return the description that the next one follows: the last in the queue, or that in effect.

    A site's next description is made from this one, and must not drop what a waiting one adds.
    """
    releases = await application.releases()
    basis = await application.basis(
        ApplicationReleaseSpec(description=application.identity), records.history(releases)
    )
    current = basis.previous and basis.previous.description
    waiting = [
        each
        for each in releases
        if each.spec.HasField("description")
        and not (each.status.number or records.is_finished(each))
    ]
    if not waiting:
        return current
    request = max(waiting, key=lambda each: each.metadata.creationTimestamp.seconds).spec
    found = await application.secrets(request.valueSecrets)
    with tolerating(Reason.NOT_FOUND, Reason.INVALID):
        values = await asyncio.to_thread(records.read_values, request, found)
        values.ClearField("update")  # Only that request stores them.
        return Description(request.description, values, ApplicationOverrides())
    return current


async def adding_host(
    application: ApplicationClient, host: str, service: str = "", *, redirects: bool
) -> ReleaseRequest:
    """Return the request that serves a host, or redirects it to the main one."""
    from holdfast.applications.model import overrides

    running = await application.running()
    changed = overrides.adding_host(running.status.spec, host, service, redirects=redirects)
    return ReleaseRequest(_overriding(running, f"add host {host}", changed))


async def removing_host(application: ApplicationClient, host: str) -> ReleaseRequest:
    """Return the request that ends the service of a host."""
    from holdfast.applications.model import edited_hosts, overrides

    running, stored = await application.running(), application.stored
    is_copy = stored is not None and bool(stored.status.copiedFrom)
    status = running.status
    if host in overrides.hosts_of(status.spec, status.overrides, is_copy=is_copy):
        changed = overrides.removing_host(status.spec, status.overrides, host, is_copy=is_copy)
    else:
        live = objects.trees_of(await application.objects(("Ingress",)))
        changed = edited_hosts.removing(status.spec, live, host)
    return ReleaseRequest(_overriding(running, f"remove host {host}", changed))


def undoing(
    history: Sequence[ApplicationRelease],
    number: int = 0,
    *,
    variables: str = "",
    allows_detach: bool = False,
    allows_host_removal: bool = False,
) -> ReleaseRequest:
    """Return the request to go back to release `number`, or to the previous one.

    The target is fixed here, so an undo that waits in the queue never takes back a later release.
    `variables` is a value of `ReleaseUndo.variables`.
    """
    current = records.in_effect(history)
    is_undone = current is not None and current.spec.HasField("undo")
    # The release before an undo is the one that it took back, which a repeated command, or a
    # colleague's, must not bring back.
    if current is not None and is_undone and not number and records.is_finished(current):
        raise ApiError(
            Reason.CONFLICT,
            f"release {current.status.number} has already returned to release"
            f" {current.spec.undo.target}. To return to another one, give its number",
        )
    undo = records.undo_of(history, number)
    if variables:
        undo.variables = variables
    target = records.find(history, undo.target)
    spec = ApplicationReleaseSpec(
        summary=f"undo to {undo.target}",
        commit=target.spec.commit if target else "",
        undo=undo,
        options=ReleaseOptions(allowDetach=allows_detach, allowHostRemoval=allows_host_removal),
    )
    return ReleaseRequest(spec)


async def check_no_restore(application: ApplicationClient) -> None:
    """Refuse to go on while the application's data is being restored."""
    name = records.data_restore_name(application.object_name)
    if await application.secrets([name]):
        raise ApiError(
            Reason.CONFLICT,
            "the application's data is being restored. If that was interrupted, complete it:"
            f" holdfast app undo --restore-data {application.flags}",
        )


async def check_idle(application: ApplicationClient) -> None:
    """Refuse to go on while a release or a restore has left the application half changed."""
    await check_no_restore(application)
    if (busy := next(filter(records.is_busy, await application.releases()), None)) is not None:
        subject = f"release {busy.status.number}" if busy.status.number else "a release"
        message = f"{subject} has not finished: holdfast app releases {application.flags}"
        raise ApiError(Reason.CONFLICT, message)


def author_of(release: ApplicationRelease) -> str:
    """Return the name of a release's author, in the form that `user add` was given."""
    from holdfast.api import identity, users

    prefix = identity.for_service_account(users.HOME, "").name
    return release.spec.author.username.removeprefix(prefix) or "<unknown>"


def time_of(release: ApplicationRelease) -> Time:
    """Return when a release was requested or, if it was migrated or restored, when it ended."""
    times = release.metadata.creationTimestamp, release.status.since
    return min(times, key=lambda time: time.seconds or math.inf)


def failed_workload(release: ApplicationRelease) -> ObjectName | None:
    """Return the workload of the service that has failed a release, or None."""
    spec = release.status.spec
    failed = (each for each in spec.services if each.name == release.status.failedService)
    return next((descriptions.workload_of(spec, each) for each in failed), None)


def hosts_in(live: Mapping[ObjectName, UnknownObject]) -> dict[str, str]:
    """Return each host with the URL to which it redirects, or with "" if it is served."""
    from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX

    redirect = NGINX_PREFIX + "permanent-redirect"
    return {
        rule.host: live[key].metadata.annotations.get(redirect, "").partition("$")[0]
        for key in sorted(live)
        if key[0] == "Ingress"
        for rule in live[key].spec.rules
        if rule.host
    }


def url_of(ingress: Ingress | UnknownObject, host: str) -> str:
    """Return the address at which an Ingress serves a host."""
    return f"{'https' if ingress.spec.tls else 'http'}://{host}/"


def find_workload(
    spec: ApplicationSpec, live: Mapping[ObjectName, UnknownObject], service: str = ""
) -> tuple[UnknownObject, str]:
    """Return the workload of a service or of the main one, and the name of its container."""
    from holdfast.applications.model import overrides

    found = overrides.find_service(spec, service)
    if (workload := live.get(descriptions.workload_of(spec, found))) is None:
        raise ApiError(Reason.NOT_FOUND, f"{found.name} is not deployed: deploy it again")
    return workload, descriptions.container_name(spec, found.name)


async def run_task(application: ApplicationClient, service: str) -> Job:
    """Start a scheduled task now, and return its Job. Its runs overlap only if it allows that."""
    from holdfast.applications.model import overrides

    client, namespace = application.client, application.namespace
    spec = (await application.running()).status.spec
    task, _ = find_workload(spec, await application.objects(names.WORKLOADS), service)
    if not overrides.find_service(spec, service).schedule:
        listed = ", ".join(each.name for each in spec.services if each.schedule)
        hint = f"the scheduled tasks are {listed}" if listed else "use `holdfast app run`"
        raise ApiError(Reason.BAD_REQUEST, f"{service} has no schedule: {hint}")
    runs = await runs_of(application, task)
    prefix, busy = f"{task.metadata.name[:50]}-manual-", f"{service} is already running"
    naming = {"generateName": prefix}
    if task.spec.concurrencyPolicy != "Allow":
        if active := next((job for job in runs if not has_ended(job)), None):
            raise ApiError(Reason.CONFLICT, f"{busy}, in job/{active.metadata.name}")
        # Two callers who have seen the same runs choose the same name, so only one succeeds.
        seen = " ".join((task.metadata.uid, *sorted(job.metadata.uid for job in runs)))
        naming = {"name": prefix + names.digest(seen)[:8]}
    with tolerating(Reason.ALREADY_EXISTS):
        message = objects.message_of(cron_jobs.manual_job(task, naming))
        job: Job = await client.create("jobs.batch", message, namespace)
        return job
    raise ApiError(Reason.CONFLICT, busy)


async def runs_of(application: ApplicationClient, task: UnknownObject) -> list[Job]:
    """Return the Jobs of a scheduled task."""
    jobs = (await application.client.list("jobs.batch", application.namespace)).objects
    uid = task.metadata.uid
    return [job for job in jobs if any(each.uid == uid for each in job.metadata.ownerReferences)]


def _overriding(
    running: ApplicationRelease, summary: str, changed: ApplicationOverrides
) -> ApplicationReleaseSpec:
    return ApplicationReleaseSpec(summary=summary, commit=running.spec.commit, overrides=changed)
