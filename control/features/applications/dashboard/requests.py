"""The steps that the forms share: find the application, read variables, and make a release."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api import names
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.applications.application import Application
from holdfast.api.features.compose import env_files, variables
from holdfast.api.features.releases import changes, objects
from holdfast.api.features.releases.publishing import POLL_S, TRANSIENT, Drafter
from holdfast.api.objects.application_labels import PROJECTS, SITES
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import check_fields
from holdfast.control.dashboard.viewer import FIELD_MANAGER, DashboardViewer

if TYPE_CHECKING:
    from holdfast.api.features.releases.changes import LiveTrees
    from holdfast.api.features.releases.planner import ReleaseDraft
    from holdfast.api.features.releases.records import StoredRelease
    from holdfast.api.messages import UnknownObject

OBJECTS_MAX = 300
OBJECTS_BYTES_MAX = 4 << 20
"""The limits on an application whose forms a control node runs, which bound its work for one."""
ENVIRONMENT_CHARACTERS_MAX = 32 << 10
VALUES_BYTES_MAX = 128 << 10
"""The limit on the values of one form, after references to other variables have been replaced."""
WARNINGS_MAX = 20
TURN_S = 30.0
"""How long a form waits for an earlier release, such as one that runs its release command."""
WRITTEN_S = 10.0
"""How long the reply waits for the leader to write the objects, so that the page can show them."""


def application_in(fields: JsonFields) -> Application:
    """Return the application that a request names. Raises ApiError."""
    resource, name = fields.text("resource"), fields.required_text("name")
    if resource not in (SITES, PROJECTS):
        raise ApiError(Reason.BAD_REQUEST, f"resource must be {SITES} or {PROJECTS}")
    if problem := names.label_value(name):
        raise ApiError(Reason.BAD_REQUEST, f"name: {problem}")
    return Application(fields.required_text("namespace"), name, is_site=resource == SITES)


def check_size(application: Application, found: Collection[UnknownObject]) -> None:
    """Raise ApiError if an application has no objects, or too many for the dashboard."""
    if not found:
        message = f'the namespace "{application.namespace}" has no application "{application.name}"'
        raise ApiError(Reason.NOT_FOUND, message)
    if len(found) > OBJECTS_MAX or sum(each.ByteSize() for each in found) > OBJECTS_BYTES_MAX:
        raise ApiError(
            Reason.TOO_LARGE,
            f"the application has more than {OBJECTS_MAX} objects or {OBJECTS_BYTES_MAX >> 20} MiB:"
            " use `holdfast app` for it",
        )


async def load(viewer: DashboardViewer, fields: JsonFields) -> tuple[Application, LiveTrees]:
    """Return the application that a request names, and its live objects. Raises ApiError."""
    application = application_in(fields)
    found = await application.objects(viewer.client)
    check_size(application, found.values())
    return application, await asyncio.to_thread(objects.trees_of, found)


async def read_environment(fields: JsonFields) -> tuple[dict[str, bytes], list[str], str]:
    """Read the field `environment` as an env file. Return its variables, warnings and problem.

    The shell is empty, because the control node's own variables are not the user's. No message
    quotes a value.
    """
    text, warnings = fields.text("environment", ENVIRONMENT_CHARACTERS_MAX), list[str]()
    try:
        values = await asyncio.to_thread(
            env_files.parse, variables.decode(text.encode()), {}, {}, warnings.append
        )
    except ApiError as error:
        return {}, [], error.message
    if sum(map(len, values.values())) > VALUES_BYTES_MAX:
        return {}, [], f"the values may have at most {VALUES_BYTES_MAX >> 10} KiB together"
    return values, warnings, ""


async def release(
    viewer: DashboardViewer,
    application: Application,
    drafter: Drafter,
    *,
    warnings: Sequence[str] = (),
    find_problems: Callable[[], dict[str, str]] | None = None,
) -> dict[str, Any]:
    """Make a release, which the leader carries out, and return the reply. Raises ApiError.

    `find_problems` returns field errors from the cache. It is called only after a dry run has
    shown that the user may make the changes, because the cache bypasses authorization.
    """
    client, received = viewer.client.managed_by(FIELD_MANAGER), list[str]()
    client.warned = received.append
    releases = application.releases(client)

    async def checked(history: Sequence[StoredRelease]) -> ReleaseDraft:
        draft = await drafter(history)
        if find_problems is not None and draft.changes:
            await releases.write(draft.changes, dry_run=True)
            check_fields(**find_problems())
        return draft

    draft, stored = await releases.publish(checked, timeout_s=TURN_S)
    is_changed = any(map(changes.is_material, draft.changes))
    if is_changed and stored is not None:
        await _await_writes(lambda: releases.refresh(stored))
    return {
        "name": application.name,
        "isChanged": is_changed,
        "release": stored.info.number if is_changed and stored else 0,
        "warnings": [*dict.fromkeys((*warnings, *draft.warnings, *received))][:WARNINGS_MAX],
    }


async def _await_writes(refresh: Callable[[], Awaitable[StoredRelease]]) -> None:
    """The release is stored and continues, so nothing that happens here is its failure."""
    with contextlib.suppress(TimeoutError), tolerating(Reason.NOT_FOUND, *TRANSIENT):
        async with asyncio.timeout(WRITTEN_S):
            while True:
                state = (await refresh()).state
                if state.is_written or state.is_finished:
                    return
                await asyncio.sleep(POLL_S)
