"""List, show, set and unset an application's variables. Each function raises ApiError.

The page gets a value only when it asks for that one. A change is for exactly the `services`, or
without any for the stored variables. With `stage`, it is only stored.

The page changes the stored variable instead of a row's services if they all have the stored value,
and no other service has a value of its own.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.applications.controller.dashboard import requests
from holdfast.applications.model import records
from holdfast.applications.model.kinds import RELEASES
from holdfast.applications.model.names import WORKLOADS
from holdfast.applications.operations import running_variables, variables
from holdfast.applications.operations.client import ApplicationClient
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields
from holdfast.control.dashboard.viewer import DashboardViewer, Send

ROWS_MAX = 500
_SOURCES = ("secrets", RELEASES, *map(records.resource_of, WORKLOADS))


async def follow_names(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the names that the services have and those that are stored, until cancelled."""

    async def read(application: ApplicationClient) -> dict[str, Any]:
        stored, running = await variables.read_stored(application), {}
        with tolerating(Reason.NOT_FOUND):  # Variables outlast the releases of a removed one.
            running = await running_variables.read(application)
        return _describe(running, stored)

    await _follow(viewer, fields, read, send)


async def follow_value(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the value that `variable` has in `service`, or else its stored one, until cancelled."""
    name, service = fields.required_text("variable"), fields.text("service")

    async def read(application: ApplicationClient) -> dict[str, Any]:
        if service:
            value = (await running_variables.read(application)).get(service, {}).get(name)
        else:
            value = (await variables.read_stored(application)).values.get(name)
        if value is None:
            raise ApiError(Reason.NOT_FOUND, f"the variable {name} is not set")
        return {"value": value.decode(errors="replace")}

    await _follow(viewer, fields, read, send)


async def set_from_text(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Set the variables in `environment`, an env file, and give those in `random` new values."""
    values, warnings, problem = await requests.read_environment(fields)
    generated = fields.text("random").replace(",", " ").split()
    check_fields(
        environment=problem or ("" if values or generated else "write a line such as DEBUG=0"),
        random=next((f"{name} has a value above" for name in generated if name in values), ""),
    )
    values |= {name: variables.generate() for name in generated}
    with blaming("environment", Reason.BAD_REQUEST):
        reply = await _change(viewer, fields, values, warnings)
    await send(reply)


async def set_one(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Set `variable` to `value`, exactly as it was typed, or with `generate` to a random one."""
    value = fields.text("value", requests.ENVIRONMENT_CHARACTERS_MAX).encode()
    value = variables.generate() if fields.flag("generate") else value
    await send(await _change(viewer, fields, {fields.required_text("variable"): value}))


async def unset(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Remove `variable`."""
    await send(await _change(viewer, fields, {fields.required_text("variable"): None}))


async def release_staged(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Release the staged variables."""
    application, _ = await requests.load(viewer, fields)
    request = await variables.releasing_staged(application)
    await send(await requests.release(viewer, application, request))


async def discard_staged(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Give the stored `variable` the value that is in effect again, or none."""
    name = fields.required_text("variable")
    application, _ = await requests.load(viewer, fields)
    stored = await variables.read_stored(application)
    if name in stored.staged:
        await variables.change(application, {name: stored.released.get(name)}, stages=True)


def _describe(
    running: Mapping[str, Mapping[str, bytes]], stored: variables.StoredVariables
) -> dict[str, Any]:
    """Return a row for each variable and the services that agree on its value, and the stored."""
    sharing: dict[tuple[str, bytes], list[str]] = {}
    for service in sorted(running):
        for variable in running[service].items():
            sharing.setdefault(variable, []).append(service)
    counts, released, staged = Counter(name for name, _ in sharing), stored.released, stored.staged
    rows = sorted(
        # A change of the stored variable could also replace another service's own value.
        (name, services, counts[name] == 1 and released.get(name) == value)
        for (name, value), services in sharing.items()
    )
    names = [*dict.fromkeys((*staged, *sorted(stored.values)))]
    return {
        "services": sorted(running),
        "variables": [
            {"name": name, "services": services, "isStored": is_stored}
            for name, services, is_stored in rows[:ROWS_MAX]
        ],
        "stored": [
            {"name": name, "isStaged": index < len(staged), "isRemoved": name not in stored.values}
            for index, name in enumerate(names[:ROWS_MAX])
        ],
        "omitted": len(rows[ROWS_MAX:]) + len(names[ROWS_MAX:]),
    }


async def _follow(
    viewer: DashboardViewer,
    fields: JsonFields,
    read: Callable[[ApplicationClient], Awaitable[dict[str, Any]]],
    send: Send,
) -> None:
    async def read_again() -> dict[str, Any]:
        return await read(await requests.application_in(viewer, fields))

    application, _ = await requests.load(viewer, fields)
    await viewer.follow(_SOURCES, application.namespace, read_again, send)


async def _change(
    viewer: DashboardViewer,
    fields: JsonFields,
    values: Mapping[str, bytes | None],
    warnings: Sequence[str] = (),
) -> dict[str, Any]:
    services, stages = fields.texts("services"), fields.flag("stage")
    application, _ = await requests.load(viewer, fields)
    request = await variables.change(application, values, services, stages=stages)
    if request is None:
        return {"isStaged": True, "warnings": warnings[: requests.WARNINGS_MAX]}
    return await requests.release(viewer, application, request, warnings=warnings)
