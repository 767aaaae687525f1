"""Tests that HAProxy admits only the clients that a Gateway or an Ingress trusts."""

from __future__ import annotations

import asyncio
import json
import socket
import ssl
from pathlib import Path
from typing import Any
from urllib.parse import unquote_to_bytes

import h11
import pytest

from holdfast.api.features.gateway.routing.keys import backend_key, validation_id
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.gateway.haproxy.trust_quota import NAMESPACE_MAX
from tests.integration.gateway.haproxy.harness import (
    Reply,
    backend,
    certificate,
    connect,
    curl,
    route,
)
from tests.integration.gateway.haproxy.pki import Issued
from tests.integration.gateway.haproxy.routes import tls_host
from tests.integration.gateway.haproxy.shared import Site
from tests.support import ingress_world
from tests.support.async_waiting import until
from tests.support.ingress_world import HOST, ingress, path

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

CA, OTHER_CA = Issued("ca"), Issued("other")
MIDDLE = Issued("middle", CA)
CLIENTS = {
    "ann": Issued("ann", CA, "ann.test"),
    "bob": Issued("bob", CA, "bob.test"),
    "nested": Issued("nested", MIDDLE, "nested.test"),
    "deep": Issued("deep", Issued("lower", MIDDLE), "deep.test"),
    "foreign": Issued("ann", OTHER_CA, "ann.test"),
    "expired": Issued("ann", CA, "ann.test", until=2021),
}
CLIENTS["bob"].chain_pem = CLIENTS["bob"].pem
SERVER = certificate("server")


def protected(host: str, ca_pem: bytes = CA.pem, mode: str = "REQUIRED") -> list[RoutingItem]:
    validation = {"ca_pem": ca_pem, "mode": mode}
    return [
        tls_host(host, SERVER, client_validation=validation),
        route(host, listeners=["https/all"]),
    ]


async def visit(
    site: Site, who: str, name: str, host: str = "", key: str = "https", headers: Any = ()
) -> Reply:
    """Return the response to one of `CLIENTS` or to "nobody". Without one, the status is 0."""
    identity = CLIENTS[who].file(site.directory.parent) if who in CLIENTS else None
    try:
        async with connect(site.ports[key], name, identity=identity) as client:
            assert client.common_name == "server"
            return await client.get(host or name, "/", headers)
    except (OSError, h11.RemoteProtocolError):
        return Reply(0, {}, b"")


async def test_a_handshake_needs_a_valid_certificate(site: Site) -> None:
    await site.plane.put(*protected("a.test"), *protected("closed.test", b""))
    statuses = [(await visit(site, who, "a.test")).status for who in (*CLIENTS, "nobody")]
    assert statuses == [200, 200, 200, 200, 0, 0, 0]
    seen = (await visit(site, "ann", "a.test")).seen
    assert (seen["ssl-client-subject-dn"], seen["ssl-client-issuer-dn"]) == (
        "CN=ann,O=shop",
        "CN=ca,O=shop",
    )
    assert unquote_to_bytes(seen["ssl-client-cert"]) == CLIENTS["ann"].pem
    assert (await visit(site, "ann", "closed.test")).status == 0


async def test_http2_has_the_same_checks(site: Site, tmp_path: Path) -> None:
    host, host_route = protected("a.test")
    await site.plane.put(host, host_route, tls_host("open.test", SERVER))
    port, flags = site.ports["https"], ("--http2", "-w%{http_version}")
    _, output = await curl(f"https://a.test:{port}", *flags, "-E", CLIENTS["deep"].file(tmp_path))
    assert json.loads(output.removesuffix(b"2"))["ssl-client-subject-dn"] == "CN=deep,O=shop"
    claim = f"x-holdfast-client: {validation_id(host.tls_host.client_validation)}|0,0,0|0|||AA=="
    _, output = await curl(f"https://open.test:{port}", *flags, "-i", "-Hhost: a.test", "-H", claim)
    assert output.startswith(b"HTTP/2 421")


async def test_the_fallback_tells_the_backend_the_result(site: Site) -> None:
    await site.plane.put(*protected("any.test", mode="INSECURE_FALLBACK"))
    claim = {"ssl-client-verify": "SUCCESS"}
    replies = [await visit(site, who, "any.test", headers=claim) for who in ("ann", "foreign", "")]
    assert [reply.seen["ssl-client-verify"] for reply in replies] == [
        "SUCCESS",
        "FAILED:untrusted",
        "NONE",
    ]


async def test_another_server_name_does_not_bypass_it(site: Site) -> None:
    host, host_route = protected("late.test")
    await site.plane.put(
        tls_host("open.test", SERVER),
        host_route,
        *protected("a.test"),
        *protected("b.test", OTHER_CA.pem),
    )
    assert (await visit(site, "nobody", "open.test", "late.test")).status == 200
    await site.plane.put(host)
    claim = {
        "x-holdfast-client": f"{validation_id(host.tls_host.client_validation)}|0,0,0|0|||AA=="
    }
    for who, name in (("nobody", "open.test"), ("foreign", "b.test")):
        for spelling in ("late.test", "LATE.test.:443"):
            assert (await visit(site, who, name, spelling, headers=claim)).status == 421
    await site.plane.put(*protected("late.test", OTHER_CA.pem))
    assert [(await visit(site, who, "late.test")).status for who in ("ann", "foreign")] == [0, 200]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
