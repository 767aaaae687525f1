"""Tests that HAProxy verifies backends before it sends them anything."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any

import grpc
import pytest

from holdfast.api.features.gateway.routing.keys import backend_key
from holdfast.api.rpc.v1.gateways_pb2 import BackendTls, RoutingItem, RoutingUpdate
from holdfast.gateway.haproxy import process
from holdfast.gateway.haproxy.plane import stop
from tests.integration.gateway.haproxy.harness import (
    agent,
    backend,
    echo_server,
    frontend,
    get,
    route,
)
from tests.integration.gateway.haproxy.pki import Issued
from tests.integration.gateway.haproxy.shared import Site
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

CA, URI = Issued("ca"), "spiffe://shop/web"
POD = Issued("pod", Issued("middle", CA), "web.test", "*.pods.test", URI)
FOREIGN = Issued("pod", Issued("ca"), "web.test", URI)
EXPIRED = Issued("pod", CA, "web.test", URI, until=2021)
BOTH_WAYS = pytest.mark.parametrize("names", [{}, {"uris": [URI]}], ids=["hostname", "uri"])


def verified(port: int, protocol: str = "HTTP1", **fields: Any) -> list[RoutingItem]:
    item = backend("secure", port, protocol=protocol)
    target = item.backend.reference
    target.tls.CopyFrom(BackendTls(**{"hostname": "web.test", "ca_pem": CA.pem, **fields}))
    item.key = backend_key(target)
    return [item, route("a.test", {"backends": [{"reference": target, "weight": 1}]})]


def serving(identity: Issued, directory: Path) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(identity.file(directory))
    return context


@pytest.mark.parametrize(
    ("identity", "fields", "status"),
    [
        (POD, {}, 200),
        (POD, {"hostname": "other.test"}, 503),
        (POD, {"system_cas": True}, 503),
        (FOREIGN, {}, 503),
        (EXPIRED, {}, 503),
        (POD, {"hostname": "other.test", "uris": [URI]}, 200),
        (POD, {"dns_names": ["other.test", "a.pods.test"]}, 200),
        (POD, {"dns_names": ["a.b.pods.test"], "uris": [URI + "2"]}, 502),
        (POD, {"uris": [URI], "system_cas": True}, 502),
        (FOREIGN, {"uris": [URI]}, 502),
        (EXPIRED, {"uris": [URI]}, 502),
    ],
)
async def test_only_the_intended_backend_gets_a_request(
    site: Site, tmp_path: Path, identity: Issued, fields: dict[str, Any], status: int
) -> None:
    context, server_names = serving(identity, tmp_path), set()
    context.sni_callback = lambda _socket, name, _context: server_names.add(name)
    async with echo_server(tls=context) as pod:
        await site.plane.put(*verified(pod.port, **fields))
        assert not site.plane.status.problem
        assert (await site.get("a.test")).status == status
        assert len(pod.requests) == (status == 200)
    assert server_names == {fields.get("hostname", "web.test")}


@BOTH_WAYS
async def test_grpc_with_a_client_certificate(site: Site, names: dict[str, Any]) -> None:
    async def who(request: bytes, context: Any) -> bytes:
        return context.auth_context()["x509_common_name"][0] + request

    own = Issued("gateway", CA, "gateway.test")
    server, handlers = grpc.aio.server(), {"Who": grpc.unary_unary_rpc_method_handler(who)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("shop", handlers)])
    credentials = grpc.ssl_server_credentials(
        [(POD.key_pem, POD.chain_pem)], CA.pem, require_client_auth=True
    )
    port = server.add_secure_port("127.0.0.1:0", credentials)
    await server.start()
    pair = {"chain_pem": own.pem, "key_pem": own.key_pem}
    options = [("grpc.default_authority", "a.test"), ("grpc.enable_http_proxy", 0)]
    try:
        for endpoint in (free_port(), port):  # The second one is added without a reload.
            await site.plane.put(*verified(endpoint, "H2C", client_certificate=pair, **names))
        async with grpc.aio.insecure_channel(f"127.0.0.1:{site.ports['http']}", options) as channel:
            assert await channel.unary_unary("/shop/Who")(bytes(99_999)) == b"gateway" + bytes(
                99_999
            )
    finally:
        await server.stop(None)


@pytest.mark.parametrize(
    "fields",
    [
        {"ca_pem": b"junk"},
        {"hostname": "web.test) verify none"},
        {"client_certificate": {"chain_pem": POD.pem, "key_pem": CA.key_pem}},
    ],
)
async def test_an_unusable_policy_affects_only_its_backend(
    site: Site, fields: dict[str, Any]
) -> None:
    items, port = verified(site.echo_port, **fields), free_port()
    await site.plane.put(*items, *frontend("new", port), route("b.test", listeners=["new/all"]))
    problem, status = site.plane.status.problem, (await site.get("a.test")).status
    assert (await get(port, "b.test")).status == 200
    await site.plane.put(removed=[items[0].key])
    assert (problem.partition(": ")[0], status) == (items[0].key, 503)


@BOTH_WAYS
async def test_verification_survives_restarts(tmp_path: Path, names: dict[str, Any]) -> None:
    directory, port = tmp_path / "plane", free_port()
    try:
        async with echo_server(tls=serving(POD, tmp_path)) as pod:
            async with agent(directory) as plane:
                await plane.put(*frontend("http", port), *verified(free_port(), **names))
            async with agent(directory) as plane:
                await plane.put(*verified(pod.port, **names))
                assert (await get(port, "a.test")).status == 200
                assert (directory / "admin1.sock").exists()
            await process.terminate(directory)
            async with agent(directory) as plane:
                await until(lambda: plane.status.listening_ports)
                assert (await get(port, "a.test")).status == 200
                await plane.apply(RoutingUpdate(complete=True))
                assert not list((directory / "trust").iterdir())
    finally:
        await stop(directory)
