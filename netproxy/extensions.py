"""The registry of the part `setup`, with which features extend netproxy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from holdfast.api.feature_table import register_features

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
    from holdfast.netproxy.dns.records import DnsRecord
    from holdfast.netproxy.routes.peers import PeerRoutes
    from holdfast.netproxy.wireguard.peers import MeshNode


class ServiceDomain(Protocol):
    """A DNS domain besides the cluster's own, whose names come from some of the Services."""

    origin: str

    def claims(self, service: Service) -> bool:
        """Return whether a Service has names here. Its endpoints then have no others."""

    def put(
        self, key: tuple[str, str], service: Service | None, slices: Iterable[EndpointSlice], /
    ) -> bool:
        """Replace a claimed Service, or remove it if None. Return whether any record changed."""

    def owns(self, name: str) -> bool:
        """Return whether this domain is authoritative for a name."""

    def records(self, name: str) -> list[DnsRecord] | None:
        """Return the records of a name that it owns, or None if the name does not exist."""


class PeerSource(NamedTuple):
    """A kind whose `spec` describes a node outside this cluster."""

    message: type[Message]
    routes: Callable[[Any], PeerRoutes]
    encryption: Callable[[Any], MeshNode] | None = None


class ProxyHooks(NamedTuple):
    """What the features add to every proxy."""

    domains: list[Callable[[], ServiceDomain]]
    peer_sources: dict[str, PeerSource]
    """By resource. The proxy does not wait for them, because local traffic does not need them."""


@cache
def proxy_hooks() -> ProxyHooks:
    """Return the hooks of all features."""
    return register_features("netproxy", "setup", ProxyHooks([], {}))
