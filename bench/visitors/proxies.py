"""Runs the gateway, nginx and Caddy in front of one application, with one certificate."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import NamedTuple

import psutil

from bench import gateway_objects
from bench.gateway import INGRESSES, NAMESPACE, SLICES, GatewayRig, running_gateway
from bench.gateway_clients import WAIT_S, wait_for
from bench.gateway_servers import BACKEND_PORT, BACKENDS, NGINX_PORT, running
from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.gateway.gateway import CLASS_NAME, INGRESS_SERVICE, SETTINGS_NAMESPACE
from holdfast.applications.commands.compose.manifests import manifest_of
from holdfast.applications.compiler import CompileFacts, compile_application
from holdfast.applications.compose.description import SiteFlags, describe_site

HOST = "shop.test"
_CADDY_PORT = 8085
_SITE = SiteFlags("shop", "localhost/shop:1", HOST, issuer="cluster-ca", port=BACKEND_PORT)
_RESOURCES = {"Deployment": "deployments.apps", "Service": "services", "Ingress": INGRESSES}

_NGINX = """\
daemon off;
master_process off;
error_log nginx.errors;
pid nginx.pid;
events {{ worker_connections {connections}; }}
http {{
    log_format timed '$msec $upstream_addr $status $request_time $bytes_sent $remote_addr '
                     '$request_method $host $request_id $uri $http_referer $http_user_agent';
    access_log nginx.log timed buffer=64k flush=1s;
    client_body_temp_path temp; proxy_temp_path temp;
    fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
    # It keeps only the bodies that the gateway collects too.
    client_max_body_size 0; proxy_request_buffering off; proxy_max_temp_file_size 0;
    keepalive_requests 1000000;
    gzip on; gzip_comp_level 1; gzip_min_length 1024; gzip_vary on;
    map $http_x_request_id $id {{ "" $request_id; default $http_x_request_id; }}
    map $request_id $span {{ "~(.{{16}})$" $1; }}
    map $http_upgrade $upgrading {{ "" ""; default upgrade; }}
    upstream site {{ server {backend}; keepalive 64; keepalive_requests 1000000; }}
    server {{
        listen {port} ssl http2;
        server_name {host};
        ssl_protocols TLSv1.2 TLSv1.3;
        ssl_certificate tls.crt;
        ssl_certificate_key tls.key;
        location / {{
            proxy_pass http://site;
            proxy_http_version 1.1;
            proxy_read_timeout 1h;
            add_header strict-transport-security max-age=31536000 always;
            proxy_set_header connection $upgrading;
            proxy_set_header upgrade $http_upgrade;
            proxy_set_header host $http_host;
            proxy_set_header x-forwarded-for $remote_addr;
            proxy_set_header x-real-ip $remote_addr;
            proxy_set_header x-forwarded-host $http_host;
            proxy_set_header x-forwarded-proto $scheme;
            proxy_set_header x-forwarded-port 443;
            proxy_set_header x-request-id $id;
            proxy_set_header traceparent 00-$request_id-$span-01;
            proxy_set_header b3 $request_id-$span;
            location /photo {{ proxy_pass http://site; proxy_request_buffering on; }}
        }}
    }}
}}
"""

_CADDY = """\
{{
	admin off
	auto_https off
	log {{
		output file {folder}/caddy.errors
	}}
	servers {{
		protocols h1 h2
	}}
}}
https://{host}:{port} {{
	tls {folder}/tls.crt {folder}/tls.key
	log {{
		output file {folder}/caddy.log
	}}
	encode {{
		gzip 1
		minimum_length 1024
		match {{
			header Content-Type text/html*
		}}
	}}
	reverse_proxy {backend} {{
		header_up x-real-ip {{remote_host}}
		header_up x-forwarded-port 443
		header_up x-request-id {{http.request.uuid}}
		transport http {{
			keepalive_idle_conns_per_host 64
		}}
	}}
}}
"""


class SiteProxy(NamedTuple):
    """A contender."""

    name: str
    port: int
    processes: list[psutil.Process]
    """For the gateway, the agent and then HAProxy."""


@contextlib.asynccontextmanager
async def running_proxies(
    descriptors: int, *, with_caddy: bool = True
) -> AsyncIterator[list[SiteProxy]]:
    """Start everything afresh, and yield the contenders, the gateway first, once they serve."""
    async with contextlib.AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="hf-bench-")))
        start = stack.enter_async_context
        await start(running(sys.executable, "-m", "bench.visitors.application"))
        rig = await start(running_gateway(folder, creates_gateway=False))
        for name, pem in (await _deploy(rig)).items():
            (folder / name).write_bytes(pem)
        shared = {"host": HOST, "backend": f"{BACKENDS[0]}:{BACKEND_PORT}", "folder": folder}
        # nginx begins to close connections when a sixteenth of its slots is left.
        config = _NGINX.format(port=NGINX_PORT, connections=descriptors * 9 // 8, **shared)
        (folder / "nginx.conf").write_text(config)
        nginx = await start(running("nginx", "-p", str(folder), "-c", f"{folder}/nginx.conf"))
        peers = [SiteProxy("nginx", NGINX_PORT, [nginx])]
        if with_caddy:
            (folder / "Caddyfile").write_text(_CADDY.format(port=_CADDY_PORT, **shared))
            variables = ("GOMAXPROCS=1", f"XDG_DATA_HOME={folder}", f"XDG_CONFIG_HOME={folder}")
            caddy = await start(running("env", "-C", str(folder), *variables, "caddy", "run"))
            peers.append(SiteProxy("caddy", _CADDY_PORT, [caddy]))
        port = await rig.node_port(443, INGRESS_SERVICE, SETTINGS_NAMESPACE)
        for listening in (port, *(peer.port for peer in peers)):
            await wait_for(listening, HOST, tls=True)
        async with asyncio.timeout(WAIT_S):
            # Replaced workers exit, which leaves the agent, HAProxy's master and one worker.
            while len(processes := rig.processes()) != 3:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        yield [SiteProxy("holdfast", port, processes), *peers]


async def _deploy(rig: GatewayRig) -> dict[str, bytes]:
    """Create the objects of `holdfast deploy`, and return the data of the site's TLS Secret."""
    facts = CompileFacts(NAMESPACE, ingress_class=CLASS_NAME, rolls_back=True)
    compiled = compile_application(describe_site(_SITE, None)[0], facts)
    for tree in map(manifest_of, compiled.objects.values()):
        await rig.create(_RESOURCES[tree["kind"]], tree)
    await rig.create(SLICES, gateway_objects.endpoint_slice(_SITE.name))  # No node runs the pod.
    async with asyncio.timeout(WAIT_S):
        while True:
            with tolerating(Reason.NOT_FOUND):
                return dict((await rig.admin.get("secrets", f"{_SITE.name}-tls", NAMESPACE)).data)
            await asyncio.sleep(0.05)
