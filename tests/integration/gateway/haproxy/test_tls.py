"""What HAProxy does with TLS connections and certificates."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from tests.integration.gateway.haproxy.harness import (
    backend,
    certificate,
    connect,
    echo_server,
    route,
    server_context,
    to,
)
from tests.integration.gateway.haproxy.routes import tls_host
from tests.integration.gateway.haproxy.shared import Site

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]


async def test_server_names_select_certificates(site: Site) -> None:
    wildcard = tls_host("*.w.test", certificate("wildcard", "a.b.w.test", "own.w.test"))
    await site.plane.put(wildcard, tls_host("own.w.test", certificate("own")))
    names = ["a.w.test", "a.b.w.test", "OWN.w.test", "other.test", ""]
    served = [await site.served_name(name) for name in names]
    assert served == ["wildcard", "wildcard", "own", None, None]
    await site.plane.put(
        tls_host("own.w.test", certificate("new")), tls_host("", certificate("any"))
    )
    served = [await site.served_name(name) for name in names]
    assert served == ["wildcard", "wildcard", "new", "any", "any"]
    await site.plane.put(removed=["tls/own.w.test", "tls/"])
    assert await site.served_name("own.w.test") == "wildcard"
    assert await site.served_name("a.w.test", "ingress-tls") == "Holdfast default certificate"
    listener = RoutingItem(key="w", listener={"frontend": "https", "hostname": "*.w.test"})
    await site.plane.put(listener, route("b.w.test", listeners=["w"]))
    async with connect(site.ports["https"], "a.w.test") as client:
        seen = (await client.get("b.w.test")).seen
        assert (seen["x-forwarded-proto"], seen["x-forwarded-for"]) == ("https", "127.0.0.1")
        assert (await client.get("other.test")).status == 421


async def test_a_server_name_cannot_stand_in_for_the_path(site: Site) -> None:
    rule = {"matches": [{"path": {"value": "/admin"}}], "allowed_sources": ["10.0.0.0/8"]}
    await site.plane.put(route("sni.test", rule, {}, listeners=["ingress-tls/all"]))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = context.wrap_bio(incoming, outgoing, server_hostname="x\n/\nsni.test\n")
    with pytest.raises(ssl.SSLWantReadError):
        session.do_handshake()
    hello = outgoing.read()
    reader, writer = await asyncio.open_connection("127.0.0.1", site.ports["ingress-tls"])

    async def complete(step: Callable[[], Any]) -> Any:
        while True:
            with contextlib.suppress(ssl.SSLWantReadError):
                return step()
            writer.write(outgoing.read())
            incoming.write(data) if (data := await reader.read(65536)) else incoming.write_eof()

    with contextlib.closing(writer):
        for record in (hello[5:55], hello[55:]):
            writer.write(hello[:3] + len(record).to_bytes(2, "big") + record)
        await complete(session.do_handshake)
        session.write(b"GET /admin HTTP/1.1\r\nhost: sni.test\r\n\r\n")
        assert (await complete(session.read)).startswith(b"HTTP/1.1 403")


async def test_tls_to_backends(site: Site, tmp_path: Path) -> None:
    async with echo_server(tls=server_context(tmp_path, "pod")) as secure:
        await site.plane.put(
            backend("secure", secure.port, protocol="TCP"),
            backend("secure", secure.port, protocol="HTTPS"),
            backend("echo", site.echo_port, protocol="TCP"),
            tls_host("through.test", backends=[to("secure", "TCP")]),
            tls_host(
                "tcp.test", certificate("tcp"), forwards_tcp=True, backends=[to("echo", "TCP")]
            ),
            tls_host("invalid.test", backends=[{"weight": 1}]),
            route("secure.test", {"backends": [to("secure", "HTTPS")]}),
        )
        assert (await site.get("secure.test")).seen["port"] == secure.port
        for name, common_name in (("through.test", "pod"), ("tcp.test", "tcp")):
            async with connect(site.ports["https"], name) as client:
                assert client.common_name == common_name
                assert "x-forwarded-for" not in (await client.get("any")).seen
        assert await site.served_name("invalid.test") is None


async def test_a_rejected_item_affects_only_itself(site: Site) -> None:
    weak = certificate("weak")
    weak["key_pem"] = certificate("other", key=rsa.generate_private_key(65537, 1024))["key_pem"]
    pattern = {"matches": [{"path": {"type": "REGULAR_EXPRESSION", "value": "("}}]}
    unreachable = backend("bad", 80)
    unreachable.backend.endpoints[0].address = "127.0.0.1;show info"
    broken = [
        tls_host("weak.test", weak),
        route("pattern.test", pattern),
        route("range.test", {"allowed_sources": ["everyone"]}),
        unreachable,
    ]
    await site.plane.put(*broken, tls_host("good.test", certificate("good")), route("good.test"))
    assert all(item.key in site.plane.status.problem for item in broken)
    assert await site.served_name("good.test") == "good"
    assert (await site.get("good.test")).status == 200
    assert (await site.get("range.test")).status == 404
    await site.plane.put(removed=[item.key for item in broken])
    assert site.plane.status.problem == ""
