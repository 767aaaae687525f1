"""Compares with nginx what the generated cases lack: body limits, trickles, h2c and proxies.

nginx does not buffer here. An outcome is what the client has got, and whether the backend took the
request for complete.
"""

import asyncio
import contextlib
import subprocess

import aiohttp
import pytest
import pytest_asyncio
from aiohttp import web

from holdfast.api.features.gateway.routing.keys import SETTINGS_KEY
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from tests.integration.gateway.haproxy.conftest import site  # noqa: F401
from tests.integration.gateway.haproxy.harness import backend, connect, route, to
from tests.integration.visitors import proxies
from tests.support.ports import free_port

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

SILENCE_S = 3
LIMITS = {"none": 0, "1m": 1 << 20, "10g": 10 << 30}
PROTOCOLS = ("--http1.1", "--http2-prior-knowledge")
PROXY = "127.0.0.2"
TRUSTED = (PROXY, "10.0.0.0/8")
FORWARDED_FOR = {
    "none": [],
    "one proxy": ["192.0.2.7"],
    "appended to the client's own": ["198.51.100.1, 192.0.2.7"],
    "on a line of its own": ["198.51.100.1", "192.0.2.7"],
    "with the balancer and no space": ["192.0.2.7,10.0.0.1"],
    "with a port": ["192.0.2.7:50123"],
    "IPv6": ["2001:db8::7"],
    "IPv6 with a port": ["[2001:db8::7]:50123"],
    "through a dual-stack socket": ["192.0.2.7, ::ffff:10.0.0.1"],
    "withheld": ["unknown, 10.0.0.1"],
    "from a Unix socket": ["192.0.2.7, unix:"],
    "only proxies": ["10.0.0.2, 10.0.0.1"],
    "empty": [""],
}
"""The lines of X-Forwarded-For, in the forms that proxies and load balancers write."""
NGINX = """
proxy_request_buffering off; proxy_read_timeout %d;
proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;
real_ip_header X-Forwarded-For; real_ip_recursive on; proxy_set_header X-Real-IP $remote_addr;
%s
"""
completed: list[int] = []


async def handle(request):
    if request.path == "/headers":
        return web.json_response({name.lower(): text for name, text in request.headers.items()})
    if request.path == "/socket":
        await (socket := web.WebSocketResponse()).prepare(request)
        async for message in socket:
            await socket.send_bytes(message.data)
        return socket
    if request.method == "PUT":
        with contextlib.suppress(ConnectionError, web.RequestPayloadError):
            completed.append(sum([len(part) async for part in request.content.iter_any()]))
        await asyncio.sleep(2 * SILENCE_S if request.path == "/unanswered" else 0)
        return web.Response()
    response = web.StreamResponse(
        headers={"Content-Length": "99"} if "sized" in request.query else {}
    )
    await response.prepare(request)
    for _ in range(4 * SILENCE_S if request.path == "/slow" else 1):
        await response.write(b"row;")
        await asyncio.sleep(0.4)
    await asyncio.sleep(2 * SILENCE_S if request.path == "/stalls" else 0)
    if request.path != "/slow" and request.transport:
        request.transport.close()
    return response


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def ports(site, tmp_path_factory):  # noqa: F811
    """Yield the ports of nginx and of the gateway for each protocol."""
    origin, plain, http2 = free_port(), free_port(), free_port()
    runner = web.ServerRunner(web.Server(handle))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", origin).start()
    rule = {"backends": [to("origin")], "timeout_ms": 1000 * SILENCE_S}
    routes = (
        route(f"{name}.test", rule | {"body_bytes_max": size}) for name, size in LIMITS.items()
    )
    settings = RoutingItem(key=SETTINGS_KEY, settings={"trusted_sources": TRUSTED})
    await site.plane.put(settings, backend("origin", origin), *routes)
    servers = "".join(f"set_real_ip_from {source};" for source in TRUSTED) + "".join(
        f"server {{ listen 127.0.0.1:{plain}; listen 127.0.0.1:{http2} http2;"
        f" server_name {name}.test; client_max_body_size {size};"
        f" location / {{ proxy_pass http://127.0.0.1:{origin}; }} }}"
        for name, size in LIMITS.items()
    )
    try:
        async with proxies.nginx(tmp_path_factory.mktemp("nginx"), NGINX % (SILENCE_S, servers)):
            gateway = site.ports["http"]
            yield {PROTOCOLS[0]: (plain, gateway), PROTOCOLS[1]: (http2, gateway)}
    finally:
        await runner.cleanup()


