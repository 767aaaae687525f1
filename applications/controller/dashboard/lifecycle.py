"""Restart, stop, start and scale services, and switch maintenance. Each function raises ApiError.

`services` has their names in `holdfast app`, or is empty for all. The page of a Deployment gives
`workload` instead. No function waits for pods.
"""

from __future__ import annotations

from holdfast.api.errors import ApiError, Reason
from holdfast.applications.controller.dashboard import requests
from holdfast.applications.operations import lifecycle, maintenance, services
from holdfast.applications.operations.client import ApplicationClient
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.viewer import DashboardViewer, Send


async def restart(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Replace the pods of the services."""
    await lifecycle.restart(*await _selection(viewer, fields))


async def stop(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Stop the services."""
    await lifecycle.stop(*await _selection(viewer, fields))


async def start(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Start the services, with those that they need."""
    await lifecycle.start(*await _selection(viewer, fields))


async def scale(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Give the services `replicas` pods."""
    replicas = fields.integer("replicas", 0, requests.REPLICAS_MAX, -1)
    application, wanted = await _selection(viewer, fields)
    if not wanted:
        raise ApiError(Reason.BAD_REQUEST, "services is required")
    await lifecycle.scale(application, dict.fromkeys(wanted, replicas))


async def switch_maintenance(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Begin maintenance if `isOn`, or else end it. The addresses in `allowed` are still served."""
    allowed, is_on = fields.text("allowed").replace(",", " ").split(), fields.flag("isOn")
    application, _ = await requests.load(viewer, fields)
    await maintenance.switch(application, fields.texts("services"), is_on=is_on, allowed=allowed)


async def _selection(
    viewer: DashboardViewer, fields: JsonFields
) -> tuple[ApplicationClient, list[str]]:
    application, live = await requests.load(viewer, fields)
    if not (workload := fields.text("workload")):
        return application, fields.texts("services")
    deployed = services.services_in(application, live)
    if not (wanted := [each.name for each in deployed if each.key[1] == workload]):
        raise ApiError(Reason.NOT_FOUND, f"{workload} is no service of the {application.title}")
    return application, wanted
