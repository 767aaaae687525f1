"""Serve the proxy subresource of pods and Services, over the same stream that port-forward uses.

Each request gets its own connection, and the application's response is streamed back.
Targets are written as in Kubernetes: NAME, NAME:PORT or SCHEME:NAME:PORT. For a Service, PORT is
the name or number of one of its ports.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import AsyncGenerator, Sequence
from http import HTTPStatus
from typing import Any, Protocol
from urllib.parse import quote

from multidict import CIMultiDict

from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.access.long_running import authorize_continuously
from holdfast.control.cache import Cache
from holdfast.control.rest.messages import TEXT, RestResponse, UpgradeResponse
from holdfast.control.rest.objects import ResourceRequest
from holdfast.control.rest.streams import links, relay
from holdfast.control.rest.streams.dialer import PodStreamDialer
from holdfast.control.sessions import endpoints
from holdfast.control.webhooks import connections, pool

_UNVERIFIED = connections.BackendTls(None)
"""TLS settings that do not verify the application's certificate, because no CA is known for it.

The stream through the node agent already guarantees that the right pod is reached.
"""

HTTP_PORT = 80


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


class EndpointChooser(Protocol):
    """The part of random.Random that picks an endpoint."""

    def choice(self, among: Sequence[tuple[str, int]], /) -> tuple[str, int]: ...


class ProxyTargets:
    """Authorizes and resolves proxy targets. `rng` picks one of a Service's pods."""

    def __init__(self, cache: Cache, rng: EndpointChooser) -> None:
        self._cache = cache
        self._rng = rng

    def find(
        self, identity: Identity, verb: str, resource: str, namespace: str, named: str
    ) -> wire.PortForwardRequest:
        """Authorize a proxy request, and return the pod and port for the target `named`.

        Raises ApiError Forbidden, BadRequest, NotFound or Unavailable.
        """
        _, name, port = _parts(named)
        authorize_continuously(
            identity,
            verb,
            resource,
            namespace=namespace,
            name=name,
            subresource="proxy",
            view=self._cache,
        )
        entry = self._cache.get(resource, namespace, name)
        if entry is None:
            raise not_found(resource, name)
        if resource == "pods":
            pod, number = name, _number(port) if port else _first_port(entry.message)
        else:
            pod, number = self._pick_backend(entry.message, port)
        return wire.PortForwardRequest(namespace=namespace, pod=pod, port=number)

    def node(self, identity: Identity, named: str) -> Any:
        """Return the Node of a node proxy request.

        Raises ApiError Forbidden, BadRequest or NotFound.
        """
        _, name, _ = _parts(named)
        authorize_continuously(
            identity, "get", "nodes", name=name, subresource="proxy", view=self._cache
        )
        entry = self._cache.get("nodes", "", name)
        if entry is None:
            raise not_found("nodes", name)
        return entry.message

    def _pick_backend(self, service: Any, port: str) -> tuple[str, int]:
        """Return a ready pod of the Service, and its target port."""
        name, ports = service.metadata.name, service.spec.ports
        if port.isascii() and port.isdigit() and len(port) <= 9:
            port_names = [each.name for each in ports if each.port == int(port)]
        else:
            port_names = [each.name for each in ports if each.name == port]
        if not port and len(ports) == 1:
            port_names = [ports[0].name]
        if not port_names:
            message = f'service "{name}" has no port "{port}"'
            if not port:
                message = f'service "{name}" has several ports: specify one as {name}:PORT'
            raise ApiError(Reason.UNAVAILABLE, message, "services", name)
        backends = [
            (each.pod, each.port)
            for each in endpoints.ready_endpoints(self._cache, service, port_names[0])
            if each.pod
        ]
        if not backends:
            message = f'no endpoints available for service "{name}"'
            raise ApiError(Reason.UNAVAILABLE, message, "services", name)
        return self._rng.choice(backends)


def is_tls(target: str) -> bool:
    """Return whether a target's scheme is https. Raises ApiError BadRequest."""
    return _parts(target)[0] == "https"


def _parts(target: str) -> tuple[str, str, str]:
    """Split a target into scheme, name and port."""
    parts = target.split(":")
    if len(parts) < 3:
        parts = ["", *parts, ""][:3]
    if len(parts) != 3 or not parts[1] or parts[0] not in ("", "http", "https"):
        message = f'"{target[:80]}" is not NAME, NAME:PORT or SCHEME:NAME:PORT'
        raise ApiError(Reason.BAD_REQUEST, message)
    return parts[0], parts[1], parts[2]


def _number(port: str) -> int:
    if not (port.isascii() and port.isdigit() and len(port) <= 9 and 0 < int(port) < 1 << 16):
        message = f'a port of a pod must be a number between 1 and 65535, not "{port[:40]}"'
        raise ApiError(Reason.BAD_REQUEST, message)
    return int(port)


def _first_port(pod: Any) -> int:
    """Return the first declared container port, or 80 if there is none."""
    ports = (port.containerPort for container in pod.spec.containers for port in container.ports)
    return next(ports, HTTP_PORT)