async def curl(port, protocol, limit, path, *flags):
    return await asyncio.create_subprocess_exec(
        *("curl", "-s", "-m30", "--noproxy", "*", "-H", f"host: {limit}.test", "-H", "expect:"),
        *(protocol, "-w", "%{http_code}", *flags, f"http://127.0.0.1:{port}{path}"),
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    )


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize(
    ("limit", "manner"),
    [
        ("10g", "large"),
        ("1m", "large"),
        ("1m", "slow"),
        ("none", "slow"),
        ("1m", "cut"),
        ("1m", "unanswered"),
        ("none", "cut"),
    ],
)
async def test_uploads_without_a_length(ports, protocol, limit, manner):
    async def outcome(port):
        completed.clear()
        client = await curl(port, protocol, limit, f"/{manner}", "-T-", "-o/dev/null")
        for _ in range({"large": 0, "slow": 4 * SILENCE_S, "cut": 3, "unanswered": 3}[manner]):
            client.stdin.write(bytes(70_000))
            await asyncio.sleep(0.4)
        if manner == "cut":
            client.kill()
        status, _ = await client.communicate(bytes(8_000_000 if manner == "large" else 1))
        with contextlib.suppress(ConnectionError):
            await client.stdin.wait_closed()
        await asyncio.sleep(0.5)
        return status == b"200", list(completed)

    nginx, gateway = ports[protocol]
    assert await outcome(gateway) == await outcome(nginx)


@pytest.mark.parametrize(
    ("protocol", "path"),
    [
        (PROTOCOLS[0], "/slow"),
        *((PROTOCOLS[1], path) for path in ("/slow", "/dies", "/stalls", "/dies?sized")),
    ],
)
async def test_downloads(ports, protocol, path):
    async def outcome(port):
        client = await curl(port, protocol, "none", path)
        return (await client.communicate())[0], client.returncode == 0

    nginx, gateway = await asyncio.gather(*map(outcome, ports[protocol]))
    assert gateway == nginx


async def headers_at_backend(port, source, headers):
    async with connect(port, source=source) as client:
        return (await client.get("none.test", "/headers", headers)).seen


@pytest.mark.parametrize("source", [PROXY, "127.0.0.1"])
@pytest.mark.parametrize("form", FORWARDED_FOR)
async def test_the_client_behind_a_proxy(ports, form, source):
    headers = [("X-Forwarded-For", line) for line in FORWARDED_FOR[form]]
    nginx, gateway = [
        await headers_at_backend(port, source, headers) for port in ports[PROTOCOLS[0]]
    ]
    assert gateway["x-real-ip"] == nginx["x-real-ip"]


async def test_a_trusted_proxys_other_headers_reach_the_backend(ports):
    headers = {
        "cf-connecting-ip": "192.0.2.7",
        "cf-visitor": '{"scheme":"https"}',
        "cdn-loop": "cloudflare; loops=1",
        "via": "1.1 google",
        "x-amzn-trace-id": "Root=1-00000001-000000000000000000000001",
        "x-forwarded-prefix": "/shop",
        "x-forwarded-proto": "https",
        "x-forwarded-port": "443",
        "x-forwarded-user": "ann",
        "x-request-id": "from-the-proxy",
    }
    for port in ports[PROTOCOLS[0]]:
        assert headers.items() <= (await headers_at_backend(port, PROXY, headers)).items()


async def test_a_websocket_is_not_limited_like_a_body(ports):
    async with aiohttp.ClientSession(headers={"Host": "1m.test"}) as session:
        for port in ports[PROTOCOLS[0]]:
            async with session.ws_connect(f"http://127.0.0.1:{port}/socket") as socket:
                await socket.send_bytes(bytes(2 << 20))
                assert len(await socket.receive_bytes()) == 2 << 20
