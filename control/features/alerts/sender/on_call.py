"""Sets up Apprise's plugins for on-call services, so that an alert opens and closes one incident.

Apprise would identify an incident by its title, by a constant or by a store of earlier requests.
A resolution has another title and another process, so the alert's UID takes their place.
"""

from __future__ import annotations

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
    url = original.__globals__[f"{plugin.schema.upper()}_API_LOOKUP"][plugin.region_name]

    def send(body: str, notify_type: NotifyType, **options: Any) -> bool:
        if notify_type != NotifyType.SUCCESS:
            return bool(original(body, notify_type=notify_type, **options))
        target, payload = f"{url}/{plugin.alias}/close", {"source": plugin.app_desc, "note": body}
        fetch = plugin._fetch  # noqa: SLF001
        is_sent, _ = fetch(requests.post, target, payload, {"identifierType": "alias"})
        return bool(is_sent)

    plugin.send = send
