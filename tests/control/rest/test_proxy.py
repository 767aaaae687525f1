"""Tests that the `proxy` subresource forwards HTTP and WebSockets, with and without TLS.

`gateway` yields the REST API handler and its test cluster. `expose_as_service` creates the Service
"hook", whose one endpoint is the test's server.
"""

from __future__ import annotations

from pathlib import Path

import pytest
from aiohttp import web

from tests.kubernetes.rest.harness import gateway, over_http
from tests.support.webhook_pods import FakeAgent, expose_as_service
from tests.support.webhook_servers import certificate, listening, server_tls_context

LONG = b"x" * 300_000


async def _app(request: web.Request) -> web.StreamResponse:
    if request.path == "/moved":
        return web.Response(status=302, headers={"Location": "/there"})
    if request.path == "/headers":
        names = [name.lower() for name in request.headers]
        return web.json_response(names, headers={"Service-Worker-Allowed": "/"})
    if request.path != "/socket":
        return web.Response(body=await request.read(), content_type=request.content_type)
    socket = web.WebSocketResponse(protocols=["chat"])
    await socket.prepare(request)
    await socket.send_str("hello")
    async for message in socket:
        await socket.send_bytes(message.data)
    return socket


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_requests_and_websockets_are_proxied(tmp_path: Path, scheme: str) -> None:
    tls = server_tls_context(*certificate("app")) if scheme == "https" else None
    async with (
        listening(_app, tls) as port,
        gateway(tmp_path / "data", FakeAgent()) as (rest, cluster),
        over_http(rest) as client,
    ):
        await expose_as_service(cluster, port)
        prefix = f"/api/v1/namespaces/default/services/{scheme}:hook:443/proxy"
        async with client.ws_connect(f"{prefix}/socket", protocols=["chat"]) as socket:
            assert (socket.protocol, await socket.receive_str()) == ("chat", "hello")
            await socket.send_bytes(LONG)
            assert await socket.receive_bytes() == LONG
        async with client.post(f"{prefix}/", data=LONG) as response:
            assert await response.read() == LONG
        async with client.head(f"{prefix}/moved", allow_redirects=False) as response:
            assert response.headers["Location"] == f"{prefix}/there"
        async with client.get(f"{prefix}?a=b", allow_redirects=False) as response:
            assert (response.status, response.headers["Location"]) == (301, f"{prefix}/?a=b")
        for page in ("<a href=/b>", f"<a title='{'x' * 60_000}' href=/b>" * 3):
            async with client.post(
                prefix, data=page, headers={"Content-Type": "text/html"}
            ) as response:
                assert await response.text() == page.replace("/b", f"{prefix}/b")
        sent = {"authorization": "Bearer admin", "impersonate-user": "b", "x-own": "c"}
        async with client.get(f"{prefix}/headers", headers=sent) as response:
            assert sent.keys() & await response.json() == {"x-own"}
            assert "Service-Worker-Allowed" not in response.headers
        wrong_scheme_prefix = prefix.replace(scheme, "http" if tls else "https")
        async with client.get(f"{wrong_scheme_prefix}/") as response:
            assert response.status == 503
            assert "the app cannot be reached" in await response.text()
