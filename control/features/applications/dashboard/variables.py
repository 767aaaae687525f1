"""List, show, set and unset an application's variables. Each function raises ApiError.

The page gets a value only when it asks for that one. `service` is empty for the main service and
all that run its code.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.applications import operations
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.applications.dashboard import requests

NAMES_MAX = 500


async def list_names(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the names of the variables."""
    names = sorted(await _stored(viewer, fields))
    await send({"names": names[:NAMES_MAX], "total": len(names)})


async def send_value(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the value of `variable`."""
    name = fields.required_text("variable")
    if (value := (await _stored(viewer, fields)).get(name)) is None:
        raise ApiError(Reason.NOT_FOUND, f"the variable {name} is not set")
    await send({"value": value.decode(errors="replace")})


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


async def _stored(viewer: DashboardViewer, fields: JsonFields) -> dict[str, bytes]:
    application, live = await requests.load(viewer, fields)
    spec = (await application.running()).status.spec
    return operations.variables_in(spec, live, fields.text("service"))


async def _change(
    viewer: DashboardViewer,
    fields: JsonFields,
    values: Mapping[str, bytes | None],
    warnings: Sequence[str] = (),
) -> dict[str, Any]:
    application, _ = await requests.load(viewer, fields)
    services = [*filter(None, [fields.text("service")])]
    request = await operations.changing_variables(application, values, services)
    return await requests.release(viewer, application, request, warnings=warnings)
