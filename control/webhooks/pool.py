"""A pool of keep-alive connections to webhooks and extension API servers.

A server in a pod is reached through a port-forward stream, which the pod's node agent provides,
because a control node may have no route to pod addresses.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

from holdfast.api.errors import ApiError, Reason
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.cache import Cache
from holdfast.control.registry.admission.transport import WebhookCallError
from holdfast.control.webhooks import connections
from holdfast.control.webhooks.connections import (
    BackendConnection,
    BackendTls,
    BrokenConnectionError,
)
from holdfast.control.webhooks.resolver import BackendEndpoint
from holdfast.system.http.connection import HttpRequest, ResponseHead
from holdfast.system.process import concurrency

DIRECT_S = 1.0
"""The time limit for connecting directly to a pod whose node agent is not connected."""
IDLE_MAX = 16
"""The most idle connections that are kept for one endpoint."""
IDLE_S = 30.0  # how long an idle connection is kept

_Key = tuple[BackendEndpoint, BackendTls]


class PortDialer(Protocol):
    """Opens streams to the ports of pods, through their nodes."""

    async def open(self, node: str, ticket: wire.Ticket) -> Any:
        """Open a stream. `ticket` is the request that tells the node's agent the pod and port."""


class BackendResponse:
    """A response whose headers have arrived.

    Read its body from `connection`, then call `finish`.
    """

    def __init__(
        self,
        head: ResponseHead,
        connection: BackendConnection,
        release: Callable[[BackendConnection], None],
    ) -> None:
        self.head, self.connection = head, connection
        self._release: Callable[[BackendConnection], None] | None = release

    async def read_all(self) -> tuple[int, bytes]:
        """Read the whole response, finish it and return status and body.

        Raises `connections.FAILURES`.
        """
        try:
            return self.head.status_code, await self.connection.read_all()
        finally:
            self.finish()

    def finish(self) -> None:
        """Release the connection. Further calls do nothing, because it may have been reused."""
        release, self._release = self._release, None
        if release is not None:
            release(self.connection)


async def send(
    connection: BackendConnection,
    message: HttpRequest,
    release: Callable[[BackendConnection], None] = BackendConnection.close,
) -> BackendResponse:
    """Send a request. On failure, close the connection and raise `connections.FAILURES`."""
    try:
        return BackendResponse(await connection.send(message), connection, release)
    except BaseException:
        connection.close()
        raise


class ConnectionPool:
    """A pool of connections. Call `close` when you no longer need it.

    Requests have no time limit of their own, so callers must set one.
    """

    def __init__(self, cache: Cache, dial: PortDialer) -> None:
        self._cache = cache
        self._dial = dial
        self._idle: dict[_Key, dict[BackendConnection, asyncio.TimerHandle]] = {}

    async def send(
        self,
        endpoint: BackendEndpoint,
        trust: BackendTls,
        message: HttpRequest,
        *,
        repeatable: bool,
    ) -> BackendResponse:
        """Send a request on an idle connection, or on a new one. Raises `connections.FAILURES`.

        The server may close an idle connection just as it is reused. If `repeatable` is set, the
        request is then sent again on another connection. `trust` holds the TLS settings.
        """
        key = (endpoint, trust)
        release = partial(self._keep_idle, key)
        while idle := self._idle.get(key):
            connection = self._take(key, next(reversed(idle)))
            if not connection.is_reusable:
                connection.close()
                continue
            try:
                return await send(connection, message, release)
            except (BrokenConnectionError, ConnectionError):
                if not repeatable:
                    raise
        return await send(await self._open(endpoint, trust), message, release)

    async def probe(self, endpoint: BackendEndpoint, trust: BackendTls) -> None:
        """Open a new connection, and close it. Raises `connections.FAILURES`."""
        (await self._open(endpoint, trust)).close()

    def close(self) -> None:
        """Close the idle connections."""
        while self._idle:
            for connection, expiry in self._idle.popitem()[1].items():
                expiry.cancel()
                connection.close()

    def _keep_idle(self, key: _Key, connection: BackendConnection) -> None:
        if not connection.is_reusable or len(self._idle.get(key, ())) >= IDLE_MAX:
            connection.close()
            return
        loop = asyncio.get_running_loop()
        expiry = loop.call_later(IDLE_S, lambda: self._take(key, connection).close())
        self._idle.setdefault(key, {})[connection] = expiry

    def _take(self, key: _Key, connection: BackendConnection) -> BackendConnection:
        self._idle[key].pop(connection).cancel()
        if not self._idle[key]:
            del self._idle[key]
        return connection

    async def _open(self, endpoint: BackendEndpoint, trust: BackendTls) -> BackendConnection:
        # The first call may load all of the system's CA certificates.
        tls = await asyncio.to_thread(connections.tls_context, trust)
        if not endpoint.pod:
            return await connections.connect(endpoint, tls)
        namespace, name = endpoint.pod.split("/")
        entry = self._cache.get("pods", namespace, name)
        if entry is None:
            raise WebhookCallError(f'pods "{name}" not found')
        pod: Any = entry.message
        port_forward = wire.PortForwardRequest(
            namespace=namespace, pod=name, port=endpoint.port, uid=pod.metadata.uid
        )
        try:
            tunnel = await self._dial.open(
                pod.spec.nodeName, wire.Ticket(port_forward=port_forward)
            )
        except ApiError as error:
            if error.reason is not Reason.UNAVAILABLE:
                raise
            # The node agent is disconnected, but its pods still run and may be routable.
            try:
                async with concurrency.timeout(DIRECT_S):
                    return await connections.connect(endpoint, tls)
            except (OSError, TimeoutError):
                raise error from None
        return await connections.connect_through(tunnel, tls, endpoint.name)
