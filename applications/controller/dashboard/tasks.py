"""Undo a release, change an application's hosts, and remove it. Each function raises ApiError."""

from __future__ import annotations

from holdfast.api.errors import Reason
from holdfast.applications.controller.dashboard import requests
from holdfast.applications.operations import operations, removal
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields
from holdfast.control.dashboard.viewer import DashboardViewer, Send
from holdfast.control.features.gateway.dashboard import hosts


async def undo(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Return to the release `number`, or to the previous one.

    `variables` says what to do about secret values that have changed since: Keep or Restore.
    """
    number, allows_detach = (
        fields.integer("number", 0, (1 << 31) - 1, 0),
        fields.flag("allowDetach"),
    )
    application, _ = await requests.load(viewer, fields)
    request = operations.undoing(
        await application.history(),
        number,
        variables=fields.text("variables"),
        allows_detach=allows_detach,
        allows_host_removal=fields.flag("allowHostRemoval"),
    )
    await send(await requests.release(viewer, application, request))


async def add_host(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Serve another host, or redirect it to the main one."""
    host, service = fields.text("host").strip().lower(), fields.text("service")
    application, live = await requests.load(viewer, fields)
    live_hosts = operations.hosts_in(live)

    def find_problems() -> dict[str, str]:
        if host in live_hosts:
            return {}
        return {"host": hosts.host_conflict(viewer.cache, application.namespace, host)}

    with blaming("host", Reason.BAD_REQUEST, Reason.ALREADY_EXISTS):
        redirects = fields.flag("redirect")
        request = await operations.adding_host(application, host, service, redirects=redirects)
        reply = await requests.release(viewer, application, request, find_problems=find_problems)
    await send(reply)


async def remove_host(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Stop serving or redirecting a host."""
    host = fields.required_text("host")
    application, _ = await requests.load(viewer, fields)
    request = await operations.removing_host(application, host)
    await send(await requests.release(viewer, application, request))


async def remove(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Delete an application whose name the user has typed, and send the claims that stay."""
    application, _ = await requests.load(viewer, fields)
    is_confirmed = fields.text("confirmation").strip() == application.name
    check_fields(confirmation="" if is_confirmed else f"type {application.name} to confirm")
    scope = removal.RemovalScope(with_data=fields.flag("deleteData"), is_final=True)
    await send({"kept": (await removal.remove(application, scope)).kept_claims})
