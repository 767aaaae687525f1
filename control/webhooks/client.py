"""Call a webhook over HTTPS, and report failures with the same messages as Kubernetes."""

from __future__ import annotations

import asyncio
from typing import Any
from weakref import WeakValueDictionary

from holdfast.control.cache import Cache
from holdfast.control.registry.admission.transport import WebhookCallError
from holdfast.control.webhooks import connections, resolver
from holdfast.control.webhooks.connections import BackendTls
from holdfast.control.webhooks.pool import ConnectionPool, PortDialer
from holdfast.control.webhooks.resolver import BackendEndpoint, RandomChoice, WebhookAddress
from holdfast.system.http.connection import HttpRequest
from holdfast.system.network import ip_families
from holdfast.system.process import concurrency

CALLS_MAX = 100
"""Concurrent calls to one endpoint. Further calls wait, which counts towards their timeout."""

_STATUS_MESSAGES = {
    400: "the server rejected our request for an unknown reason",
    401: "the server has asked for the client to provide credentials",
    404: "the server could not find the requested resource",
    405: "the server does not allow this method on the requested resource",
    504: "the server was unable to return a response in the time allotted",
}
_SHOWN_MAX = 500
"""The most bytes of a response body that an error message quotes."""


class WebhookClient:
    """Calls webhooks. `dial` opens streams to pods, and `rng` picks a Service's endpoint."""

    def __init__(self, cache: Cache, dial: PortDialer, rng: RandomChoice) -> None:
        self._cache = cache
        self._pool = ConnectionPool(cache, dial)
        self._rng = rng
        self._slots: WeakValueDictionary[BackendEndpoint, asyncio.Semaphore] = WeakValueDictionary()

    async def call(self, client: Any, body: bytes, timeout_s: float) -> bytes:
        """POST a body to a webhook, and return the response body. Raises WebhookCallError.

        `client` is the webhook's WebhookClientConfig.
        """
        address = resolver.parse_address(client)
        url = f"{address.url}?timeout={timeout_s:g}s"
        try:
            async with concurrency.timeout(timeout_s):
                status, response = await self._call(client, address, body, timeout_s)
        except connections.FAILURES as error:
            raise WebhookCallError(f'Post "{url}": {connections.describe_error(error)}') from None
        if 200 <= status < 300:
            return response
        raise WebhookCallError(_status_message(status, response))

    async def probe(self, client: Any, timeout_s: float) -> str:
        """Connect as for a call, but send no request. Return why that failed, or ""."""
        address = resolver.parse_address(client)
        try:
            async with concurrency.timeout(timeout_s):
                backend = resolver.resolve(client, address, self._cache, self._rng)
                await self._pool.probe(backend, BackendTls(client.caBundle))
        except connections.FAILURES as error:
            return connections.describe_error(error) or "the connection was closed"
        return ""

    def close(self) -> None:
        """Close the idle connections."""
        self._pool.close()

    async def _call(
        self, client: Any, address: WebhookAddress, body: bytes, timeout_s: float
    ) -> tuple[int, bytes]:
        backend = resolver.resolve(client, address, self._cache, self._rng)
        headers = [
            ("Host", ip_families.host_port(address.host, address.port)),
            ("Accept", "application/json"),
            ("Content-Type", "application/json"),
            ("User-Agent", "holdfast-admission"),
        ]
        message = HttpRequest("POST", f"{address.path}?timeout={timeout_s:g}s", headers, body)
        async with self._slots.setdefault(backend, asyncio.Semaphore(CALLS_MAX)):
            reply = await self._pool.send(
                backend, BackendTls(client.caBundle), message, repeatable=True
            )
            return await reply.read_all()


def _status_message(status: int, body: bytes) -> str:
    if status in _STATUS_MESSAGES:
        return _STATUS_MESSAGES[status]
    text = body[:_SHOWN_MAX].decode(errors="replace").strip() or "unknown"
    if status >= 500:
        return f'an error on the server ("{text}") has prevented the request from succeeding'
    return f"the server responded with the status code {status} but did not return more information"
