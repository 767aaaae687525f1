"""The gateway with routes like those of `deploy`, and nginx as in ingress-nginx."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.gateway.dataplane import LOG_SOCKET
from holdfast.gateway.haproxy import process
from holdfast.gateway.haproxy.plane import stop
from holdfast.gateway.metrics.access_log import AccessLog
from holdfast.gateway.metrics.aggregator import RequestAggregator
from holdfast.gateway.metrics.receiver import receive_lines
from holdfast.system.process.concurrency import in_background
from tests.integration.gateway.haproxy.harness import (
    RunningPlane,
    backend,
    certificate,
    frontend,
    route,
    to,
)
from tests.integration.visitors.pods import ScriptedPod
from tests.integration.visitors.visits import WARM_UP_PATH
from tests.support.async_waiting import until
from tests.support.ports import free_port

_CERTIFICATE = certificate("site", "*.site.localhost")
_NGINX = """
daemon off; master_process off; pid pid; events { worker_connections 4096; }
http {
  access_log off; proxy_buffering off; proxy_http_version 1.1;
  client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .;
  scgi_temp_path .;
  %s
}
"""
_INGRESS_NGINX = """
proxy_request_buffering on; proxy_next_upstream error timeout; proxy_next_upstream_tries 3;
proxy_set_header Connection "";
server {{
  listen 127.0.0.1:{0}; listen 127.0.0.1:{1} ssl http2;
  ssl_certificate site.pem; ssl_certificate_key site.pem;
  location {warm_up} {{ proxy_pass http://$host; }}
  location / {{ proxy_pass http://$host; proxy_read_timeout {s}; proxy_send_timeout {s}; }}
}}
"""


@contextlib.asynccontextmanager
async def nginx(directory: Path, directives: str) -> AsyncIterator[None]:
    (directory / "site.pem").write_bytes(b"".join(_CERTIFICATE.values()))
    (directory / "conf").write_text(_NGINX % directives)
    child = await asyncio.create_subprocess_exec(
        "nginx", "-p", directory, "-c", "conf", "-e", "log"
    )
    try:
        await until((directory / "pid").exists, "nginx listens")
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            child.kill()
        await child.wait()


def like_ingress_nginx(ports: Sequence[int], pods: Sequence[ScriptedPod], timeout_s: int) -> str:
    """Return nginx's directives. The balancer of ingress-nginx also retries on a single pod."""
    directives = _INGRESS_NGINX.format(*ports, warm_up=WARM_UP_PATH, s=timeout_s)
    for pod in pods:
        servers = 3 * f"server 127.0.0.1:{pod.ports[0]} max_fails=0;"
        directives += f"upstream {pod.visit.host} {{ {servers} keepalive 320; }}\n"
    return directives


def site_route(name: str, *rules: dict[str, Any], tls: bool = True) -> RoutingItem:
    """Return the route of NAME.site.localhost, whose rules by default lead to the Service NAME."""
    base = {"backends": [to(name)], "redirect_to_https": tls, "compresses": True}
    merged = [base | rule for rule in rules or [{}]]
    return route(f"{name}.site.localhost", *merged, listeners=("http/all", "https/all"))


class LoggedRequest(NamedTuple):
    status: str
    termination: str
    is_failed: bool
    """Whether the metrics count it as a failure of its route, other than an abandoned request."""


class _PlaneWithThreads(RunningPlane):
    def __init__(self, directory: Path, threads: int) -> None:
        super().__init__(directory)
        self._loader._host = self._loader._host._replace(cpus=2 * threads)


class IngressGateway:
    """HAProxy with the two ports of the Ingress class, its agent, and what that has logged."""

    def __init__(self, directory: Path, threads: int) -> None:
        self._directory, self.threads = directory, threads
        self._agent = contextlib.AsyncExitStack()
        self.ports = free_port(), free_port()
        """Without and with TLS."""
        self.log: defaultdict[str, list[LoggedRequest]] = defaultdict(list)
        """By path."""

    @contextlib.asynccontextmanager
    async def serving(self, *items: RoutingItem) -> AsyncIterator[None]:
        host = {"frontend": "https", "hostname": "*.site.localhost", "certificates": [_CERTIFICATE]}
        try:
            await self.replace_agent(
                *frontend("http", self.ports[0], ingress=True),
                *frontend("https", self.ports[1], ingress=True, tls=True),
                RoutingItem(key="tls/site", tls_host=host),
                *items,
            )
            config = (self._directory / process.CONFIG_FILE).read_text()
            assert f"nbthread {self.threads}\n" in config
            yield
        finally:
            await self._agent.aclose()
            await stop(self._directory)

    async def replace_agent(self, *items: RoutingItem) -> None:
        await self._agent.aclose()
        self._plane = _PlaneWithThreads(self._directory, self.threads)
        self._agent.enter_context(receive_lines(self._directory / LOG_SOCKET, self._add_lines))
        await self.put(*items)
        await self._agent.enter_async_context(in_background(self._plane.run()))
        await self._plane.started.wait()

    async def put(self, *items: RoutingItem, removed: Sequence[str] = ()) -> None:
        await self._plane.put(*items, removed=removed)
        assert not self._plane.status.problem, self._plane.status.problem

    def _add_lines(self, lines: list[bytes]) -> None:
        target_of = self._plane.target_of
        for line in lines:
            if len(fields := line.decode().split(" ")) < 9 or fields[1] == "0":
                continue
            aggregator = RequestAggregator(target_of, AccessLog(target_of))
            aggregator.add([line], 0)
            report = aggregator.take_report((), {})
            is_failed = any(s.failed > s.abandoned and s.route.name for s in report.series)
            self.log[fields[8]].append(LoggedRequest(*fields[1].split(":")[:2], is_failed))


def passthrough_host() -> list[RoutingItem]:
    """Return a host on the TLS port that nobody visits, and its Service."""
    host = {"frontend": "https", "hostname": "other.test", "backends": [to("other", "TCP")]}
    return [RoutingItem(key="tls/other", tls_host=host), backend("other", protocol="TCP")]
