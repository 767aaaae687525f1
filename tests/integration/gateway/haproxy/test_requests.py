"""What one shared HAProxy does with requests. Each test has hosts of its own."""

from __future__ import annotations

import asyncio
import base64
import json
import random
import re
from collections import Counter
from typing import Any

import aiohttp
import grpc
import psutil
import pytest

from holdfast.api.features.gateway.routing.matching import GatewayRequest, select_route
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.gateway.dataplane import LOG_SOCKET
from holdfast.gateway.metrics.receiver import receive_lines
from tests.integration.gateway.haproxy.harness import (
    backend,
    connect,
    echo_server,
    frontend,
    reference,
    route,
    to,
)
from tests.integration.gateway.haproxy.shared import Site
from tests.support.async_waiting import until
from tests.support.ports import free_port

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]


def random_match(rng: random.Random) -> dict[str, Any]:
    paths = [
        *({"value": value} for value in ("", "/a", "/a/b", "/ab", "/a%20b")),
        *({"type": "EXACT", "value": value} for value in ("/", "/a", "/a/", "/a/b")),
        *({"type": "CHARACTER_PREFIX", "value": value} for value in ("/a", "/a/", "/b")),
        *(
            {"type": "REGULAR_EXPRESSION", "value": value, "ignore_case": rng.random() < 0.5}
            for value in ("/a/.+", "/b|/ab$", "b")
        ),
    ]
    match = {"path": rng.choice(paths), "precedence": rng.choice(["", "a", "a b", "b"])}
    for field in ("headers", "query_parameters", "cookies"):
        if rng.random() < 0.15:
            kind = rng.choice(["EXACT", "REGULAR_EXPRESSION", "PREFIX"])
            match[field] = [{"type": kind, "name": "v", "value": rng.choice(["1", "1,2", "1 2"])}]
    return match | {"method": rng.choice(["", "", "", "POST"])}


def random_request(rng: random.Random) -> GatewayRequest:
    hosts = ["a.x.test", "A.X.test:81", "b.x.test.", "c.b.x.test", "y.test", "x.test", "[::1]:80"]
    segments = ["a", "a", "b", "ab", "A", "", ".", "..", "%61", "%2e%2E", "a%2fb", "a%20b", "..;"]
    path = "/" + "/".join(rng.choices(segments, k=rng.randrange(4)))
    query = rng.choice(["", "?v=1", "?w&v=1+2", "?v=21&v=1", "?%76=1%2C2"])
    lines = [("v", "1"), ("V", "2"), ("cookie", "w=1; v=1"), ("cookie", "v=21")]
    headers = rng.sample(lines, rng.randrange(3))
    return GatewayRequest(rng.choice(hosts), path + query, rng.choice(["GET", "POST"]), headers)


@pytest.mark.parametrize("key", ["http", "ingress"])
async def test_the_router_agrees_with_the_rules_in_python(site: Site, key: str) -> None:
    rng = random.Random(key)
    table = {item.key: item for item in frontend(key, site.ports[key], ingress=key == "ingress")}
    table["wild"] = RoutingItem(key="wild", listener={"frontend": key, "hostname": "*.b.x.test"})
    await site.plane.put(*table.values())
    hostnames = ["", "a.x.test", "*.x.test", "*.test", "*.b.x.test"]
    outcomes: Counter[int] = Counter()
    for _ in range(15):
        names = [f"random/{number}" for number in rng.sample(range(10), 6)]
        for name in names[:2]:
            table.pop(name, None)
        for name in names[2:]:
            rules = [
                {
                    "matches": [random_match(rng) for _ in range(rng.randint(1, 2))],
                    "redirect": {"location": f"/{name}/{number}"},
                }
                for number in range(2)
            ]
            listener = rng.choice([f"{key}/all", f"{key}/all", "wild"])
            attachment = {"listener": listener, "hostnames": rng.sample(hostnames, 2)}
            value = {"attachments": [attachment], "rules": rules, "fallback": rng.random() < 0.2}
            table[name] = RoutingItem(key=name, route=value)
        await site.plane.put(*(table[name] for name in names[2:]), removed=names[:2])
        async with connect(site.ports[key]) as client:
            for request in (random_request(rng) for _ in range(40)):
                selected = select_route(table, table[key], request)
                expected = selected.status or 302, selected.rule and selected.rule.redirect.location
                reply = await client.get(*request[:2], request.headers, request.method)
                assert (reply.status, reply.headers.get("location")) == expected, request
                outcomes[reply.status] += 1
    await site.plane.put(removed=["wild", *(f"random/{number}" for number in range(10))])
    assert outcomes.keys() == {302, 400, 404}


