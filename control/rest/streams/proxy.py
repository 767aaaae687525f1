"""Serve the proxy subresource of pods and Services, over the same stream that port-forward uses.

Each request gets its own connection, and the application's response is streamed back.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import AsyncGenerator
from http import HTTPStatus
from urllib.parse import quote

from multidict import CIMultiDict

from holdfast.api.errors import ApiError, Reason
from holdfast.control.rest.messages import TEXT, RestResponse, UpgradeResponse
from holdfast.control.rest.objects import ResourceRequest
from holdfast.control.rest.streams import links, relay
from holdfast.control.rest.streams.dialer import PodStreamDialer
from holdfast.control.rest.streams.proxy_targets import ProxyTargets, is_tls
from holdfast.control.webhooks import connections, pool

_UNVERIFIED = connections.BackendTls(None)
"""TLS settings that do not verify the application's certificate, because no CA is known for it.

The stream through the node agent already guarantees that the right pod is reached.
"""


async def handle(
    dialer: PodStreamDialer, targets: ProxyTargets, resource_request: ResourceRequest
) -> RestResponse | UpgradeResponse:
    """Proxy the request `resource_request` and return the application's response. Raises ApiError.

    `targets` authorizes the request, and resolves its target to a pod and a port.
    """
    request, target = resource_request.request, resource_request.target
    resource, namespace = target.kind.resource, target.namespace
    port_request = targets.find(
        resource_request.identity, relay.rbac_verb(request), resource, namespace, target.name
    )
    path = request.path.partition(f"/{target.name}/proxy")[2]
    root = links.ProxyRoot(
        f"{port_request.pod}:{port_request.port}", quote(request.path.removesuffix(path), "/:")
    )
    message = relay.backend_request(request, path, ("Host", root.host))
    if not path and request.method in ("GET", "HEAD") and "Upgrade" not in request.headers:
        # Without a trailing slash, a page's relative links would lead out of the application.
        moved = {"Location": root.path + message.target}
        return RestResponse(b"", TEXT, HTTPStatus.MOVED_PERMANENTLY, moved)
    tls = connections.tls_context(_UNVERIFIED) if is_tls(target.name) else None
    stream = await dialer.open(port_request, resource_request.identity, request.credentials)
    try:
        reply = await pool.send(await connections.connect_through(stream, tls, ""), message)
        response = await relay.client_response(request, reply, reply.finish)
    except BaseException as error:
        stream.cut()  # abort the stream
        is_rejection = isinstance(error, ApiError) and error.reason is not Reason.INTERNAL
        if is_rejection or not isinstance(error, connections.FAILURES):
            raise
        detail = f"the app cannot be reached: {connections.describe_error(error)}"
        raise ApiError(Reason.UNAVAILABLE, detail) from None
    return response if isinstance(response, UpgradeResponse) else _rewrite_links(response, root)


def _rewrite_links(response: RestResponse, root: links.ProxyRoot) -> RestResponse:
    headers, body = CIMultiDict(response.headers), response.body
    if "Location" in headers:
        headers["Location"] = root.link(headers["Location"])
    is_page = response.content_type.partition(";")[0].strip().lower() == "text/html"
    if is_page and "Content-Encoding" not in headers and "Content-Range" not in headers:
        assert not isinstance(body, list), "only local responses are lists of chunks"
        rewriter = links.HtmlRewriter(root)
        if isinstance(body, bytes):
            body = rewriter.feed(body) + rewriter.rest()
        else:
            body = _rewrite_chunks(rewriter, body)
    return dataclasses.replace(response, headers=headers, body=body)


async def _rewrite_chunks(
    rewriter: links.HtmlRewriter, pieces: AsyncGenerator[bytes, None]
) -> AsyncGenerator[bytes, None]:
    """Yield the chunks of a streamed HTML page with its links rewritten."""
    async with contextlib.aclosing(pieces):
        async for piece in pieces:
            yield rewriter.feed(piece)
    yield rewriter.rest()
