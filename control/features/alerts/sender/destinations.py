"""Delivers to a service that Apprise knows, to a plain webhook or to a heartbeat's URL."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import requests

from holdfast.control.features.alerts.sender import failures, on_call, restrictions
from holdfast.control.features.alerts.sender.protocol import (
    AlertNotification,
    SendError,
    SendOrder,
    SendResult,
)

if TYPE_CHECKING:
    from apprise import NotifyBase

TIMEOUT_S = 15
CONNECT_TIMEOUT_S = 8
_INVALID = "the URL names no service that Apprise knows, or lacks a part that the service needs"
_VERBATIM = ("mailto", "json", "form", "xml", "ntfy", "gotify", "pagerduty")
"""How the schemes of the services begin that give no character a meaning."""
_ACTIVE = re.compile(r"@(?!sha256:)|<(?=\S)|\](?=\()")
"""What begins a mention or hides a link's target in a chat, even in plain text."""
_TYPES = {"firing": "failure", "resolved": "success", "test": "info"}


class AlertDestination(NamedTuple):
    """A checked URL."""

    service: str
    send: Callable[[], SendResult]


def prepare(order: SendOrder) -> AlertDestination:
    """Check an order's URL without sending anything. Raises SendError."""
    url, notification = order.url, order.notification
    is_http = url.startswith(("http://", "https://"))
    if notification is None:
        if not is_http:
            raise SendError("the URL of a heartbeat must begin with https:// or http://")
        return _http("heartbeat", requests.Request("GET", url))
    if order.policy is not None and not is_http:
        restrictions.check_service(url.partition(":")[0])
    from apprise import plugins

    parse: Callable[[str], dict[str, Any] | None] = plugins.url_to_dict
    if arguments := parse(url):  # It also knows the https:// URLs of Slack and others.
        if order.policy is not None:
            restrictions.check_service(arguments["schema"], arguments.get("qsd", ()))
        plugin = create_plugin(arguments, notification)
        service = "-".join(re.findall("[a-z0-9]+", str(plugin.service_name).lower()))
        return AlertDestination(
            service.replace("e-mail", "mail"), partial(notify, plugin, notification)
        )
    if not is_http:
        raise SendError(_INVALID)
    body = {"title": notification.title, "message": notification.text, **_facts(notification)}
    headers = {"Idempotency-Key": notification.id}
    return _http("webhook", requests.Request("POST", url, headers, json=body))


def create_plugin(arguments: dict[str, Any], notification: AlertNotification) -> NotifyBase:
    """Return Apprise's plugin for a parsed URL, set up for one notification. Raises SendError."""
    from apprise import Apprise, AppriseAsset

    scheme = arguments["schema"]
    # The leader retries, and must learn of every failure.
    arguments.update(redirect=False, retry=0, optional=False, emojis=False)
    arguments.update(cto=CONNECT_TIMEOUT_S, rto=TIMEOUT_S)
    on_call.identify(arguments, notification.alert)
    if scheme == "pagerduty":
        arguments["action"] = "map"
        arguments.setdefault("click", notification.fields["link"])
        arguments["source"] = arguments["source"] or notification.fields["cluster"]
        arguments["details"]["message"] = notification.text  # The summary is cut short.
    elif scheme in ("json", "jsons"):
        arguments["payload"].update(_facts(notification))
        arguments["headers"]["Idempotency-Key"] = notification.id
    elif scheme in ("mailto", "mailtos"):
        arguments["headers"]["X-Holdfast-Notification"] = notification.id
        arguments["cto"] = TIMEOUT_S  # For mail, it also limits each answer.
        if arguments.get("port") == 465:  # It begins with TLS (RFC 8314), and would never greet.
            arguments["secure_mode"] = arguments.get("secure_mode") or "ssl"
    elif scheme == "slack":
        arguments["format"] = "text"
    elif scheme in ("discord", "mmost", "mmosts"):
        arguments["format"] = "markdown"  # They always render it, so Apprise must escape the text.
    asset = AppriseAsset(
        app_id="Holdfast",
        app_desc="Holdfast",
        app_url="",
        image_url_mask="",
        image_url_logo="",
        image_path_mask=False,
        async_mode=False,
    )
    plugin = Apprise.instantiate(arguments, asset)
    if plugin is None:
        raise SendError(_INVALID)
    on_call.adapt(plugin)
    return plugin


def notify(plugin: NotifyBase, notification: AlertNotification) -> SendResult:
    """Send a notification through a plugin, as plain text."""
    from apprise import Apprise

    title, text = notification.title, notification.text
    if not plugin.schema.startswith(_VERBATIM):
        title, text = (_ACTIVE.sub("\\g<0>\u200b", part) for part in (title, text))
    # Apprise reports a failure if one of several recipients fails. The others must get no repeats.
    reached: list[object] = []
    vars(plugin)["mark_delivered"] = lambda key, **_: reached.append(key)
    failure, logger = failures.AppriseFailures(), logging.getLogger("apprise")
    logger.setLevel(logging.DEBUG)
    logger.addHandler(failure)
    send = partial(Apprise(plugin).notify, text, title, body_format="text")
    is_sent = bool(send(_TYPES[notification.status]))
    if is_sent and notification.status == "test" and plugin.schema in on_call.INCIDENT_ARGUMENTS:
        is_sent = bool(send(_TYPES["resolved"]))
    logger.removeHandler(failure)
    return SendResult("" if is_sent else failure.text, is_accepted=is_sent or bool(reached))


def _facts(notification: AlertNotification) -> dict[str, str]:
    identity = {"id": notification.id, "alert": notification.alert, "status": notification.status}
    return identity | notification.fields


def _http(service: str, request: requests.Request) -> AlertDestination:
    session = requests.Session()
    session.headers["User-Agent"] = "Holdfast"
    try:
        prepared = session.prepare_request(request)
    except ValueError:
        raise SendError("the URL has no valid host and port") from None

    def send() -> SendResult:
        options = session.merge_environment_settings(str(prepared.url), {}, True, None, None)
        timeouts = (CONNECT_TIMEOUT_S, TIMEOUT_S)
        with (
            session,
            session.send(prepared, allow_redirects=False, timeout=timeouts, **options) as reply,
        ):
            code = reply.status_code
        return (
            SendResult(is_accepted=True)
            if 200 <= code < 300
            else SendResult(failures.http_status(code))
        )

    return AlertDestination(service, send)