async def test_shortcuts_never_change_a_result(site: Site) -> None:
    rng = random.Random("shortcuts")
    table = {item.key: item for item in frontend("http", site.ports["http"])}
    async with echo_server() as other, connect(site.ports["http"]) as client:
        await site.plane.put(backend("other", other.port))
        ports = {"echo": site.echo_port, "other": other.port}
        for _ in range(10):
            for hostname in ("a.x.test", "*.x.test"):
                rules = [
                    {"matches": [random_match(rng)], "backends": [to(rng.choice(list(ports)))]}
                    for _ in range(3)
                ]
                item = route(hostname, *rules, {"matches": [{"precedence": "z"}]})
                item.route.fallback = rng.random() < 0.3
                table[item.key] = item
            await site.plane.put(*table.values())
            for request in (random_request(rng)._replace(host="a.x.test") for _ in range(40)):
                selected = select_route(table, table["http"], request)
                reply = await client.get(*request[:2], request.headers, request.method)
                assert reply.status == (selected.status or 200), request
                if selected.rule:
                    service = selected.rule.backends[0].reference.service
                    assert reply.seen["port"] == ports[service], request
        await site.plane.put(route("a.x.test", {"backends": [to("other")]}))
        assert (await client.get("a.x.test")).seen["port"] == other.port
        await site.plane.put(backend("other", holds=True))
        held = asyncio.create_task(client.get("a.x.test"))
        await until(site.plane.held)
        await site.plane.put(backend("other", other.port))
        assert (await held).status == 200
    await site.plane.put(removed=["route/a.x.test", "route/*.x.test"])


async def test_backends_see_the_client_and_a_trace(site: Site) -> None:
    await site.plane.put(route("client.test"))
    forged = {"x-forwarded-for": "192.0.2.1", "x-real-ip": "192.0.2.1", "forwarded": "for=x"}
    seen = (await site.get("Client.test:8080", "/a//b%2Fc?d", forged)).seen
    assert seen["target"] == "/a//b%2Fc?d"
    assert seen["x-forwarded-for"] == seen["x-real-ip"] == "127.0.0.1"
    assert seen["x-forwarded-host"] == seen["host"] == "Client.test:8080"
    assert (seen["x-forwarded-proto"], seen["x-forwarded-port"]) == ("http", "80")
    assert "forwarded" not in seen
    assert re.fullmatch("[0-9a-f]{32}-[0-9a-f]{16}", seen["b3"])
    assert seen["traceparent"] == f"00-{seen['b3']}-01"
    traced = (await site.get("client.test", "/", {"traceparent": seen["traceparent"]})).seen
    assert traced["traceparent"] == seen["traceparent"]
    assert (await site.get("client.test", "/a/%2e%2e/b%20c?d")).seen["target"] == "/b%20c?d"


async def test_source_ranges(site: Site) -> None:
    await site.plane.put(
        route("allow.test", {"allowed_sources": ["127.0.0.0/8"], "denied_sources": ["::/0"]}),
        route("six.test", {"allowed_sources": ["10.0.0.0/8", "::/127"]}),
        route("deny.test", {"denied_sources": ["127.0.0.1/32"]}),
    )
    hosts = ["allow.test", "six.test", "deny.test"]
    assert [(await site.get(host)).status for host in hosts] == [200, 403, 403]
    if "::1" in [address.address for address in psutil.net_if_addrs()["lo"]]:
        async with connect(site.ports["http"], address="::1") as client:
            assert [(await client.get(host)).status for host in hosts] == [403, 200, 200]