@pytest.mark.parametrize("first", ["open.test", "b.test"])
async def test_another_hosts_session_is_not_resumed(
    site: Site, tmp_path: Path, version: ssl.TLSVersion, first: str
) -> None:
    def fetch(name: str, session: ssl.SSLSession | None) -> ssl.SSLSession | None:
        plain = socket.create_connection(("127.0.0.1", site.ports["https"]))
        with context.wrap_socket(plain, server_hostname=name, session=session) as connection:
            connection.sendall(f"GET / HTTP/1.1\r\nhost: {name}\r\n\r\n".encode())
            if not connection.recv(100):
                raise ConnectionResetError
            return connection.session

    await site.plane.put(
        tls_host("open.test", SERVER), *protected("a.test"), *protected("b.test", OTHER_CA.pem)
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.maximum_version = version
    context.load_cert_chain(CLIENTS["foreign"].file(tmp_path))
    session = await asyncio.to_thread(fetch, first, None)
    with pytest.raises((ssl.SSLError, ConnectionError)):
        await asyncio.to_thread(fetch, "a.test", session)


async def test_a_connection_outlives_a_reload_but_not_its_ca(site: Site, tmp_path: Path) -> None:
    await site.plane.put(*protected("a.test"), *protected("c.test"))
    port, identity = site.ports["https"], CLIENTS["ann"].file(tmp_path)
    async with (
        connect(port, "a.test", identity=identity) as kept,
        connect(port, "c.test", identity=identity) as revoked,
    ):
        assert (await kept.get("a.test")).status == (await revoked.get("c.test")).status == 200
        await site.plane.put(*protected("c.test", Issued("new").pem))
        assert (await kept.get("a.test")).seen["ssl-client-subject-dn"] == "CN=ann,O=shop"
        assert (await revoked.get("c.test")).status == 421


@pytest.mark.parametrize(
    ("annotations", "crl", "statuses"),
    [
        (
            {},
            b"",
            {
                "ann": 200,
                "bob": 200,
                "nested": 200,
                "deep": 400,
                "foreign": 400,
                "expired": 400,
                "": 400,
            },
        ),
        ({"verify-depth": "2"}, b"", {"deep": 200}),
        ({"verify-client": "optional"}, b"", {"ann": 200, "foreign": 400, "": 200}),
        ({"verify-client": "optional_no_ca"}, b"", {"foreign": 200, "": 200}),
        ({"match-cn": "CN=(ann|eve),"}, b"", {"ann": 200, "bob": 403, "": 400}),
        ({"error-page": "https://help.test/"}, b"", {"ann": 200, "": 302}),
        ({}, CA.crl(CLIENTS["bob"]), {"ann": 200, "bob": 400}),
    ],
    ids=["on", "depth", "optional", "no-ca", "subject", "page", "crl"],
)
async def test_an_ingress_protects_its_whole_host(
    site: Site, annotations: dict[str, str], crl: bytes, statuses: dict[str, int]
) -> None:
    world = await ingress_world.IngressWorld().boot()
    data = {
        "tls.crt": SERVER["chain_pem"],
        "tls.key": SERVER["key_pem"],
        "ca.crt": CA.pem,
        "ca.crl": crl,
    }
    await world.create("secrets", ingress_world.secret("tls", data))
    nginx = {f"auth-tls-{name}": value for name, value in annotations.items()}
    await world.apply(
        ingress("rest", tls=[{"secretName": "tls"}], nginx={"ssl-redirect": "false"}),
        ingress("admin", path("/admin"), nginx=nginx | {"auth-tls-secret": "default/tls"}),
    )
    assert world.reasons("rest") == world.reasons("admin") == []
    items = [item for key, item in world.routing_items.items() if key.endswith(HOST)]
    for item in items:
        for attachment, key in zip(item.route.attachments, ("http", "ingress-tls"), strict=False):
            attachment.listener = f"{key}/all"
        if item.HasField("tls_host"):
            item.tls_host.frontend = "ingress-tls"
    web = backend("web", site.echo_port)
    web.backend.reference.namespace = "default"
    web.key = backend_key(web.backend.reference)
    await site.plane.put(web, *items)
    replies = {who: await visit(site, who, HOST, key="ingress-tls") for who in statuses}
    assert {who: reply.status for who, reply in replies.items()} == statuses
    assert not any(b"ssl-client-cert" in reply.body for reply in replies.values())
    assert (await site.get(HOST)).status == statuses.get("", 400)


async def test_a_host_beyond_the_quota_is_closed_until_there_is_room(site: Site) -> None:
    hosts = [protected(f"{n}.test", CA.pem + b"\n" * n)[0] for n in range(NAMESPACE_MAX + 1)]
    for item in hosts:
        item.tls_host.owner.namespace = "greedy"
    last = hosts[-1].tls_host.hostname
    await site.plane.put(*hosts, route(last, listeners=["https/all"]))
    assert "its namespace already uses" in site.plane.status.problem
    assert (await visit(site, "ann", last)).status == 0
    await site.plane.put(removed=[item.key for item in hosts[:-1]])
    await until(lambda: not site.plane.status.problem)
    assert (await visit(site, "ann", last)).status == 200
