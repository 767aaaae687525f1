"""The text of notifications.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from urllib.parse import urlencode

from holdfast.api.alerts.v1.alerts_pb2 import AlertConfigurationSpec
from holdfast.api.features.alerts import alerts
from holdfast.api.kinds.cells import duration
from holdfast.api.values.times import time_text
from holdfast.control.features.alerts.machine import OwedNotification
from holdfast.control.features.alerts.sender.protocol import AlertNotification
from holdfast.system.text.escapes import printable
from holdfast.system.text.redaction import redact_credentials

_FIELDS = ("resource", "kind", "namespace", "name", "reason", "cause", "step", "command")


def for_alert(owed: OwedNotification, settings: AlertConfigurationSpec) -> AlertNotification:
    """Return the notification that an alert fires, or that it is resolved."""
    meta, spec, status = owed.alert.metadata, owed.alert.spec, owed.alert.status
    link = _link(settings, alert=meta.name, ns=meta.namespace)
    fields = {field: getattr(spec, field) for field in _FIELDS}
    # An earlier release may have stored the alert without redacting it.
    fields["cause"] = cause = redact_credentials(spec.cause)
    fields.update(
        cluster=settings.clusterName, link=link, startTime=time_text(status.startTime.seconds)
    )
    title = f"{alerts.subject(spec)}: {spec.reason}"
    if owed.phase is alerts.AlertPhase.FIRING:
        lines = [f"Cause: {cause}", f"Since: {fields['startTime']}", f"Next step: {spec.step}"]
        lines += [f"  {line}" for line in spec.command.splitlines()]
    else:
        title, fields["endTime"] = f"Resolved: {title}", time_text(status.endTime.seconds)
        lasted = duration(status.endTime.seconds - status.startTime.seconds)
        lines = [
            f"It ended at {fields['endTime']}, after {lasted}.",
            f"The cause was: {cause}",
        ]
    title = printable(f"[{settings.clusterName}] {title}")
    text = "\n".join(printable(line) for line in (*lines, link) if line)
    return AlertNotification(meta.uid, owed.phase.lower(), title, text, fields)


def for_test(audience: str, test_id: str, settings: AlertConfigurationSpec) -> AlertNotification:
    """Return the notification of `holdfast alerts test`."""
    scope = f'the namespace "{audience}"' if audience else "the whole cluster"
    link, cluster = _link(settings, ns=audience), settings.clusterName
    text = f"This is a test. Alerts about {scope} will arrive here.\n{link}".rstrip()
    fields = {"cluster": cluster, "namespace": audience, "link": link}
    return AlertNotification(test_id, "test", f"[{cluster}] Test of alerts", text, fields)


def _link(settings: AlertConfigurationSpec, **parameters: str) -> str:
    query = urlencode({name: value for name, value in parameters.items() if value})
    origin = settings.dashboardURL.rstrip("/").removesuffix("/dashboard")
    return origin and f"{origin}/dashboard/#/alerts?{query}".removesuffix("?")
