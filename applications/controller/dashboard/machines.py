"""Send where an application runs, and what the loss of each machine would do."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from holdfast.api.rpc.v1 import applications_pb2 as wire
from holdfast.applications.controller.dashboard import requests
from holdfast.applications.model import losses
from holdfast.applications.operations import status

if TYPE_CHECKING:
    from holdfast.control.dashboard.fields import JsonFields
    from holdfast.control.dashboard.viewer import DashboardViewer, Send

MACHINES_MAX = 50
"""The most rows. Those of the machines whose loss would be worst come first."""


async def send_machines(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the rows of the page's card. Raises ApiError."""
    application = await requests.application_in(viewer, fields)
    report = await status.report(application, wire.REPORT_MACHINES, wire.REPORT_VOLUMES)
    ordered = sorted(report.machines, key=lambda e: (not losses.is_fatal(e), not e.outages))
    notes = (losses.kept_together(each, application.flags) for each in report.services)
    rows = [
        {
            "name": each.name,
            "services": [*each.services],
            "volumes": [*each.volumes],
            "loss": losses.describe(each, time.time()),
            "isFatal": losses.is_fatal(each),
        }
        for each in ordered[:MACHINES_MAX]
    ]
    await send(
        {
            "machines": rows,
            "omitted": len(ordered) - len(rows),
            "hasOthers": report.cluster.machines > len(ordered),
            "replicatedVolumes": [each.name for each in report.volumes if each.is_replicated],
            "notes": [*filter(None, notes)],
        }
    )