async def test_rewrites_and_redirects(site: Site) -> None:
    prefix = [{"path": {"value": "/p"}}]
    pattern = [{"path": {"type": "REGULAR_EXPRESSION", "value": "/p(/)?(.*)"}}]
    rewrites = [
        (prefix, {"prefix": "/new"}, "/p/a%2Fb?q", "/new/a%2Fb?q"),
        (prefix, {"prefix": "/"}, "/p/a", "/a"),
        (prefix, {"prefix": ""}, "/p", "/"),
        (prefix, {"prefix": "/new/"}, "/%70/a", "/new/a"),
        ([{}], {"prefix": "/new"}, "/a", "/new/a"),
        (prefix, {"full_path": "/%[src] $1"}, "/p/a?q", "/%[src]%20$1?q"),
        (pattern, {"template": "/x$1/$2$3"}, "/pa%20b%3F", "/x/a%20b%3F"),
        (pattern, {"template": "/x?a=$2"}, "/p/b&c?q", "/x?a=b%26c&q"),
    ]
    for matches, path, target, expected in rewrites:
        rule = {"matches": matches, "rewrite": {"hostname": "inner.test", "path": path}}
        await site.plane.put(route("rewrite.test", rule))
        seen = (await site.get("rewrite.test", target)).seen
        assert (seen["target"], seen["host"]) == (expected, "inner.test")
    rule = {"matches": pattern, "rewrite": {"path": {"template": "/public/$2"}}}
    await site.plane.put(route("rewrite.test", rule))
    assert (await site.get("rewrite.test", "/p../secret")).status == 400
    redirects = [
        ({"redirect_to_https": True}, 308, "https://redirect.test/p/a?q"),
        ({"redirect": {"hostname": "b.test"}}, 302, "http://b.test/p/a?q"),
        ({"redirect": {"port": 81, "status": 301}}, 301, "http://redirect.test:81/p/a?q"),
        ({"redirect": {"path": {"prefix": "/n"}}}, 302, "http://redirect.test/n/a?q"),
        ({"redirect": {"scheme": "https", "port": 443}}, 302, "https://redirect.test/p/a?q"),
    ]
    for rule, status, location in redirects:
        changes = {"set": [{"name": "X-A", "value": "1"}]}
        await site.plane.put(
            route("redirect.test", {"matches": prefix, "response_headers": changes, **rule})
        )
        reply = await site.get("redirect.test:1234", "/p/a?q")
        assert (reply.status, reply.headers["location"]) == (status, location)
        assert reply.headers["x-a"] == "1"


async def test_header_changes_keep_users_text_as_it_is(site: Site) -> None:
    text = "%[src] ; show info \\ \"'{,}! ]] <<" + "x" * 500
    changes = {
        "set": [{"name": "X-Set", "value": text}],
        "add": [{"name": "X-Echo", "value": "2"}],
        "remove": ["X-Gone", "Server"],
    }
    own = {"add": [{"name": "x-own", "value": "3"}]}
    backends = [to("echo", request_headers=own, response_headers=own)]
    rule = {"request_headers": changes, "response_headers": changes, "backends": backends}
    await site.plane.put(route("headers.test", *[rule] * 40))  # This takes several commands.
    reply = await site.get("headers.test", "/", {"x-set": "0", "x-echo": "1", "x-gone": "0"})
    for headers in (reply.seen, reply.headers):
        assert (headers["x-set"], headers["x-echo"], headers["x-own"]) == (text, "1,2", "3")
        assert not {"x-gone", "server"} & headers.keys()


async def test_weights_overrides_and_invalid_backends(site: Site) -> None:
    backends = [to("echo", weight=5), {"weight": 3}, to("missing", weight=2), to("echo", weight=0)]
    match = {"cookies": [{"type": "EXACT", "name": "canary", "value": "always"}]}
    canary = {"backends": [to("missing"), to("echo", weight=0)]}
    await site.plane.put(
        route("weights.test", {"backends": backends}),
        route("canary.test", canary | {"overrides": [{"match": match, "backend": 1}]}),
        route("none.test", {"backends": [to("echo", weight=0)]}),
        route("status.test", {"status": 418}),
    )
    async with connect(site.ports["http"]) as client:
        counts = Counter([(await client.get("weights.test")).status for _ in range(100)])
    assert counts == pytest.approx({200: 50, 500: 30, 503: 20}, abs=3)
    assert (await site.get("canary.test")).status == 503
    assert (await site.get("canary.test", "/", {"cookie": "canary=always"})).status == 200
    assert (await site.get("none.test")).status == 500
    assert (await site.get("status.test")).status == 418


