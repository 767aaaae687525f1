"""The releases with which a team changes a deployed application, and running its tasks.

Every function raises ApiError. A `Drafter` is for `ReleaseClient.publish`. It computes in a thread,
because a control node runs it for the dashboard.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api import identity, phrases, users
from holdfast.api.bulk import lookups
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.applications import edits
from holdfast.api.features.applications.application import Application, application_of
from holdfast.api.features.compose import sites
from holdfast.api.features.compose.context import ConvertOptions
from holdfast.api.features.compose.drafts import DraftOptions
from holdfast.api.features.releases import changes, objects
from holdfast.api.features.releases.changes import LiveTrees
from holdfast.api.features.releases.planner import ReleaseDraft
from holdfast.api.features.releases.publishing import Drafter
from holdfast.api.features.releases.records import (
    IN_EFFECT,
    ObjectChange,
    ReleasePhase,
    ReleasePlan,
    StoredRelease,
    undo_range,
)
from holdfast.api.objects import cron_jobs

if TYPE_CHECKING:
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.client import Client

_NAMED_MAX = 5


def deploying(
    client: Client,
    describe: Callable[[LiveTrees], sites.Site],
    application: Application,
    target: ConvertOptions,
    options: DraftOptions,
) -> Drafter:
    """Return the drafter of a site's release. `describe` gets its live objects."""

    async def draft(_history: Sequence[StoredRelease]) -> ReleaseDraft:
        live = await application.trees(client)
        release = await asyncio.to_thread(sites.draft, describe(live), target, live, options)
        await _check_names(client, application, release.changes)
        return release

    return draft


def editing(
    client: Client,
    application: Application,
    summary: str,
    edit: Callable[[LiveTrees], Sequence[ObjectChange]],
) -> Drafter:
    """Return the drafter of a release that makes the changes of a function from `edits`."""

    async def draft(history: Sequence[StoredRelease]) -> ReleaseDraft:
        live = await application.trees(client)
        wanted = await asyncio.to_thread(edit, live)
        await _check_names(client, application, wanted)
        return ReleaseDraft(summary, wanted, live, commit=_commit_of(history))

    return draft


def changing_variables(
    client: Client,
    application: Application,
    values: Mapping[str, bytes | None],
    services: Sequence[str] = (),
) -> Drafter:
    """Return the drafter of a release that sets variables, or removes those that are None."""
    verb = "unset" if all(value is None for value in values.values()) else "set"
    summary = f"{verb} {phrases.join_first(sorted(values), _NAMED_MAX)}"
    edit = partial(edits.change_variables, values=values, services=services)
    return editing(client, application, summary, edit)


def adding_host(
    client: Client, application: Application, host: str, service: str = "", *, redirects: bool
) -> Drafter:
    """Return the drafter of a release that serves a host, or redirects it to the main one."""
    edit = partial(edits.add_host, host=host, service=service, redirects=redirects)
    return editing(client, application, f"add host {host}", edit)


def removing_host(client: Client, application: Application, host: str) -> Drafter:
    """Return the drafter of a release that ends the service of a host."""
    edit = partial(edits.remove_host, host=host)
    return editing(client, application, f"remove host {host}", edit)


def undoing(
    client: Client, application: Application, number: int = 0, *, allows_detach: bool = False
) -> Drafter:
    """Return the drafter of a release that returns to release `number`, or to the previous one."""

    async def draft(history: Sequence[StoredRelease]) -> ReleaseDraft:
        target, undone = undo_range(history, number)
        live = await application.trees(client)
        wanted = await asyncio.to_thread(changes.undo, map(_plan_to_undo, undone), live)
        if not allows_detach:
            changes.check_detached(wanted, live)
        await _check_names(client, application, wanted)
        summary = f"undo to {target.info.number}" if target else "undo"
        return ReleaseDraft(summary, wanted, live, commit=target.info.commit if target else "")

    return draft


def current_of(history: Sequence[StoredRelease]) -> StoredRelease | None:
    """Return the release that is in effect or is being rolled out, or None."""
    return next((each for each in reversed(history) if each.state.phase in IN_EFFECT), None)


def status_of(release: StoredRelease) -> str:
    """Return a release's phase, or "Watching" while only its rollback windows are open."""
    is_watched = release.state.is_live and release.state.phase is ReleasePhase.RELEASING
    return "Watching" if is_watched else release.state.phase.value


def author_of(release: StoredRelease) -> str:
    """Return the name of a release's author, in the form that `user add` was given."""
    prefix = identity.for_service_account(users.HOME, "").name
    return release.author.name.removeprefix(prefix) if release.author else "<unknown>"


async def run_task(client: Client, application: Application, service: str) -> Job:
    """Start a scheduled task now, and return its Job."""
    live = await application.trees(client)
    task = edits.find_service(live, service)
    if task["kind"] != "CronJob":
        listed = ", ".join(name for kind, name in sorted(live) if kind == "CronJob")
        hint = f"the scheduled tasks are {listed}" if listed else "use `holdfast app run`"
        raise ApiError(Reason.BAD_REQUEST, f"{service} has no schedule: {hint}")
    cron_job = await client.get("cronjobs.batch", task["metadata"]["name"], application.namespace)
    job = cron_jobs.manual_job(cron_job, {"generateName": f"{cron_job.metadata.name[:50]}-manual-"})
    return await client.create("jobs.batch", objects.message_of(job), application.namespace)


def _plan_to_undo(release: StoredRelease) -> ReleasePlan:
    """Releases outlive `compose down`, and taking back the next start would delete everything."""
    if (plan := release.plan()).is_first:
        raise ApiError(
            Reason.BAD_REQUEST,
            f"release {release.info.number} has created the application again, so an undo cannot go"
            " further back: deploy the earlier version instead",
        )
    return plan


def _commit_of(history: Sequence[StoredRelease]) -> str:
    """Return the commit of the code that runs."""
    current = current_of(history)
    return current.info.commit if current else ""


async def _check_names(
    client: Client, application: Application, wanted: Sequence[ObjectChange]
) -> None:
    """Raise ApiError if an object that is to be created exists, and belongs to another."""
    new = (each for each in wanted if each.before is None and each.after is not None)
    keys = [BulkKey(each.resource, application.namespace, each.name) for each in new]
    for key, message in (await lookups.get_existing(client, keys)).items():
        owner = application_of(message.metadata)
        if owner == application:
            continue  # A release of another client has just created it.
        hint = "give another --name"
        if owner is not None and not owner.is_site:
            hint = f"it belongs to the Compose project {owner.name}, which `deploy -f` deploys"
        raise ApiError(
            Reason.ALREADY_EXISTS,
            f'{key.resource} "{key.name}" exists, and `deploy` did not create it: {hint}',
        )
