"""The HTTP client for extension API servers. Callers must authorize a request before sending it."""

from __future__ import annotations

from holdfast.api.apiregistration.v1.apiregistration_pb2 import APIServiceSpec
from holdfast.api.identity import ADMINS, Identity
from holdfast.control.aggregation import frontproxy
from holdfast.control.aggregation.frontproxy import FrontProxy
from holdfast.control.cache import Cache
from holdfast.control.webhooks import resolver
from holdfast.control.webhooks.connections import BackendTls
from holdfast.control.webhooks.pool import BackendResponse, ConnectionPool, PortDialer
from holdfast.system.http.connection import HttpRequest
from holdfast.system.process import concurrency

_AGGREGATOR = Identity("system:kube-aggregator", (ADMINS,))
_JSON = "application/json"


def api_root(spec: APIServiceSpec) -> str:
    """Return the path prefix of an aggregated API."""
    return f"/apis/{spec.group}/{spec.version}"


class ExtensionServerClient:
    """Calls extension API servers. Its owner must call `close`.

    `dial` opens the connections, `front` provides the client certificate, and `rng` chooses among a
    Service's endpoints.
    """

    def __init__(
        self, cache: Cache, dial: PortDialer, front: FrontProxy, rng: resolver.RandomChoice
    ) -> None:
        self.front = front
        self._cache = cache
        self._pool = ConnectionPool(cache, dial)
        self._rng = rng

    async def send(
        self, spec: APIServiceSpec, identity: Identity, message: HttpRequest
    ) -> BackendResponse:
        """Send a request as `identity`, dropping any identity headers that it already has.

        Raises one of the exceptions in `webhooks.connections.FAILURES`.
        """
        backend = resolver.resolve_service(spec.service, self._cache, self._rng)
        headers = [
            ("Host", f"{backend.name}:{spec.service.port}"),
            *(header for header in message.headers if not frontproxy.is_reserved(header[0])),
            *frontproxy.headers(identity),
        ]
        tls = BackendTls(
            None if spec.insecureSkipTLSVerify else spec.caBundle, self.front.client_certificate()
        )
        request = message._replace(headers=headers)
        return await self._pool.send(backend, tls, request, repeatable=message.method == "GET")

    async def call(
        self, spec: APIServiceSpec, method: str, target: str, timeout_s: float, accept: str = _JSON
    ) -> tuple[int, bytes]:
        """Send a request as the aggregator itself, and return the status and body.

        Raises one of the exceptions in `webhooks.connections.FAILURES`.
        """
        headers = [("Accept", accept), ("User-Agent", "holdfast-aggregator")]
        async with concurrency.timeout(timeout_s):
            reply = await self.send(spec, _AGGREGATOR, HttpRequest(method, target, headers))
            return await reply.read_all()

    def close(self) -> None:
        """Close the idle connections."""
        self._pool.close()