async def test_limits_on_rate_body_time_and_expressions(site: Site) -> None:
    limit = {"requests_per_second": 0.0001, "burst": 2}
    costly = {"matches": [{"path": {"type": "REGULAR_EXPRESSION", "value": "/(a|aa)+$"}}]}
    async with echo_server() as slow:
        await site.plane.put(
            route("rate.test", {"rate_limit": limit}),
            route("exempt.test", {"rate_limit": limit | {"exempt_sources": ["127.0.0.0/8"]}}),
            route("body.test", {"body_bytes_max": 10, "timeout_ms": -1}),
            route("slow.test", {"timeout_ms": 50, "backends": [to("slow")]}),
            route("costly.test", costly, {}),
            backend("slow", slow.port),
        )
        assert (await site.get("slow.test", "/wait")).status == 504
        # `slow` must not stop while it is still accepting that connection, or the socket leaks.
        assert [(await site.get("rate.test")).status for _ in range(3)] == [200, 200, 429]
    assert [(await site.get("exempt.test")).status for _ in range(3)] == [200, 200, 200]
    for size, status in ((10, 200), (11, 413)):
        chunked = {"transfer-encoding": "chunked"}
        upgrade = chunked | {"connection": "upgrade", "upgrade": "h2c"}
        for headers in ({"content-length": str(size)}, chunked, upgrade):
            assert (await site.get("body.test", "/", headers, "POST", b"x" * size)).status == status
    assert (await site.get("costly.test", "/" + "a" * 60 + "b")).status == 400


