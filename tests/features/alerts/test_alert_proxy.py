"""Test senders behind an HTTP proxy. The proxy and all servers are on loopback."""

from __future__ import annotations

import ssl
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.control.features.alerts.process import start_sender
from holdfast.control.features.alerts.sender.connections import proxy_for
from holdfast.control.features.alerts.sender.protocol import AddressPolicy, SendOrder, SendResult
from tests.features.alerts.samples import FIRING, PUBLIC_ONLY
from tests.support.alert_sinks import LoopbackProxy, WebhookSink
from tests.support.refusing_proxy import set_proxy

TEAM = AddressPolicy(["127.0.0.1/32"], [])
EVERYONE = pytest.mark.parametrize("policy", [None, TEAM], ids=["administrator", "team"])


@pytest.fixture
def proxy(monkeypatch: pytest.MonkeyPatch) -> Iterator[LoopbackProxy]:
    with LoopbackProxy() as server:
        set_proxy(monkeypatch, server.url)
        yield server


async def send(url: str, policy: AddressPolicy | None, notification=None) -> SendResult:
    async with start_sender(SendOrder(url, notification, policy)) as sender:
        return await sender.send()


@EVERYONE
async def test_https_is_verified_by_name_and_a_team_is_pinned_to_an_address(
    proxy: LoopbackProxy, policy: AddressPolicy | None, tls_hook: WebhookSink
) -> None:
    port = tls_hook.server_address[1]
    assert (await send(f"jsons://localhost:{port}/", policy, FIRING)).is_accepted
    assert proxy.requests == [f"CONNECT {'127.0.0.1' if policy else 'localhost'}:{port}"]
    assert tls_hook.received[0].id == FIRING.id
    assert "not trusted" in (await send(f"https://{tls_hook.address}/", policy)).error


@pytest.fixture
def tls_hook(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[WebhookSink]:
    command = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=hook -keyout key -out cert"
    name = "-addext", "subjectAltName=DNS:localhost"
    subprocess.run([*command.split(), *name], cwd=tmp_path, check=True, capture_output=True)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert"))
    tls, sink = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), WebhookSink()
    tls.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    sink.socket = tls.wrap_socket(sink.socket, server_side=True)
    with sink:
        yield sink


@EVERYONE
async def test_http_uses_the_proxy_unless_it_is_exempt(
    proxy: LoopbackProxy, policy: AddressPolicy | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    with WebhookSink() as hook:
        assert (await send(hook.url, policy)).is_accepted
        monkeypatch.setenv("NO_PROXY", ".example.com,127.0.0.0/8")
        assert (await send(hook.url, policy)).is_accepted
    assert proxy.requests == [f"CONNECT {hook.address}" if policy else f"GET {hook.url}"]


@EVERYONE
async def test_the_scheme_selects_the_proxy(
    proxy: LoopbackProxy,
    policy: AddressPolicy | None,
    tls_hook: WebhookSink,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    for name in ("http_proxy", "HTTP_PROXY"):
        monkeypatch.delenv(name, raising=False)
    with WebhookSink() as hook:
        assert (await send(hook.url, policy)).is_accepted
    assert not proxy.requests
    assert (await send(f"https://localhost:{tls_hook.server_address[1]}/", policy)).is_accepted
    assert len(proxy.requests) == 1


async def test_the_proxy_opens_no_further_address_to_a_team(
    proxy: LoopbackProxy, monkeypatch: pytest.MonkeyPatch
) -> None:
    with WebhookSink() as hook:
        by_name = hook.url.replace("127.0.0.1", "localhost")
        assert "--allow-cidr" in (await send(by_name, PUBLIC_ONLY)).error
        monkeypatch.setenv("no_proxy", "127.0.0.0/8")
        assert "--allow-cidr" in (await send(proxy.url, TEAM)).error
    assert not proxy.requests and not hook.requests


@EVERYONE
async def test_an_error_names_the_proxy_but_not_its_password(
    policy: AddressPolicy | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    with WebhookSink() as hook:
        url = f"https://{hook.address}/"
        with LoopbackProxy() as proxy:
            set_proxy(monkeypatch, f"http://ops:wrong@{proxy.address}")
            rejected = await send(url, policy)
        assert rejected.error == "the HTTP proxy rejected the user name or password"
        assert (await send(url, policy)).error == "the HTTP proxy cannot be reached"


async def test_a_delivery_without_a_request_has_failed(proxy: LoopbackProxy) -> None:
    result = await send("opsgenie://key?action=note", None, FIRING)
    assert not result.is_accepted and "made no request" in result.error and not proxy.requests


def test_exemptions_are_names_suffixes_and_ranges(monkeypatch: pytest.MonkeyPatch) -> None:
    set_proxy(monkeypatch, "proxy.test:3128")
    monkeypatch.setenv("NO_PROXY", "chat.test, .corp.test,10.0.0.0/8,fd00::/8")
    for host in ("chat.test", "a.corp.test:8443", "10.1.2.3", "[fd00::1]:8443"):
        assert not proxy_for(f"https://{host}/")
    for host in ("mychat.test", "192.0.2.1", "[2001:db8::1]"):
        assert proxy_for(f"https://{host}/") == "http://proxy.test:3128"
