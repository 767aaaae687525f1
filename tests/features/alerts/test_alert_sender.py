"""Test what each service receives, and what a team's URL may do. All servers are on loopback."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Any

import pytest
from apprise import plugins
from requests import ReadTimeout
from requests.adapters import HTTPAdapter

from holdfast.control.features.alerts.process import start_sender
from holdfast.control.features.alerts.sender import destinations, failures, on_call, protocol
from holdfast.control.features.alerts.sender.protocol import (
    AddressPolicy,
    AlertNotification,
    SendError,
    SendOrder,
    SendResult,
)
from holdfast.control.features.alerts.sender.restrictions import may_connect
from tests.features.alerts.samples import FIRING, MARKUP, PUBLIC_ONLY
from tests.support.alert_sinks import TOKEN, MailSink, WebhookSink

pytestmark = pytest.mark.filterwarnings("ignore:.imghdr. is deprecated")  # Apprise imports it.


@pytest.fixture
def hook() -> Iterator[WebhookSink]:
    with WebhookSink() as sink:
        yield sink


def send(url: str, notification: AlertNotification = FIRING) -> SendResult:
    return destinations.prepare(SendOrder(url, notification)).send()


def payload_for(url: str, attribute: str, hook: WebhookSink) -> dict[str, Any]:
    """Return what a service with a fixed address would get."""
    plugin = destinations.create_plugin(plugins.url_to_dict(url), FIRING)
    assert getattr(plugin, attribute).startswith("https://")
    setattr(plugin, attribute, f"http://{hook.address}/")
    assert destinations.notify(plugin, FIRING).is_accepted
    return hook.received[-1].fields


def test_mail_is_plain_text_with_an_id() -> None:
    with MailSink() as mail:
        assert send(mail.url, replace(FIRING, title="a\r\nBcc: x@example.com")).is_accepted
    (message,) = mail.received
    assert (message.id, message.text) == ("uid-firing", MARKUP)
    assert "Bcc" not in message.fields and message.fields["Content-Type"].startswith("text/plain")


def test_a_rejected_recipient_is_an_error_but_causes_no_repeats() -> None:
    with MailSink() as mail:
        result = send(f"{mail.url},nobody@example.com")
        assert result == SendResult("the mail server rejected a recipient", is_accepted=True)
        assert not send(mail.url.replace("ops@", "nobody@")).is_accepted


@pytest.mark.parametrize("scheme", ["http", "json"])
def test_a_webhook_gets_the_facts_and_cannot_redirect(hook: WebhookSink, scheme: str) -> None:
    url = f"{scheme}://{hook.address}/a?redirect=yes&optional=yes"
    assert send(url).is_accepted
    (message,) = hook.received
    assert (message.id, message.text, message.fields["cluster"]) == ("uid-firing", MARKUP, "prod")
    hook.code, hook.location = 307, f"http://{hook.address}/other"
    assert send(url) == SendResult(
        "the server answered with the status 307, and redirects are not followed"
    )
    assert len(hook.requests) == 2


def test_ntfy_gets_the_text_as_it_is(hook: WebhookSink) -> None:
    assert send(f"ntfy://{hook.address}/topic?mode=private").is_accepted
    assert hook.received[0].fields == {"topic": "topic", "title": FIRING.title, "message": MARKUP}


@pytest.mark.parametrize(
    ("url", "attribute"),
    [
        ("slack://T1/B2/c3", "webhook_url"),
        ("tgram://123456789:abcdefg_hijklmnop/100", "notify_url"),
        (f"discord://{'1' * 24}/{'t' * 64}", "notify_url"),
    ],
)
def test_chats_get_no_mentions_or_markup(hook: WebhookSink, url: str, attribute: str) -> None:
    text = json.dumps(payload_for(url, attribute, hook), ensure_ascii=False)
    assert "größer" in text and "&amp;" not in text
    assert not [part for part in ("<!channel", "@everyone", "<b>größer", "](") if part in text]


def test_pagerduty_resolves_its_incident(
    hook: WebhookSink, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = "pagerduty://integration@key"
    # Apprise may load its plugins again, so take the table that this one reads.
    plugin = destinations.create_plugin(plugins.url_to_dict(url), FIRING)
    addresses = type(plugin).send.__globals__["PAGERDUTY_API_LOOKUP"]
    for region in addresses:
        monkeypatch.setitem(addresses, region, hook.url)
    for status in ("firing", "resolved", "test"):
        assert send(url, replace(FIRING, status=status, title=status)).is_accepted
    events = [(item.fields["event_action"], item.fields["dedup_key"]) for item in hook.received]
    assert events == [("trigger", "uid"), ("resolve", "uid")] * 2


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        ("syslog://", "must begin with one of"),
        ("dbus://", "must begin with one of"),
        ("slack://T1/B2/c3?template=absent.json", "only the parameters"),
        ("slack://T1/B2/c3?footer=no&%54emplate=absent.json", "only the parameters"),
        ("https://hooks.slack.com/services/T1/B2/c3?template=absent.json", "only the parameters"),
        ("mailto://a:b@example.com?pgpprv=absent.asc", "only the parameters"),
        (f"tgram://{TOKEN}", "lacks a part"),
        (f"http://[{TOKEN}", "no valid host"),
    ],
)
def test_urls_that_are_rejected_before_any_use(url: str, expected: str) -> None:
    with pytest.raises(SendError, match=expected) as error:
        destinations.prepare(SendOrder(url, FIRING, PUBLIC_ONLY))
    assert TOKEN not in str(error.value)


@pytest.mark.parametrize(
    ("addresses", "allowed", "expected"),
    [
        ("9.9.9.9 2620:fe::9 64:ff9b::909:909", "", True),
        (
            "127.0.0.1 0.0.0.0 ::1 :: 169.254.1.1 fe80::1%2 ::ffff:127.0.0.1",
            "0.0.0.0/0 ::/0",
            False,
        ),
        ("10.1.1.1 172.16.0.1 192.168.0.1 100.64.0.1 fd00::1 fec0::1 224.0.0.1", "", False),
        ("64:ff9b::a01:101 2002:a01:101:: ::10.1.1.1 localhost 2130706433", "", False),
        ("10.1.1.1 ::ffff:10.1.1.1", "10.0.0.0/8", True),
        ("10.96.0.5 9.9.9.1 ::ffff:9.9.9.1", "10.0.0.0/8", False),
        ("10.96.0.5 9.9.9.1", "10.96.0.5/32 9.9.9.1/32", True),
    ],
)
def test_the_addresses_of_a_team(addresses: str, allowed: str, expected: bool) -> None:
    policy = AddressPolicy(allowed.split(), ["10.96.0.0/12", "9.9.9.1", "node-1", ""])
    assert [host for host in addresses.split() if may_connect(host, policy) != expected] == []


async def test_the_process_checks_the_address_behind_a_name() -> None:
    with MailSink() as mail:
        async with start_sender(
            SendOrder(f"{mail.url}&smtp=localhost", FIRING, PUBLIC_ONLY)
        ) as sender:
            assert sender.checked == SendResult(service="mail")
            assert "--allow-cidr" in (await sender.send()).error
    assert not mail.received


async def test_the_machines_own_address_must_be_allowed_by_itself(hook: WebhookSink) -> None:
    async with start_sender(
        SendOrder(hook.url, None, AddressPolicy(["127.0.0.0/8"], []))
    ) as sender:
        assert "--allow-cidr" in (await sender.send()).error
    assert not hook.requests


@pytest.fixture
def service(hook: WebhookSink, monkeypatch: pytest.MonkeyPatch) -> WebhookSink:
    """A server that gets the requests for all services with fixed addresses."""
    original = HTTPAdapter.send

    def redirect(adapter: HTTPAdapter, request: Any, **_options: Any) -> Any:
        request.url = f"http://{hook.address}{request.path_url}"
        return original(adapter, request)

    monkeypatch.setattr(HTTPAdapter, "send", redirect)
    hook.body = b'{"requestId": "1"}'
    return hook


@pytest.mark.parametrize("scheme", on_call.INCIDENT_ARGUMENTS)
def test_an_alert_opens_and_closes_its_own_incident(service: WebhookSink, scheme: str) -> None:
    rest = {"pagertree": "int_0123456789", "incidentio": "SOURCE/token"}.get(scheme, "key")
    if scheme.startswith(("splunk", "victorops", "pagerduty", "opsimate")):
        rest = "key@localhost"
    elif scheme.startswith("goalert"):
        rest = "localhost/12345678-1234-4234-8234-123456789012"
    for status in ("firing", "resolved", "test"):
        notification = replace(FIRING, alert="the-uid", status=status)
        assert send(f"{scheme}://{rest}", notification) == SendResult(is_accepted=True)
    sent = [str(pair) for pair in zip(service.requests, service.received, strict=True)]
    assert all("the-uid" in text for text in sent)
    closing = re.compile(
        r"'(resolved?|closed?|recovery)'|/close\?identifierType=alias", re.IGNORECASE
    )
    assert [bool(closing.search(text)) for text in sent] == [False, True] * 2, sent
    service.code = 401
    assert not send(f"{scheme}://{rest}", notification).is_accepted


@pytest.mark.parametrize("region", ["us", "eu"])
@pytest.mark.parametrize("scheme", ["opsgenie", "jira"])
def test_an_alert_is_closed_where_apprise_opened_it(
    service: WebhookSink, monkeypatch: pytest.MonkeyPatch, scheme: str, region: str
) -> None:
    sent, redirect = [], HTTPAdapter.send

    def record(adapter: HTTPAdapter, request: Any, **options: Any) -> Any:
        settings = request.headers["Authorization"], options["verify"], options["timeout"]
        sent.append((request.url, settings))
        return redirect(adapter, request)

    def time_out(*_arguments: Any, **_options: Any) -> None:
        raise ReadTimeout from TimeoutError()

    monkeypatch.setattr(HTTPAdapter, "send", record)
    url, resolved = f"{scheme}://key?region={region}", replace(FIRING, status="resolved")
    assert send(url).is_accepted and send(url, resolved).is_accepted
    (address, settings), closing = sent
    assert closing == (f"{address}/uid/close?identifierType=alias", settings)
    service.code, service.location = 307, service.url
    assert send(url, resolved) == SendResult(failures.http_status(307))
    monkeypatch.setattr(HTTPAdapter, "send", time_out)
    assert send(url, resolved) == SendResult(protocol.NO_ANSWER)


def test_a_silent_mail_server_suggests_a_blocked_port() -> None:
    for error in (*map(failures.describe, (TimeoutError(), OSError())), protocol.TIMED_OUT):
        assert "block the mail ports" in protocol.with_advice(SendResult(error), "mail").error
        assert protocol.with_advice(SendResult(error), "webhook").error == error
    assert not protocol.with_advice(SendResult(is_accepted=True), "mail").error


@pytest.mark.parametrize(("port", "mode"), [(465, "ssl"), (587, "starttls")])
def test_mail_begins_with_tls_only_on_port_465(port: int, mode: str) -> None:
    url = f"mailtos://127.0.0.1:{port}?from=cluster@example.com&to=ops@example.com"
    assert destinations.create_plugin(plugins.url_to_dict(url), FIRING).secure_mode == mode