@pytest.mark.parametrize("protocol", ["--http1.1", "--http2-prior-knowledge"])
async def test_a_body_without_a_length_is_counted(site: Site, protocol: str) -> None:
    rule = {"body_bytes_max": 100_000, "affinity": {"name": "pod"}}
    await site.plane.put(route("upload.test", rule))

    async def upload(size: int) -> bytes:
        curl = await asyncio.create_subprocess_exec(
            *("curl", "-si", "--noproxy", "*", "-H", "host: upload.test", "-H", "expect:"),
            *(protocol, "-T", "-", f"http://127.0.0.1:{site.ports['http']}/a"),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        return (await curl.communicate(b"x" * size))[0]

    response = await upload(100_000)
    assert b'"bytes": 100000' in response
    assert re.search(rb"set-cookie: pod=s[0-9a-f]{16};", response)
    assert b"x-holdfast" not in response
    # A client that is still sending may see the connection close before it reads the response.
    assert (await upload(100_001)).split()[1:2] in ([b"413"], [])


async def test_cors(site: Site) -> None:
    policy = {
        "allow_origins": ["https://*.a.test"],
        "allow_methods": ["*"],
        "allow_headers": ["x-1", "x-2"],
        "allow_credentials": True,
        "max_age_s": 5,
    }
    await site.plane.put(route("cors.test", {"cors": policy}))
    headers = {"origin": "https://c.b.a.test", "access-control-request-method": "PUT"}
    reply = await site.get("cors.test", "/", headers, "OPTIONS")
    assert reply.status == 204
    assert {name[15:]: value for name, value in reply.headers.items() if "access" in name} == {
        "allow-origin": "https://c.b.a.test",
        "allow-methods": "PUT",
        "allow-headers": "x-1, x-2",
        "allow-credentials": "true",
        "max-age": "5",
    }
    for origin, allowed in (("https://b.a.test", True), ("https://ba.test", False)):
        reply = await site.get("cors.test", "/", {"origin": origin})
        assert reply.status == 200
        assert reply.headers.get("access-control-allow-origin") == (origin if allowed else None)


async def test_basic_authentication_cannot_be_bypassed_by_a_path(site: Site) -> None:
    users = {"ann": "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}
    policy = {"realm": 'a "b"', "users": users}
    rule = {"matches": [{"path": {"value": "/admin"}}], "basic_authentication": policy}
    await site.plane.put(route("basic.test", rule, {}))
    await until((site.directory / "passwords.sock").exists)
    for path in ("/admin", "/public/../admin", "//admin", "/%61dmin", "/admin%2Fa", "/./admin/"):
        reply = await site.get("basic.test", path)
        assert (reply.status, reply.headers["www-authenticate"]) == (401, r'Basic realm="a \"b\""')
    attempts = [(b"ann:password", 200), (b"ann:wrong", 401), (b"bob:password", 401), (b"", 401)]
    for credentials, status in attempts * 2:
        headers = {"authorization": "Basic " + (base64.b64encode(credentials).decode() or "!")}
        assert (await site.get("basic.test", "/admin", headers)).status == status


async def test_external_authentication(site: Site) -> None:
    policy = {"backend": reference("echo"), "host": "auth.test", "path": "/auth"}
    sign_in = {"sign_in_url": "https://$host/in?rd=$escaped_request_uri"}
    await site.plane.put(
        route("sso.test", {"external_authentication": policy | {"response_headers": ["X-User"]}}),
        route("sign.test", {"external_authentication": policy | sign_in}),
    )
    reply = await site.get("sso.test", "/a?b", {"answer": "204", "x-user": "0", "x_user": "0"})
    assert "x_user" not in reply.seen
    assert reply.seen["x-user"] == "ann http://sso.test/a?b auth.test"
    for answer, status in (("401", 401), ("403", 403), ("302", 500)):
        assert (await site.get("sso.test", "/", {"answer": answer})).status == status
    reply = await site.get("sign.test", "/a?b", {"answer": "401"})
    assert reply.headers["location"] == "https://sign.test/in?rd=%2Fa%3Fb"


async def test_affinity_retries_and_draining(site: Site) -> None:
    async with echo_server() as first, echo_server() as second:
        rule = {"backends": [to("pair")], "affinity": {"name": "pod", "max_age_s": 9}}
        pair = backend("pair", first.port, second.port, free_port())
        await site.plane.put(route("pair.test", rule), pair)
        replies = {(r := await site.get("pair.test")).seen["port"]: r for _ in range(9)}
        cookie, attributes = replies[first.port].headers["set-cookie"].split("; ", 1)
        assert attributes == "Path=/; Max-Age=9; HttpOnly"
        for _ in range(4):
            reply = await site.get("pair.test", "/", {"cookie": cookie})
            assert (reply.seen["port"], "set-cookie" in reply.headers) == (first.port, False)
        waiting = asyncio.create_task(site.get("pair.test", "/wait", {"cookie": cookie}))
        await until(lambda: first.waiting)
        await site.plane.put(backend("pair", second.port))
        reply = await site.get("pair.test", "/", {"cookie": cookie})
        assert (reply.seen["port"], "set-cookie" in reply.headers) == (second.port, True)

        async def only_one_is_in_flight() -> bool:
            counts = await site.plane.in_flight()
            rows = [(t.owner.name, t.endpoint and t.endpoint.port, count) for t, count in counts]
            return rows == [("pair.test", first.port, 1)]

        await until(only_one_is_in_flight)
        first.release.set()
        assert (await waiting).seen["port"] == first.port
        await site.plane.put(backend("pair", first.port))
        assert (await site.get("pair.test")).seen["port"] == first.port


async def test_requests_are_held_until_a_pod_listens_and_are_logged(site: Site) -> None:
    held, port = backend("zero", holds=True), free_port()
    await site.plane.put(route("zero.test", {"backends": [to("zero")]}), held)
    lines: list[bytes] = []
    with receive_lines(site.directory / LOG_SOCKET, lines.extend):
        headers = {"x-b3-traceid": "ab" * 8}
        requests = asyncio.gather(*(site.get("zero.test", "/a?secret", headers) for _ in range(3)))

        async def all_are_held() -> bool:
            return await site.plane.held() == {held.key: 3}

        await until(all_are_held)
        await site.plane.put(backend("zero", port, holds=True))
        async with echo_server(port):
            assert [reply.status for reply in await requests] == [200] * 3
        await until(lambda: sum(b" zero.test " in line for line in lines) == 3)
    assert f"hold {held.key}".encode() in lines
    token, status, _, _, *rest = next(line for line in lines if b" zero.test " in line).split()
    assert status.startswith(b"200:--:-")
    assert rest == [b"127.0.0.1", b"GET", b"zero.test", b"ab" * 8, b"/a", b"-", b"-"]
    owner, service, endpoint = site.plane.target_of(token)
    assert (owner.name, service.service, endpoint.port) == ("zero.test", "zero", port)
    assert await site.plane.held() == {}


async def test_a_burst_of_log_lines_is_complete_and_long_ones_are_cut(site: Site) -> None:
    await site.plane.put(route("burst.test", {"status": 404}))
    lines: list[bytes] = []
    async with connect(site.ports["http"]) as client:
        for _ in range(300):
            await client.get("burst.test", "/" + "a" * 2000)
    with receive_lines(site.directory / LOG_SOCKET, lines.extend):
        await until(lambda: sum(b" burst.test " in line for line in lines) == 300)
    assert max(map(len, lines)) <= 1024


async def test_no_log_line_is_lost_between_two_agents(site: Site) -> None:
    await site.plane.put(route("restart.test", {"status": 404}))
    lines: list[bytes] = []
    for path in ("/first", "/second", "/third"):
        await site.get("restart.test", path)
        with receive_lines(site.directory / LOG_SOCKET, lines.extend):
            await until(lambda: any(path.encode() in line for line in lines))  # noqa: B023
    assert sum(b" restart.test " in line for line in lines) == 3


async def test_challenges_come_before_routes(site: Site) -> None:
    challenge = {"hostname": "acme.test", "token": "t-1", "key_authorization": "t-1.key"}
    path = "/.well-known/acme-challenge/t-1"
    elsewhere = RoutingItem(key="acme", challenge={**challenge, "frontends": ["ingress"]})
    await site.plane.put(route("acme.test"), elsewhere)
    assert (await site.get("acme.test", path)).seen["target"] == path
    await site.plane.put(RoutingItem(key="acme", challenge={**challenge, "frontends": ["http"]}))
    assert (await site.get("acme.test", path)).body == b"t-1.key"
    await site.plane.put(removed=["acme"])
    assert (await site.get("acme.test", path)).seen["target"] == path


async def test_websocket_and_grpc(site: Site) -> None:
    async def fail(request: bytes, context: Any) -> None:
        await context.abort(grpc.StatusCode.ALREADY_EXISTS, request.decode())

    server = grpc.aio.server()
    handlers = {"Fail": grpc.unary_unary_rpc_method_handler(fail)}
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("shop", handlers)])
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    rule = {"matches": [{"path": {"value": "/shop"}}], "backends": [to("grpc", "H2C")]}
    limited = {"matches": [{"path": {"value": "/limited"}}], "status": 429}
    await site.plane.put(
        route("grpc.test", rule, limited), backend("grpc", port, protocol="H2C"), route("ws.test")
    )
    address = f"127.0.0.1:{site.ports['http']}"
    options = [("grpc.default_authority", "grpc.test"), ("grpc.enable_http_proxy", 0)]
    async with grpc.aio.insecure_channel(address, options) as channel:
        for method, code in (
            ("/shop/Fail", "ALREADY_EXISTS"),
            ("/other/Fail", "UNIMPLEMENTED"),
            ("/limited/Fail", "RESOURCE_EXHAUSTED"),
        ):
            assert (await channel.unary_unary(method)(b"text").code()).name == code
    await server.stop(None)
    async with (
        aiohttp.ClientSession(headers={"host": "ws.test"}) as session,
        session.ws_connect(f"http://{address}/socket") as websocket,
    ):
        await websocket.send_str("hello")
        assert await websocket.receive_str() == "HELLO"


async def test_http2_requests_are_rewritten_too(site: Site) -> None:
    rule = {"rewrite": {"hostname": "inner.test", "path": {"prefix": "/new"}}}
    await site.plane.put(route("h2.test", rule, listeners=["http/all", "ingress-tls/all"]))
    for scheme, key in (("http", "http"), ("https", "ingress-tls")):
        curl = await asyncio.create_subprocess_exec(
            *("curl", "-sk", "--noproxy", "*", "-H", "host: h2.test", "-w", "%{http_version}"),
            "--http2" if scheme == "https" else "--http2-prior-knowledge",
            f"{scheme}://127.0.0.1:{site.ports[key]}/a?b",
            stdout=asyncio.subprocess.PIPE,
        )
        output, _ = await curl.communicate()
        seen = json.loads(output.removesuffix(b"2"))
        assert (seen["host"], seen["target"]) == ("inner.test", "/new/a?b")
