"""Shows the page the machines and the maintenance windows, and saves a window."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import orjson

from holdfast.api import codec
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.machines import machines, windows
from holdfast.control.dashboard.extensions import DashboardExtensions
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.api.machines.v1.machines_pb2 import Machine

ROWS_MAX = 50


def register(dashboard: DashboardExtensions) -> None:
    """Add the actions."""
    dashboard.actions |= {
        "machines": _list_machines,
        "windows": _list_windows,
        "save-window": _save_window,
    }


async def _list_machines(viewer: DashboardViewer, _fields: JsonFields, send: Send) -> None:
    """Send the machines, starting with those that are being changed or need attention."""
    await viewer.client.list(machines.RESOURCE, limit=1)  # The API authorizes and audits it.
    ranked, slices = [], Slices()
    for entry in viewer.cache.list(machines.RESOURCE):
        ranked.append((_rank(entry.message), entry))
        await slices.pause()
    ranked.sort(key=lambda item: item[0])
    rows = [_row(entry.message) for _, entry in ranked[:ROWS_MAX]]
    await send({"items": rows, "hasMore": len(ranked) > ROWS_MAX})


def _rank(machine: Machine) -> tuple[bool, bool, bool]:
    awaits_reboot = machines.needs_reboot(machine) or machines.has_open_reboot(machine)
    return not machines.is_disrupted(machine), machines.is_ready(machine), not awaits_reboot


def _row(machine: Machine) -> dict[str, Any]:
    return {
        "name": machine.metadata.name,
        "status": codec.to_json(machine.status),
        "hasOpenReboot": machines.has_open_reboot(machine),
    }


async def _list_windows(viewer: DashboardViewer, _fields: JsonFields, send: Send) -> None:
    listed, now = await viewer.client.list(machines.WINDOWS, limit=ROWS_MAX), viewer.clock()
    rows = [
        {
            "name": window.metadata.name,
            "spec": codec.to_json(window.spec),
            "isOpen": windows.open_since([window], now) is not None,
            "nextPeriod": windows.next_period([window], now),
        }
        for window in listed.objects
    ]
    await send({"items": rows, "hasMore": bool(listed.continue_token)})


async def _save_window(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Save a window, unless it no longer has the spec `shown`, with which the form was opened.

    The form's fields are named by their paths, so the API's errors appear at them.
    """
    name = fields.required_text("name")
    metadata = {"name": name}
    with tolerating(Reason.NOT_FOUND):
        current = await viewer.client.get(machines.WINDOWS, name)
        if codec.to_json(current.spec) != fields.tree.get("shown"):
            message = "someone else has changed this window: reload the page to see how"
            raise ApiError(Reason.CONFLICT, message)
        metadata["resourceVersion"] = current.metadata.resourceVersion
    spec = {
        "days": fields.text("spec.days").split(),
        "start": fields.text("spec.start"),
        "durationMinutes": fields.tree.get("spec.durationMinutes") or 0,
        "timeZone": fields.text("spec.timeZone").strip(),
    }
    tree = {
        "apiVersion": "holdfast.dev/v1",
        "kind": "MaintenanceWindow",
        "metadata": metadata,
        "spec": spec,
    }
    await viewer.client.apply(machines.WINDOWS, name, "", orjson.dumps(tree), force=True)
