"""The other servers of the `gateway` benchmark: the backend, a bare HAProxy and Traefik."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
import urllib.request
from collections.abc import AsyncIterator, Iterable
from contextlib import AbstractAsyncContextManager
from pathlib import Path

import psutil

from bench.gateway_clients import ADDRESS, WAIT_S
from holdfast.api.installed_programs import find_haproxy

BACKENDS = ("10.99.0.2", "10.99.0.3")
"""Two addresses of the backend, which responds with the address on which it was reached."""
BACKEND_PORT, BARE_PORT, TRAEFIK_PORT, TRAEFIK_API_PORT = 8080, 8081, 8082, 8083

_HAPROXY = """\
global
    nbthread {threads}
    # The gateway keeps an idle connection for each of the Services that the backend stands for.
    maxconn 4000
    no strict-limits
defaults
    mode http
    timeout connect 5s
    timeout client 60s
    timeout server 60s
listen main
    bind :{port}
    {rule}
"""


@contextlib.asynccontextmanager
async def _running(*command: str) -> AsyncIterator[psutil.Process]:
    process = await asyncio.create_subprocess_exec(*command, stdout=sys.stderr)
    try:
        yield psutil.Process(process.pid)
    finally:
        process.kill()
        await process.wait()


def _haproxy(
    folder: Path, port: int, threads: int, rule: str
) -> AbstractAsyncContextManager[psutil.Process]:
    config = folder / f"{port}.cfg"
    config.write_text(_HAPROXY.format(threads=threads, port=port, rule=rule))
    return _running(find_haproxy(), "-f", str(config))


def backend(folder: Path, threads: int) -> AbstractAsyncContextManager[psutil.Process]:
    """Run the server to which all proxies forward."""
    rule = "http-request return status 200 content-type text/plain lf-string %[dst]"
    return _haproxy(folder, BACKEND_PORT, threads, rule)


def bare_haproxy(folder: Path, threads: int) -> AbstractAsyncContextManager[psutil.Process]:
    """Run an HAProxy that forwards everything to the backend, without rules or a log."""
    return _haproxy(folder, BARE_PORT, threads, f"server backend {BACKENDS[0]}:{BACKEND_PORT}")


def traefik(executable: str) -> AbstractAsyncContextManager[psutil.Process]:
    """Run Traefik on all cores, with its REST provider, and without throttling or metrics."""
    return _running(
        executable,
        f"--entrypoints.web.address={ADDRESS}:{TRAEFIK_PORT}",
        f"--entrypoints.traefik.address={ADDRESS}:{TRAEFIK_API_PORT}",
        "--providers.rest.insecure=true",
        "--providers.providersthrottleduration=0",
        "--global.checknewversion=false",
        "--global.sendanonymoususage=false",
        "--log.level=ERROR",
    )


def traefik_config(hosts: Iterable[str]) -> bytes:
    """Return a configuration with a router and a service for each host."""
    routers, services = {}, {}
    for host in hosts:
        name = host.partition(".")[0]
        routers[name] = {"entryPoints": ["web"], "rule": f"Host(`{host}`)", "service": name}
        servers = [{"url": f"http://{BACKENDS[0]}:{BACKEND_PORT}"}]
        services[name] = {"loadBalancer": {"servers": servers}}
    return json.dumps({"http": {"routers": routers, "services": services}}).encode()


async def configure_traefik(config: bytes) -> None:
    """Replace Traefik's configuration. Its providers have no way to send only a change."""
    url = f"http://{ADDRESS}:{TRAEFIK_API_PORT}/api/providers/rest"
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = urllib.request.Request(url, config, method="PUT")
    with await asyncio.to_thread(opener.open, request, timeout=WAIT_S) as response:
        await asyncio.to_thread(response.read)
