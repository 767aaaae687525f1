"""Where a webhook or an aggregated API answers.

A control node need not reach the addresses of pods, so the way to one is through its node.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple, Protocol, TypeVar

from holdfast.api.objects.admission import clients
from holdfast.control.cache import Cache
from holdfast.control.registry.admission.calling import CallError
from holdfast.control.sessions import endpoints

Item = TypeVar("Item")


class NowhereError(CallError):
    """A Service leads nowhere. reason: as the condition of an APIService names it."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class Choice(Protocol):
    """random.Random, as far as it is needed."""

    def choice(self, among: Sequence[Item], /) -> Item: ...


class Place(NamedTuple):
    """pod: "namespace/name" of who answers there, "" = the host is connected to. name: whose
    certificate it must show."""

    host: str
    port: int
    pod: str
    name: str


class Target(NamedTuple):
    """What a webhook's client says, put apart. url: as people know it from Kubernetes."""

    host: str
    port: int
    path: str
    url: str


def target(client: Any) -> Target:
    """Of a client that was checked."""
    if client.HasField("url"):
        split = clients.parts(client.url)
        host, port = split.hostname or "", split.port or clients.HTTPS
        return Target(host, port, split.path or "/", client.url)
    service = client.service
    host, port = _host(service), service.port or clients.HTTPS
    path = "/" + service.path.lstrip("/")
    return Target(host, port, path, f"https://{host}:{port}{path}")


def find(client: Any, to: Target, cache: Cache, rng: Choice) -> Place:
    """One of the places that answer. Raises CallError when none does."""
    if client.HasField("url"):
        return Place(to.host, to.port, "", to.host)
    return behind(client.service, cache, rng)


def behind(reference: Any, cache: Cache, rng: Choice) -> Place:
    """One of the places behind a ServiceReference. Raises NowhereError."""
    name, namespace, port = reference.name, reference.namespace, reference.port or clients.HTTPS
    entry = cache.get("services", namespace, name)
    if entry is None:
        raise NowhereError("ServiceNotFound", f'service "{name}" not found')
    service: Any = entry.message
    host = _host(reference)
    if service.spec.type == "ExternalName":
        return Place(service.spec.externalName, port, "", host)
    ports = [each.name for each in service.spec.ports if each.port == port]
    if not ports:
        raise NowhereError("ServicePortError", f'no service port {port} found for service "{name}"')
    found = list(endpoints.ready(cache, service, ports[0]))
    if not found:
        raise NowhereError("MissingEndpoints", f'no endpoints available for service "{name}"')
    one = rng.choice(found)
    return Place(one.address, one.port, f"{namespace}/{one.pod}" if one.pod else "", host)


def _host(reference: Any) -> str:
    return f"{reference.name}.{reference.namespace}.svc"
