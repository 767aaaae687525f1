"""Test renewal information, profiles and the proxy, against a part of ACME on loopback."""

from __future__ import annotations

import asyncio
import base64
import json
import ssl
import threading
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest
from aiohttp import test_utils, web

from holdfast.api.tls import keys
from holdfast.control.controllers.reconcile import ReconcileKey
from holdfast.control.features.gateway.certificates import renewal_info, secrets
from holdfast.control.features.gateway.certificates.acme_client import order_certificate
from holdfast.control.features.gateway.certificates.loop import INTERVAL_S
from holdfast.control.features.gateway.certificates.orders import (
    HOUR_S,
    OrderFailedError,
    format_time,
)
from holdfast.control.features.gateway.certificates.renewal_info import RenewalAnswer
from holdfast.control.features.gateway.certificates.renewal_poller import RenewalPoller
from holdfast.control.features.gateway.certificates.status import CertificateState
from holdfast.control.features.gateway.health.entrances import check_renewal
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.registry import Intent, IntentVerb
from tests.features.gateway.certificates.cluster import ACME, CertificateWorld, certificate_world
from tests.support.async_waiting import until
from tests.support.ingress_world import HOST, key_pair
from tests.support.refusing_proxy import AUTHORIZATION, refusing_proxy, set_proxy

DAY_S = 86400


@dataclass
class IssuerLab:
    """A cluster with a new certificate, and an issuer that records orders and rejects them."""

    world: CertificateWorld
    answer: Any = None
    is_modern: bool = True
    queries: int = 0
    orders: list[dict[str, Any]] = field(default_factory=list)
    events: list[Any] = field(default_factory=list)
    transports: list[Any] = field(default_factory=list)

    def __post_init__(self) -> None:
        world = self.world
        self._poller = RenewalPoller(
            world.cache, world.registry, lambda: world.now, self.events.append, 0, lambda _: True
        )

    def suggest(self, start_s: float, end_s: float) -> None:
        start, end = (format_time(self.world.now + offset_s) for offset_s in (start_s, end_s))
        self.answer = {"suggestedWindow": {"start": start, "end": end}}

    async def poll(self, after_s: float = 0) -> None:
        self.world.now += after_s
        self._poller.add(ReconcileKey("default", "tls"))
        await self._poller.poll_due()

    async def order(self, profile: str = "") -> str:
        order = self.world.statuses()[0].order
        with pytest.raises(OrderFailedError) as failure:
            await asyncio.to_thread(
                order_certificate,
                replace(order, issuer=replace(order.issuer, profile=profile)),
                keys.to_pem(keys.new()),
                account_key=keys.new(),
                external_account=None,
                publish=lambda _: None,
                abandoned=threading.Event(),
                clock=lambda: 0.0,
            )
        return str(failure.value)

    def problems(self) -> list[str]:
        entry = self.world.cache.get("secrets", "default", "tls")
        check_renewal(entry, self.world.now, diagnosis := Diagnosis())
        return list(map(str, diagnosis.problems))

    async def handle(self, request: web.BaseRequest) -> web.Response:
        self.transports.append(request.transport)
        status, body, origin = 201, {}, request.url.origin()
        if request.path == "/":
            body = {name: f"{origin}/{name}" for name in ("newNonce", "newAccount", "newOrder")}
            if self.is_modern:
                body |= {"renewalInfo": f"{origin}/info", "meta": {"profiles": {"short": "6 days"}}}
        elif request.path.startswith("/info/"):
            status, body, self.queries = 200, self.answer, self.queries + 1
        elif request.path == "/newOrder":
            payload = (await request.json())["payload"]
            self.orders.append(json.loads(base64.urlsafe_b64decode(f"{payload}==")))
            is_replacement = "replaces" in self.orders[-1]
            status, code = (409, "alreadyReplaced") if is_replacement else (403, "caa")
            body = {"type": f"urn:ietf:params:acme:error:{code}"}
        headers = {"Replay-Nonce": "AAAA"} | ({"Location": str(origin)} if status == 201 else {})
        return web.json_response(body, status=status, headers=headers)


@pytest.fixture
async def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[IssuerLab]:
    set_proxy(monkeypatch, "")
    lab, pair = IssuerLab(world := await certificate_world(tmp_path)), key_pair("localhost")
    (pem := tmp_path / "issuer.pem").write_bytes(b"".join(pair.values()))
    (tls := ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)).load_cert_chain(pem)
    await (server := test_utils.RawTestServer(lab.handle)).start_server(ssl=tls)
    async with server:
        url, key = f"https://localhost:{server.port}/", keys.new()
        await world.configure(
            test=json.dumps({"directory": url, "caBundle": pair["tls.crt"].decode()})
        )
        await world.request(ACME)
        chain = world.ca.derive("issuer").issue_for_hosts(key.public_key(), [HOST], 90 * DAY_S)
        data = {"tls.crt": chain, "tls.key": keys.to_pem(key)}
        secret = secrets.build_secret(world.statuses()[0].order, data, None)
        await world.do(Intent(IntentVerb.CREATE, "secrets", "default", "tls", secret))
        yield lab
        for transport in lab.transports:  # An idle client never answers the end of TLS.
            if not transport.is_closing():
                transport.abort()


