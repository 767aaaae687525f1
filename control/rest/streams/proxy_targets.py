"""Resolve the proxy subresource of a pod or Service to a port of one pod.

Targets are written as in Kubernetes: NAME, NAME:PORT or SCHEME:NAME:PORT. For a Service, PORT is
the name or number of one of its ports.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol

from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.identity import Identity
from holdfast.api.rpc.v1 import sessions_pb2 as wire
from holdfast.control.access.long_running import authorize_continuously
from holdfast.control.cache import Cache
from holdfast.control.sessions import endpoints

HTTP_PORT = 80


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
