"""List, show, set and unset an application's variables. Each function raises ApiError.

The page gets a value only when it asks for that one. Without `services`, a change is for the main
service and all that run its code.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.applications import operations, records, running_variables
from holdfast.api.features.applications.client import ApplicationClient
from holdfast.api.features.applications.names import WORKLOADS
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.applications.dashboard import requests

ROWS_MAX = 500
_SOURCES = ("secrets", *map(records.resource_of, WORKLOADS))


async def follow_names(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send a row for each variable and the services that agree on its value, until cancelled."""

    async def read(application: ApplicationClient) -> dict[str, Any]:
        sharing: dict[tuple[str, bytes], list[str]] = {}
        running = await running_variables.read(application)
        for service, variables in running.items():
            for variable in variables.items():
                sharing.setdefault(variable, []).append(service)
        rows = sorted((name, sorted(services)) for (name, _), services in sharing.items())
        shown = [{"name": name, "services": services} for name, services in rows[:ROWS_MAX]]
        return {"services": sorted(running), "variables": shown, "total": len(rows)}

    await _follow(viewer, fields, read, send)


async def follow_value(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the value that `variable` has in `service`, until cancelled."""
    name, service = fields.required_text("variable"), fields.required_text("service")

    async def read(application: ApplicationClient) -> dict[str, Any]:
        value = (await running_variables.read(application)).get(service, {}).get(name)
        if value is None:
            raise ApiError(Reason.NOT_FOUND, f"the variable {name} is not set")
        return {"value": value.decode(errors="replace")}

    await _follow(viewer, fields, read, send)


async def set_from_text(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Set the variables in `environment`, which is read as an env file is."""
    values, warnings, problem = await requests.read_environment(fields)
    check_fields(environment=problem or ("" if values else "write a line such as DEBUG=0"))
    with blaming("environment", Reason.BAD_REQUEST):
        reply = await _change(viewer, fields, values, warnings)
    await send(reply)


async def set_one(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Set `variable` to `value`, exactly as it was typed."""
    value = fields.text("value", requests.ENVIRONMENT_CHARACTERS_MAX).encode()
    await send(await _change(viewer, fields, {fields.required_text("variable"): value}))


async def unset(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Remove `variable`."""
    await send(await _change(viewer, fields, {fields.required_text("variable"): None}))


async def _follow(
    viewer: DashboardViewer,
    fields: JsonFields,
    read: Callable[[ApplicationClient], Awaitable[dict[str, Any]]],
    send: Send,
) -> None:
    application, _ = await requests.load(viewer, fields)
    await viewer.follow(_SOURCES, application.namespace, lambda: read(application), send)


async def _change(
    viewer: DashboardViewer,
    fields: JsonFields,
    values: Mapping[str, bytes | None],
    warnings: Sequence[str] = (),
) -> dict[str, Any]:
    application, _ = await requests.load(viewer, fields)
    request = await operations.changing_variables(application, values, fields.texts("services"))
    return await requests.release(viewer, application, request, warnings=warnings)
