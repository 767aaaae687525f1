"""Undo a release, change an application's hosts, and remove it. Each function raises ApiError."""

from __future__ import annotations

from holdfast.api.errors import Reason
from holdfast.api.features.applications import operations, removal
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.applications.dashboard import requests
from holdfast.control.features.gateway.dashboard import hosts


async def undo(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Return to the release `number`, or to the previous one."""
    number, allows_detach = fields.integer("number", 0, 1 << 53, 0), fields.flag("allowDetach")
    application, _ = await requests.load(viewer, fields)
    drafter = operations.undoing(viewer.client, application, number, allows_detach=allows_detach)
    await send(await requests.release(viewer, application, drafter))


async def add_host(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Serve another host, or redirect it to the main one."""
    host, service = fields.text("host").strip().lower(), fields.text("service")
    application, _ = await requests.load(viewer, fields)
    drafter = operations.adding_host(
        viewer.client, application, host, service, redirects=fields.flag("redirect")
    )

    def find_problems() -> dict[str, str]:
        return {"host": hosts.host_conflict(viewer.cache, application.namespace, host)}

    # Admission forbids an Ingress to take a host from a newer one in another namespace.
    with blaming("host", Reason.BAD_REQUEST, Reason.ALREADY_EXISTS, Reason.FORBIDDEN):
        reply = await requests.release(viewer, application, drafter, find_problems=find_problems)
    await send(reply)


async def remove_host(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Stop serving or redirecting a host."""
    host = fields.required_text("host")
    application, _ = await requests.load(viewer, fields)
    drafter = operations.removing_host(viewer.client, application, host)
    await send(await requests.release(viewer, application, drafter))


async def remove(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Delete an application whose name the user has typed, and send the claims that stay."""
    application, _ = await requests.load(viewer, fields)
    is_confirmed = fields.text("confirmation").strip() == application.name
    check_fields(confirmation="" if is_confirmed else f"type {application.name} to confirm")
    kept = await removal.remove(
        viewer.client, application, lambda _: None, with_data=fields.flag("deleteData")
    )
    await send({"kept": kept.claims})
