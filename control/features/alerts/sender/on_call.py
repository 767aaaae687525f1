"""Sets up Apprise's plugins for on-call services, so that an alert opens and closes one incident.

Apprise would identify an incident by its title, by a constant or by a store of earlier requests.
A resolution has another title and another process, so the alert's UID takes their place.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Any

import requests

INCIDENT_ARGUMENTS = {
    "firehydrant": "dedup",
    "goalert": "dedup",
    "goalerts": "dedup",
    "ilert": "dedup",
    "incidentio": "dedup",
    "jira": "alias",
    "opsgenie": "alias",
    "opsimate": "dedup",
    "opsimates": "dedup",
    "pagerduty": "dedup",
    "pagertree": "thirdparty",
    "signl4": "external_id",
    "splunk": "entity_id",
    "squadcast": "dedup",
    "victorops": "entity_id",
}
"""By scheme, the plugin's argument that identifies an incident."""
_ALERT_APIS = {
    ("jira", "eu"): "https://api.atlassian.com/jsm/ops/integration/v2/alerts",
    ("jira", "us"): "https://api.atlassian.com/jsm/ops/integration/v2/alerts",
    ("opsgenie", "eu"): "https://api.eu.opsgenie.com/v2/alerts",
    ("opsgenie", "us"): "https://api.opsgenie.com/v2/alerts",
}
"""By scheme and region, the address of the alerts."""


def identify(arguments: dict[str, Any], alert: str) -> None:
    """Add an alert's UID to the parsed URL of an on-call service. An action in the URL stays."""
    if name := INCIDENT_ARGUMENTS.get(arguments["schema"]):
        arguments.update({name: alert, "action": arguments.get("action") or "map"})


def adapt(plugin: Any) -> None:
    """Make the plugin of Opsgenie or Jira open an alert for a test, and close one by its alias.

    By itself it sends nothing in both cases, unless the same process has opened the alert.
    """
    if plugin.schema not in ("opsgenie", "jira") or plugin.action != "map":
        return
    from apprise import NotifyType

    plugin.mapping = {**plugin.mapping, NotifyType.INFO: plugin.mapping[NotifyType.FAILURE]}
    original = plugin.send

    def send(body: str, notify_type: NotifyType, **options: Any) -> bool:
        if notify_type == NotifyType.SUCCESS:
            return _close_by_alias(plugin, body)
        return bool(original(body, notify_type=notify_type, **options))

    plugin.send = send


def _close_by_alias(plugin: Any, note: str) -> bool:
    """Close an alert, and return whether that succeeded. `AppriseFailures` reads why it did not."""
    url = _ALERT_APIS[plugin.schema, plugin.region_name]
    plugin.throttle()
    try:
        response = requests.post(
            f"{url}/{plugin.alias}/close",
            params={"identifierType": "alias"},
            json={"source": plugin.app_desc, "note": note},
            headers={"Authorization": f"GenieKey {plugin.apikey}", "User-Agent": plugin.app_id},
            allow_redirects=False,
            timeout=plugin.request_timeout,
            verify=plugin.verify_certificate,
        )
    except requests.RequestException:
        plugin.logger.warning("the alert was not closed")
        return False
    is_closed = response.status_code in (HTTPStatus.OK, HTTPStatus.ACCEPTED)
    if not is_closed:
        plugin.logger.warning("the alert was not closed: error=%d", response.status_code)
    return is_closed
