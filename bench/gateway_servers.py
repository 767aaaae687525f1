"""The other servers of the `gateway` benchmark: the backend, a bare HAProxy, nginx and Traefik."""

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
from holdfast.system.packages.installed_programs import find_haproxy

BACKENDS = ("10.99.0.2", "10.99.0.3")
"""Two addresses of the backend, which responds with the address on which it was reached."""
BACKEND_PORT, BARE_PORT, TRAEFIK_PORT, TRAEFIK_API_PORT = 8080, 8081, 8082, 8083
NGINX_PORT = 8084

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


_NGINX = """\
daemon off;
master_process off;
error_log stderr;
pid nginx.pid;
events {{}}
http {{
    log_format timed '$upstream_addr $status $request_time $bytes_sent $remote_addr '
                     '$request_method $host $request_id $uri';
    access_log nginx.log timed buffer=64k;
    client_body_temp_path temp; proxy_temp_path temp;
    fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    keepalive_requests 1000000;
    map $http_x_request_id $id {{ "" $request_id; default $http_x_request_id; }}
    map $request_id $span {{ "~(.{{16}})$" $1; }}
    upstream site {{ server {backend}; keepalive 64; keepalive_requests 1000000; }}
    server {{
        listen {port};
        location / {{
            proxy_pass http://site;
            proxy_http_version 1.1;
            proxy_set_header connection "";
            proxy_set_header host $http_host;
            proxy_set_header x-forwarded-for $remote_addr;
            proxy_set_header x-real-ip $remote_addr;
            proxy_set_header x-forwarded-host $http_host;
            proxy_set_header x-forwarded-proto $scheme;
            proxy_set_header x-forwarded-port 80;
            proxy_set_header x-request-id $id;
            proxy_set_header traceparent 00-$request_id-$span-01;
            proxy_set_header b3 $request_id-$span;
        }}
    }}
}}
"""


@contextlib.asynccontextmanager
async def running(*command: str) -> AsyncIterator[psutil.Process]:
    """Run a server during the block."""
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
    return running(find_haproxy(), "-f", str(config))


def backend(folder: Path, threads: int) -> AbstractAsyncContextManager[psutil.Process]:
    """Run the server to which all proxies forward."""
    rule = "http-request return status 200 content-type text/plain lf-string %[dst]"
    return _haproxy(folder, BACKEND_PORT, threads, rule)


def bare_haproxy(folder: Path, threads: int) -> AbstractAsyncContextManager[psutil.Process]:
    """Run an HAProxy that forwards everything to the backend, without rules or a log."""
    return _haproxy(folder, BARE_PORT, threads, f"server backend {BACKENDS[0]}:{BACKEND_PORT}")


def nginx(folder: Path) -> AbstractAsyncContextManager[psutil.Process]:
    """Run one nginx process that logs each request and sets the gateway's headers."""
    config = folder / "nginx.conf"
    config.write_text(_NGINX.format(backend=f"{BACKENDS[0]}:{BACKEND_PORT}", port=NGINX_PORT))
    return running("nginx", "-p", str(folder), "-c", str(config))


def traefik(executable: str) -> AbstractAsyncContextManager[psutil.Process]:
    """Run Traefik on all cores, with its REST provider, and without throttling or metrics."""
    return running(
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
