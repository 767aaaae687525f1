"""Send the same awkward requests through the gateway and through nginx, and compare the outcomes.

nginx does not buffer here, since the gateway does not. An outcome is what the client has got, and
whether the backend took the request for complete.
"""

import asyncio
import contextlib
import subprocess

import aiohttp
import pytest
import pytest_asyncio
from aiohttp import web

from holdfast.api import installed_programs, outside_programs
from tests.integration.gateway.haproxy.conftest import site  # noqa: F401
from tests.integration.gateway.haproxy.harness import backend, free_port, route, to, until

pytestmark = [pytest.mark.integration, pytest.mark.asyncio(loop_scope="module")]

SILENCE_S = 3
LIMITS = {"none": 0, "1m": 1 << 20, "10g": 10 << 30}
PROTOCOLS = ("--http1.1", "--http2-prior-knowledge")
NGINX = """
daemon off; master_process off; pid pid; events {}
http {
  access_log off; proxy_buffering off; proxy_request_buffering off; proxy_http_version 1.1;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .;
  scgi_temp_path .; proxy_read_timeout %d;
  proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;
  %s
}
"""
completed: list[int] = []


async def handle(request):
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
    await site.plane.put(backend("origin", origin), *routes)
    servers = "".join(
        f"server {{ listen 127.0.0.1:{plain}; listen 127.0.0.1:{http2} http2;"
        f" server_name {name}.test; client_max_body_size {size};"
        f" location / {{ proxy_pass http://127.0.0.1:{origin}; }} }}"
        for name, size in LIMITS.items()
    )
    directory = tmp_path_factory.mktemp("nginx")
    (directory / "conf").write_text(NGINX % (SILENCE_S, servers))
    nginx = await asyncio.create_subprocess_exec(
        "nginx", "-p", directory, "-c", "conf", "-e", "log"
    )
    try:
        await until((directory / "pid").exists)
        yield {PROTOCOLS[0]: (plain, site.ports["http"]), PROTOCOLS[1]: (http2, site.ports["http"])}
    finally:
        nginx.kill()
        await nginx.wait()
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


@pytest.mark.parametrize("protocol", PROTOCOLS)
@pytest.mark.parametrize("path", ["/slow", "/dies", "/stalls", "/dies?sized"])
async def test_downloads(ports, protocol, path, request):
    async def outcome(port):
        client = await curl(port, protocol, "none", path)
        return (await client.communicate())[0], client.returncode == 0

    is_old = installed_programs.find(outside_programs.HAPROXY).version.startswith("2.6")
    if is_old and protocol == PROTOCOLS[1] and path in ("/dies", "/stalls"):
        request.applymarker(pytest.mark.xfail(reason="HAProxy 2.6 ends the stream", strict=True))
    nginx, gateway = await asyncio.gather(*map(outcome, ports[protocol]))
    assert gateway == nginx


async def test_a_websocket_is_not_limited_like_a_body(ports):
    async with aiohttp.ClientSession(headers={"Host": "1m.test"}) as session:
        for port in ports[PROTOCOLS[0]]:
            async with session.ws_connect(f"http://127.0.0.1:{port}/socket") as socket:
                await socket.send_bytes(bytes(2 << 20))
                assert len(await socket.receive_bytes()) == 2 << 20
