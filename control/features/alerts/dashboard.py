"""The actions of the page of alerts. The field `namespace` is the audience."""

from __future__ import annotations

from typing import Any

from holdfast.api import codec
from holdfast.api.alerts.v1.alerts_pb2 import AlertSilenceSpec
from holdfast.api.errors import Reason
from holdfast.api.features.alerts import actions, alerts
from holdfast.api.values import names
from holdfast.control.dashboard.extensions import DashboardExtensions
from holdfast.control.dashboard.fields import JsonFields
from holdfast.control.dashboard.forms import blaming, check_fields, form_error
from holdfast.control.dashboard.viewer import DashboardViewer, Send

ROWS_MAX = 100
"""The most alerts, receivers and silences that are sent, each."""
SILENCE_HOURS_MAX = 30 * 24


def register(dashboard: DashboardExtensions) -> None:
    """Add the actions."""
    dashboard.actions |= {
        "alerts": _list,
        "add-receiver": _add_receiver,
        "test-receiver": _test_receiver,
        "resume-receiver": _resume_receiver,
        "remove-receiver": _remove_receiver,
        "silence": _silence,
    }


async def _list(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    """Send the alerts, starting with the one that `first` names, and what else may be listed."""
    audience, first = fields.text("namespace"), fields.text("first")
    found = await actions.list_alerts(viewer.client, audience)
    found.sort(key=lambda alert: alert.metadata.name != first)
    data: dict[str, Any] = {"alerts": [*map(codec.to_json, found[:ROWS_MAX])], "total": len(found)}
    for key, resources in (("receivers", alerts.RECEIVERS), ("silences", alerts.SILENCES)):
        if viewer.may("list", resources.of(audience), audience):
            listed = await viewer.client.list(resources.of(audience), audience, limit=ROWS_MAX)
            data[key] = [*map(codec.to_json, listed.objects)]
    await send(data)


async def _add_receiver(viewer: DashboardViewer, fields: JsonFields, send: Send) -> None:
    audience, name = fields.text("namespace"), fields.text("name").strip()
    heartbeat_s = fields.integer("heartbeatSeconds", 0, 86400, 0)
    try:
        url = alerts.parse_url(fields.text("url").encode())
    except ValueError as error:
        raise form_error({"url": str(error)}) from None
    check_fields(name=name and names.subdomain(name))
    with blaming("url", Reason.BAD_REQUEST):
        name = await actions.add_receiver(
            viewer.client, audience, url, name, heartbeat_s=heartbeat_s
        )
    await send({"name": name})


async def _test_receiver(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    await actions.try_receiver(viewer.client, *_receiver(fields))


async def _resume_receiver(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    await actions.resume_receiver(viewer.client, *_receiver(fields))


async def _remove_receiver(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    await actions.remove_receiver(viewer.client, *_receiver(fields))


def _receiver(fields: JsonFields) -> tuple[str, str]:
    return fields.text("namespace"), fields.required_text("name")


async def _silence(viewer: DashboardViewer, fields: JsonFields, _send: Send) -> None:
    """Silence the alerts of `object`, or all. The end is by the cluster's clock."""
    target = JsonFields(fields.tree.get("object", {}), "object")
    spec = AlertSilenceSpec(
        resource=target.text("resource"),
        namespace=target.text("namespace"),
        name=target.text("name"),
        comment=fields.text("comment"),
    )
    hours = fields.integer("hours", 1, SILENCE_HOURS_MAX, 1)
    spec.endTime.seconds = int(viewer.clock()) + hours * 3600
    await actions.add_silence(viewer.client, fields.text("namespace"), spec)
