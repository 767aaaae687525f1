"""Tests that HAProxy serves Ingresses and requests as their authors expect from ingress-nginx."""

from __future__ import annotations

import base64
import contextlib
from collections.abc import AsyncIterator

import psutil
import pytest

from holdfast.api.features.gateway.routing.keys import backend_key
from tests.integration.gateway.haproxy.harness import backend, route, to
from tests.integration.gateway.haproxy.raw_http import lenient_server, send
from tests.integration.gateway.haproxy.shared import Site
from tests.support import ingress_world
from tests.support.async_waiting import until
from tests.support.ingress_world import HOST, Tree, ingress, path

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

OWN, SERVER = "configuration-snippet", "server-snippet"


@contextlib.asynccontextmanager
async def serving(site: Site, *trees: Tree, port: int = 0) -> AsyncIterator[None]:
    """Serve Ingresses, which must have no problems. Their Service leads to the echo server."""
    world = await ingress_world.IngressWorld().boot()
    users = {"auth": b"ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}
    await world.create("secrets", ingress_world.secret("users", users))
    await world.apply(*trees)
    assert not any(world.reasons(tree["metadata"]["name"]) for tree in trees)
    routes = [item for item in world.routing_items.values() if item.HasField("route")]
    for item in routes:
        item.route.attachments[0].listener = "http/all"
    web = backend("web", port or site.echo_port)
    web.backend.reference.namespace = "default"
    web.key = backend_key(web.backend.reference)
    await site.plane.put(web, *routes)
    try:
        yield
    finally:
        await site.plane.put(removed=[item.key for item in routes])


@pytest.mark.parametrize(
    ("name", "snippet", "outcomes"),
    [
        (OWN, "deny all;", {"/app": "403", "/other": "200"}),
        (
            OWN,
            r"location ~* \.env$ { deny all; return 404; }",
            {"/app/.ENV": "404", "/app/%0a/%2eenv": "404", "/app/env": "200", "/other/.env": "200"},
        ),
        (
            OWN,
            'if ($request_uri ~* "^/app/(metrics|debug)") { return 403; }',
            {"/app//debug?a": "403", "/app/a/../metrics": "403", "/app": "200"},
        ),
        (
            OWN,
            "rewrite ^(/app)$ $1/ redirect;",
            {"/app?q": "302 http://shop.example/app/?q", "/app/": "200"},
        ),
        (
            OWN,
            "rewrite old/(.*) https://b.test/new/$1? permanent;",
            {"/app/old/a%0d?q": "301 https://b.test/new/a%0D", "/other/old/a": "200"},
        ),
        (
            OWN,
            "if ($host = 'shop.example') { rewrite ^ https://b.test$request_uri permanent; }",
            {"/app?q": "301 https://b.test/app?q"},
        ),
        (
            OWN,
            'if ($request_uri ~ "^/app/files/.*$") { return 403; }',
            {"/app/files/a": "403", "/app/files/a%0ab": "403", "/app/a": "200"},
        ),
        (
            SERVER,
            "location /App { return 301 /app; }",
            {"/App": "301 http://shop.example/app", "/app": "200"},
        ),
        (OWN, "if ($host = www.shop.example) { return 301 https://b.test; }", {"/app": "200"}),
        (
            SERVER,
            "location /other/a { deny all; } location = / { return 302 /app; }",
            {"/other/ab": "403", "/other": "200", "/?q": "302 http://shop.example/app"},
        ),
        (
            SERVER,
            "return 308 $scheme://b.test$request_uri;",
            {"/any?q": "308 http://b.test/any?q", "/exact": "308 http://b.test/exact"},
        ),
    ],
)
@pytest.mark.parametrize("use_regex", ["false", "true"])
async def test_redirects_and_denied_paths(
    site: Site, name: str, snippet: str, outcomes: dict[str, str], use_regex: str
) -> None:
    own = ingress("own", path("/app"), path("/exact", "Exact"), nginx={name: snippet})
    async with serving(site, own, ingress("other", path("/other"), nginx={"use-regex": use_regex})):
        for target, outcome in outcomes.items():
            reply = await site.get(HOST, target)
            assert f"{reply.status} {reply.headers.get('location', '')}".strip() == outcome, target


async def test_a_rewrite_to_a_url_redirects(site: Site) -> None:
    paths = path("/a(.*)", "ImplementationSpecific")
    async with serving(site, ingress("a", paths, nginx={"rewrite-target": "https://b.test$1"})):
        for target, location in (("/a/cart?q", "/cart?q"), ("/a.c.test", "/.c.test")):
            reply = await site.get(HOST, target)
            assert (reply.status, reply.headers["location"]) == (302, f"https://b.test{location}")


async def test_headers(site: Site) -> None:
    snippet = """
        more_set_headers "X-A: default-src 'self'; %[src]";  # a comment
        more_clear_headers Server;
        proxy_hide_header X-Echo;
        add_header X-Echo 2 always;
        proxy_set_header X-Tenant shop;
        proxy_set_header Cookie "";
    """
    async with serving(site, ingress("a", nginx={OWN: snippet})):
        reply = await site.get(HOST, "/", {"x-tenant": "other", "cookie": "a=b"})
    assert (reply.headers["x-a"], reply.headers["x-echo"]) == ("default-src 'self'; %[src]", "2")
    assert "server" not in reply.headers
    assert (reply.seen["x-tenant"], reply.seen.get("cookie")) == ("shop", None)


async def test_the_proxy_header_is_removed(site: Site) -> None:
    await site.plane.put(route("proxy.test"))
    assert "proxy" not in (await site.get("proxy.test", "/", {"Proxy": "http://a.test"})).seen


@pytest.mark.parametrize(
    "extra", [{}, {OWN: "proxy_set_header Authorization $http_authorization;"}]
)
async def test_the_password_is_forwarded_only_on_request(site: Site, extra: Tree) -> None:
    headers = {"authorization": "Basic " + base64.b64encode(b"ann:password").decode()}
    await until((site.directory / "passwords.sock").exists)
    async with serving(
        site, ingress("a", nginx={"auth-type": "basic", "auth-secret": "users"} | extra)
    ):
        assert ("authorization" in (await site.get(HOST, "/", headers)).seen) == bool(extra)


async def test_the_buffer_size_admits_large_headers(site: Site) -> None:
    async with lenient_server(b"set-cookie: a=%s\r\n" % (b"x" * 100_000)) as port:
        for size, status in (("8k", b"502"), ("100k", b"200")):
            async with serving(site, ingress("a", nginx={"proxy-buffer-size": size}), port=port):
                assert (await send(site, b"GET / HTTP/1.1")).split()[1] == status


async def test_raw_utf8_passes_and_other_malformed_requests_do_not(site: Site) -> None:
    async with lenient_server() as port, serving(site, ingress("a"), port=port):
        line = "GET /thé?q=café HTTP/1.1".encode()
        assert line in await send(site, line)
        for head, status in (
            (b"GET / HTTP/1.0\r\na_b:\r\nc: \xc3\xa9\t" + b"x" * 15000, b"200"),
            (b"GET http://Shop.example/a?b HTTP/1.1", b"200"),
            (b"GET http://other.example/ HTTP/1.1", b"400"),
            (b"CONNECT / HTTP/1.1", b"400"),
            (b"GET /a#/../b HTTP/1.1", b"400"),
            (b"GET / HTTP/1.11", b"400"),
            (b"GET / HTTP/1.1\r\ntransfer-encoding : chunked", b"400"),
            (b"GET / HTTP/1.1\r\na\rb: c", b"400"),
            (b"GET / HTTP/1.1\r\na\0b: c", b"400"),
            (b"GET / HTTP/1.1\r\n\xc3\xa9: c", b"400"),
            (b"GET / HTTP/1.1\r\n: c", b"400"),
            (b"GET / HTTP/1.1\r\na: b\0c", b"400"),
        ):
            assert (await send(site, head)).split()[1] == status, head[:60]


@pytest.mark.parametrize(("address", "source"), [("127.0.0.1", "127.0.0.2"), ("::1", "::1")])
async def test_an_endpoint_is_reached_from_the_bridge(
    site: Site, address: str, source: str
) -> None:
    if address not in [item.address for item in psutil.net_if_addrs()["lo"]]:
        pytest.skip("IPv6 is disabled")
    async with lenient_server(address=address) as port:
        item = backend("isolated")
        item.backend.endpoints.add(address=address, port=port, from_bridge=True)
        item.backend.bridge.addresses.extend(["127.0.0.2", "::1"])
        await site.plane.put(item, route("bridge.test", {"backends": [to("isolated")]}))
        assert (await site.get("bridge.test")).body.split()[0].decode() == source
