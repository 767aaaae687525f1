"""The steps that the forms share: find the application, read variables, and make a release."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.objects.application_labels import PROJECTS, SITES
from holdfast.api.values import names
from holdfast.applications.compose import env_files, variables
from holdfast.applications.model import layouts, records
from holdfast.applications.model.records import ReleasePhase
from holdfast.applications.operations.client import ApplicationClient, ReleaseRequest, locate
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import check_fields
from holdfast.control.dashboard.viewer import FIELD_MANAGER, DashboardViewer
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.messages import UnknownObject
    from holdfast.applications.model.names import ObjectName

OBJECTS_MAX = 300
OBJECTS_BYTES_MAX = 4 << 20
"""The limits on an application whose forms a control node runs, which bound its work for one."""
ENVIRONMENT_CHARACTERS_MAX = 32 << 10
VALUES_BYTES_MAX = 128 << 10
"""The limit on the values of one form, after references to other variables have been replaced."""
REPLICAS_MAX = 1000
WARNINGS_MAX = 20
TURN_S = 30.0
"""How long a form waits for an earlier release, and for the nodes to pull its own images."""
WRITTEN_S = 10.0
"""How long the reply waits for the leader to write the objects, so that the page can show them."""


async def locate_for(
    viewer: DashboardViewer, namespace: str, layout: layouts.ApplicationLayout
) -> ApplicationClient:
    """Return an application, which need not exist, as the signed-in user. Raises ApiError."""
    return await locate(viewer.client.managed_by(FIELD_MANAGER), namespace, layout)


async def application_in(viewer: DashboardViewer, fields: JsonFields) -> ApplicationClient:
    """Return the application that a request names. Raises ApiError."""
    resource, name = fields.text("resource"), fields.required_text("name")
    if resource not in (SITES, PROJECTS):
        raise ApiError(Reason.BAD_REQUEST, f"resource must be {SITES} or {PROJECTS}")
    if problem := names.label_value(name):
        raise ApiError(Reason.BAD_REQUEST, f"name: {problem}")
    namespace = fields.required_text("namespace")
    return await locate_for(viewer, namespace, layouts.of_owner((resource, name)))


def check_size(application: ApplicationClient, count: int, size_bytes: int) -> None:
    """Raise ApiError if an application with `count` objects is absent, or too large for a page."""
    if not count and application.stored is None:
        message = f'the namespace "{application.namespace}" has no application "{application.name}"'
        raise ApiError(Reason.NOT_FOUND, message)
    if count > OBJECTS_MAX or size_bytes > OBJECTS_BYTES_MAX:
        raise ApiError(
            Reason.TOO_LARGE,
            f"the application has more than {OBJECTS_MAX} objects or {OBJECTS_BYTES_MAX >> 20} MiB:"
            " use `holdfast app` for it",
        )


async def load(
    viewer: DashboardViewer, fields: JsonFields
) -> tuple[ApplicationClient, dict[ObjectName, UnknownObject]]:
    """Return the application that a request names, and its live objects. Raises ApiError."""
    application = await application_in(viewer, fields)
    found = await application.objects()
    check_size(application, len(found), sum(each.ByteSize() for each in found.values()))
    return application, found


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
    application: ApplicationClient,
    request: ReleaseRequest,
    *,
    warnings: Sequence[str] = (),
    find_problems: Callable[[], dict[str, str]] | None = None,
    turn_s: float = TURN_S,
) -> dict[str, Any]:
    """Request a release, which the leader carries out, and return the reply. Raises ApiError.

    `find_problems` returns field errors about hosts from the cache. It is called only if the user
    may make the release and its Ingress, because the cache bypasses authorization.
    """
    is_deploy = request.spec.HasField("description")
    await (application.check_deployable if is_deploy else application.check_changeable)()
    await application.submit(request, dry_run=True)
    # The leader would refuse the same, but without the reason by which a form finds the field.
    await application.preview(request)
    if find_problems is not None and viewer.may("create", INGRESSES, application.namespace):
        check_fields(**find_problems())
    submitted = await _await_writes(application, await application.submit(request), turn_s)
    status = submitted.status
    if status.phase == ReleasePhase.REFUSED:
        raise ApiError(Reason.BAD_REQUEST, status.message)
    return {
        "name": application.name,
        "isChanged": status.phase != ReleasePhase.UNCHANGED,
        "release": status.number,
        "warnings": [*dict.fromkeys((*warnings, *status.warnings))][:WARNINGS_MAX],
    }


async def _await_writes(
    application: ApplicationClient, submitted: ApplicationRelease, turn_s: float
) -> ApplicationRelease:
    """Return a release once it has written objects or ended, or as it is when the wait is over.

    One whose turn has not come by then is withdrawn, which raises ApiError.
    """
    name, listings = submitted.metadata.name, application.follow()
    with contextlib.suppress(TimeoutError):
        async with concurrency.timeout(turn_s) as deadline, contextlib.aclosing(listings):
            async for releases in listings:
                current = next((each for each in releases if each.metadata.name == name), None)
                if current is None:
                    raise ApiError(Reason.NOT_FOUND, "the release was deleted before it finished")
                if records.is_finished(current) or records.is_written(current):
                    return current
                if current.status.number and not submitted.status.number:
                    deadline.reschedule(asyncio.get_running_loop().time() + WRITTEN_S)
                submitted = current
    if submitted.status.phase in ("", ReleasePhase.QUEUED) and await application.withdraw(name):
        message = "an earlier release has not finished, so nothing was changed"
        raise ApiError(Reason.TIMEOUT, message)
    return submitted
