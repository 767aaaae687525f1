"""Relay a client's request to a backend server, and stream the response back.

After status 101, bytes are copied in both directions, so the two sides can use WebSocket or SPDY.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator, Callable, Iterable
from functools import partial
from http import HTTPStatus
from urllib.parse import quote, urlencode

from multidict import CIMultiDict

from holdfast.api.errors import ApiError, Reason
from holdfast.control.access import impersonation
from holdfast.control.rest.messages import (
    RestRequest,
    RestResponse,
    UpgradedSocket,
    UpgradeResponse,
)
from holdfast.control.rest.paths import VERBS
from holdfast.control.webhooks import connections
from holdfast.control.webhooks.connections import BackendConnection
from holdfast.control.webhooks.pool import BackendResponse
from holdfast.system.http.connection import HttpRequest
from holdfast.system.process.concurrency import in_background

WHOLE_BYTES_MAX = 64 << 10
"""A response with a Content-Length up to this is read completely before it is sent on."""
_STATUSES_WITHOUT_BODY = (HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED)
_NOT_FORWARDED = frozenset(
    (
        "accept-encoding", "authorization", "connection", "content-length", "expect", "host",
        "keep-alive", "proxy-authorization", "proxy-connection", "te", "trailer",
        "transfer-encoding", "upgrade",
    )
)  # fmt: skip
"""Hop-by-hop headers and credentials, which are not forwarded in either direction."""


def rbac_verb(request: RestRequest) -> str:
    """Return the RBAC verb for a request's method. Raises ApiError MethodNotAllowed."""
    if request.method not in VERBS:
        raise ApiError(Reason.METHOD_NOT_ALLOWED, f"{request.method} requests are not proxied")
    return VERBS[request.method]


def backend_request(
    request: RestRequest, path: str, *extra_headers: tuple[str, str]
) -> HttpRequest:
    """Build the backend request for a decoded `path`, and add `extra_headers`."""
    target = quote(path or "/", safe="/:@!$&'()*+,;=~-._")
    if request.query:
        target += "?" + urlencode(request.query, doseq=True)
    headers = _forwardable_headers(request.headers.items())
    headers["X-Forwarded-Uri"] = quote(request.path)
    if request.credentials.address:
        earlier_hops = headers.getall("X-Forwarded-For", ())
        headers["X-Forwarded-For"] = ", ".join((*earlier_hops, request.credentials.address))
    if upgrade := request.headers.get("Upgrade"):
        headers.update(Connection="Upgrade", Upgrade=upgrade)
    return HttpRequest(request.method, target, [*extra_headers, *headers.items()], request.body)


async def client_response(
    request: RestRequest, reply: BackendResponse, close: Callable[[], None]
) -> RestResponse | UpgradeResponse:
    """Convert a backend's reply to the client's response. Raises `connections.FAILURES`.

    `close` releases the reply, and is called when the response is complete.
    """
    status, connection = reply.head.status_code, reply.connection
    backend_headers = CIMultiDict(
        (name.decode(), value.decode(errors="replace"))
        for name, value in reply.head.headers.raw_items()
    )
    headers = _forwardable_headers(backend_headers.items())
    if status == HTTPStatus.SWITCHING_PROTOCOLS:
        headers.update(Connection="Upgrade", Upgrade=backend_headers.get("Upgrade", ""))
        return UpgradeResponse(
            (), partial(_copy_both_ways, connection), agreed=headers, close=close
        )
    # With this header, a backend's service worker could take over the dashboard's pages.
    headers.popall("Service-Worker-Allowed", None)
    content_type = headers.pop("Content-Type", "application/octet-stream")
    length = backend_headers.get("Content-Length")
    is_short = length is not None and int(length) <= WHOLE_BYTES_MAX
    if not is_short and request.method != "HEAD" and status not in _STATUSES_WITHOUT_BODY:
        return RestResponse(_pieces(connection), content_type, status, headers, close=close)
    try:
        return RestResponse(await connection.read_all(), content_type, status, headers)
    finally:
        close()


async def _pieces(connection: BackendConnection) -> AsyncGenerator[bytes, None]:
    """Yield the chunks of a backend's response body."""
    try:
        while piece := await connection.read():
            yield piece
    except connections.FAILURES as error:
        raise ApiError(
            Reason.UNAVAILABLE, f"the response was interrupted: {connections.describe_error(error)}"
        ) from None


async def _copy_both_ways(connection: BackendConnection, socket: UpgradedSocket) -> None:
    """Copy bytes in both directions until either side disconnects."""

    async def copy_to_backend() -> None:
        """Copy the client's bytes to the backend."""
        with contextlib.suppress(OSError):  # keep reading the server's remaining bytes
            while (data := await socket.receive()) is not None:
                await connection.write(data)
            connection.close()

    async with in_background(copy_to_backend()):
        with contextlib.suppress(*connections.FAILURES):
            while data := await connection.read():
                await socket.send(data)


def _forwardable_headers(headers: Iterable[tuple[str, str]]) -> CIMultiDict[str]:
    """Return the headers that may be forwarded."""
    return CIMultiDict(
        (name, value)
        for name, value in headers
        if name.lower() not in _NOT_FORWARDED and not name.lower().startswith(impersonation.PREFIX)
    )
