"""Serve the healthCheckNodePort of LoadBalancer Services with externalTrafficPolicy Local.

External load balancers use this port to find the nodes that have endpoints. The response is
kube-proxy's: 200 with ready local endpoints and 503 without, with the count in JSON. It is 503 too
while the proxy has been unable to update its rules for `STALE_RULES_S`, because the rules may then
not lead to the counted endpoints. Every path gets the same response.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Collection
from http import HTTPStatus
from typing import NamedTuple

from holdfast.netproxy.forwarding import IPV4_ONLY
from holdfast.system.network import ip_families
from holdfast.system.process import concurrency

EVERY_ADDRESS = "0.0.0.0"  # noqa: S104  # Listen on all addresses, like NodePorts.
REQUEST_S = 5.0
"""The time limit for reading a request and sending the response."""
REQUEST_BYTES_MAX = 8192
STALE_RULES_S = 60.0
"""How long a change may stay unapplied before the proxy is unhealthy, as in kube-proxy."""


class HealthCheckPort(NamedTuple):
    """A health check port, with its Service and the number of ready endpoints on this node."""

    port: int
    namespace: str
    name: str
    endpoints: int


def build_response(check: HealthCheckPort, *, proxy_healthy: bool = True) -> bytes:
    """Return the complete HTTP response."""
    status = HTTPStatus.OK if check.endpoints and proxy_healthy else HTTPStatus.SERVICE_UNAVAILABLE
    payload = {
        "service": {"namespace": check.namespace, "name": check.name},
        "localEndpoints": check.endpoints,
        "serviceProxyHealthy": proxy_healthy,
    }
    body = json.dumps(payload).encode()
    head = (
        f"HTTP/1.1 {status.value} {status.phrase}\r\n"
        "Content-Type: application/json\r\n"
        "X-Content-Type-Options: nosniff\r\n"
        f"X-Load-Balancing-Endpoint-Weight: {check.endpoints}\r\n"
        f"Content-Length: {len(body)}\r\n"
        "Connection: close\r\n\r\n"
    )
    return head.encode() + body


class HealthCheckServer:
    """Listens on the health check ports, in each of the IP `families`.

    Call `serve` after every change, and with no checks to stop.
    """

    def __init__(self, families: Collection[str] = IPV4_ONLY) -> None:
        self._hosts = [EVERY_ADDRESS if family == ip_families.IPV4 else "::" for family in families]
        self._checks: dict[int, HealthCheckPort] = {}
        self._servers: dict[int, asyncio.Server] = {}
        self._pending_since: float | None = None  # None while the rules are up to date.

    def sync_started(self, now: float) -> None:
        """Record that the rules need an update. `now` is the event loop's time."""
        if self._pending_since is None:
            self._pending_since = now

    def sync_succeeded(self) -> None:
        """Record that the rules are up to date."""
        self._pending_since = None

    async def serve(self, checks: Collection[HealthCheckPort]) -> list[str]:
        """Serve exactly these checks.

        Return one error message for each port that cannot be opened.
        """
        self._checks = {check.port: check for check in checks}
        for port in self._servers.keys() - self._checks.keys():
            self._servers.pop(port).close()
        problems = []
        for port in sorted(self._checks.keys() - self._servers.keys()):
            try:
                self._servers[port] = await self._listen(port)
            except OSError as error:
                problems.append(f"cannot serve health checks on port {port}: {error}")
        return problems

    def _respond(self, request: bytes, check: HealthCheckPort) -> bytes:
        since = self._pending_since
        healthy = since is None or asyncio.get_running_loop().time() - since < STALE_RULES_S
        response = build_response(check, proxy_healthy=healthy)
        head, separator, _ = response.partition(b"\r\n\r\n")
        return head + separator if request.startswith(b"HEAD ") else response

    async def _listen(self, port: int) -> asyncio.Server:
        async def connected(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.suppress(
                OSError, TimeoutError, asyncio.IncompleteReadError, asyncio.LimitOverrunError
            ):
                async with concurrency.timeout(REQUEST_S):
                    request = await reader.readuntil(b"\r\n\r\n")
                    if check := self._checks.get(port):
                        writer.write(self._respond(request, check))
                        await writer.drain()
            writer.close()

        return await asyncio.start_server(connected, self._hosts, port, limit=REQUEST_BYTES_MAX)