async def test_a_revoked_certificate_is_due_within_hours_and_then_a_problem(lab: IssuerLab) -> None:
    lab.suggest(70 * DAY_S, 72 * DAY_S)
    before = lab.world.get("secrets", "tls")
    await lab.poll()
    lab.suggest(-HOUR_S, 0)
    await lab.poll(5 * HOUR_S)
    assert (lab.queries, lab.world.get("secrets", "tls")) == (1, before)
    await lab.poll(HOUR_S)
    assert lab.world.statuses()[0].state is CertificateState.DUE and not lab.problems()
    for wait_s in (renewal_info.GRACE_S_MIN, 6 * HOUR_S):
        lab.suggest(0, wait_s)  # The window moves with the issuer's clock.
        await lab.poll(wait_s)
        assert "may have revoked it" in lab.problems()[0]


async def test_a_new_leader_asks_at_once(lab: IssuerLab) -> None:
    lab.suggest(-HOUR_S, 0)
    before = lab.world.get("secrets", "tls")
    async with lab.world.leading("CertificatePending"):
        await until(lambda: lab.world.get("secrets", "tls") != before, most_s=lab.world.wait_s)
        lab.world.now += INTERVAL_S


async def test_an_announced_window_is_stored_once(lab: IssuerLab) -> None:
    lab.suggest(2 * DAY_S, 3 * DAY_S)
    await lab.poll()
    assert 2 * DAY_S <= lab.world.statuses()[0].due_at - lab.world.now <= 3 * DAY_S
    before = lab.world.get("secrets", "tls")
    await lab.poll(DAY_S)
    assert (lab.queries, lab.world.get("secrets", "tls")) == (2, before)


@pytest.mark.parametrize(
    "window", [None, {}, {"start": "soon"}, dict.fromkeys(("start", "end"), format_time(0))]
)
async def test_an_invalid_answer_is_reported_and_asked_again(lab: IssuerLab, window: Any) -> None:
    lab.answer = {"suggestedWindow": window}
    await lab.poll()
    await lab.poll(HOUR_S)
    assert [event.info.reason for event in lab.events] == ["RenewalInfoFailed"] * 2
    assert lab.world.statuses()[0].state is CertificateState.VALID


@pytest.mark.parametrize("text", ["", "a b c", f"other.AQ {format_time(0)} {format_time(0)}"])
async def test_a_foreign_annotation_is_ignored(lab: IssuerLab, text: str) -> None:
    mark = {renewal_info.SCHEDULE_ANNOTATION: text}
    await lab.world.change("secrets", "tls", lambda new: new.metadata.annotations.update(mark))
    assert lab.world.statuses()[0].due_at == lab.world.certificate().renew_at


@pytest.mark.parametrize(("retry_at", "poll_at"), [(0, 21600), (1, 60), (900, 900), (1e9, 21600)])
def test_retry_after_has_limits(retry_at: float, poll_at: float) -> None:
    assert RenewalAnswer(retry_at=retry_at).next_poll_at(0) == poll_at


async def test_a_rejected_replacement_becomes_an_ordinary_order(lab: IssuerLab) -> None:
    assert (await lab.order("short")).endswith("(caa)")
    first, second = lab.orders
    assert first == second | {"replaces": renewal_info.certificate_id(lab.world.certificate().leaf)}
    assert second["profile"] == "short"
    assert await lab.order("long") == 'The issuer has no profile "long"; use one of short'


async def test_an_older_issuer_gets_no_extensions(lab: IssuerLab) -> None:
    lab.is_modern = False
    await lab.poll()
    await lab.order()
    assert (await lab.order("short")).endswith("remove the field profile")
    assert [list(order) for order in lab.orders] == [["identifiers"]]
    assert not lab.queries and not lab.events


async def test_the_proxy_is_used_and_its_password_hidden(
    lab: IssuerLab, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with refusing_proxy(monkeypatch) as heads:
        await lab.poll()
        for message in (await lab.order(), lab.events[0].info.message):
            assert "through the HTTP proxy" in message and "sesame" not in message
        monkeypatch.setenv("NO_PROXY", "localhost")
        assert (await lab.order()).endswith("(caa)")
    assert [AUTHORIZATION in head for head in heads] == [True, True]
    set_proxy(monkeypatch, "http://localhost:sesame/unescaped@127.0.0.1")
    assert "sesame" not in await lab.order()
