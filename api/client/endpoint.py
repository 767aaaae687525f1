"""The addresses and credentials with which a client connects.

A control node has two gRPC ports: the mutual-TLS listener for client certificates, and the token
listener for bearer tokens.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache

from holdfast.api.transport.routes import DIRECT, ServerRoute
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import IpRange


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The addresses of a cluster's control nodes, and the credentials for them.

    `kubeconfig.load` returns one from a kubeconfig file.
    """

    addresses: tuple[str, ...]
    """Each is "host:port" or "unix:/path". The first that responds is used.

    If the first is public, the client is outside the control nodes' private network, and prefers
    their public addresses. Otherwise it prefers the private ones.
    """
    ca_pem: bytes = b""
    """The cluster's CA certificate. If it is empty, TLS is off, as on a Unix socket."""
    certificate_pem: bytes | None = None
    """The client certificate, for the mutual-TLS listener."""
    key_pem: bytes | None = None
    """The private key of the client certificate."""
    token: str | None = None
    """A bearer token, for the token listener."""
    cluster_id: str = ""
    """The newest cluster ID that this client has seen, or "". See `cluster_ids`."""
    follows_restores: bool = True
    """Whether to accept a cluster that was restored from this one, and so has the same CA and a
    newer ID. It is false when a control node is the client, because control nodes accept only their
    own cluster.
    """
    impersonation: tuple[tuple[str, str], ...] = ()
    """The metadata with which every call acts as another user."""
    route: ServerRoute = DIRECT
    """The proxy, and the name to expect in a certificate."""

    @property
    def on_token_listener(self) -> bool:
        """Whether the addresses are token listeners, which do not ask for a client certificate."""
        return bool(self.ca_pem) and self.certificate_pem is None


def token_listener(address: str) -> str:
    """Return the token listener of a control node, which is one port above its mutual-TLS listener.

    Control nodes advertise only their mutual-TLS listeners.
    """
    host, colon, port = address.rpartition(":")
    return f"{host}:{int(port) + 1}" if colon and port.isdigit() else address


@lru_cache(maxsize=256)
def is_external(address: str) -> bool:
    """Return whether a "host:port" has a public IPv4 address."""
    return ip_families.is_public_ipv4(ip_families.host_of(address))


def in_preferred_order(addresses: Iterable[str], *, is_outside: bool) -> tuple[str, ...]:
    """Return the addresses with the public ones first for a client outside, and otherwise last."""
    return tuple(sorted(addresses, key=lambda address: is_external(address) != is_outside))


def for_joining(addresses: Iterable[str]) -> str:
    """Return what follows the @ of a join target: the first address, and a public one if needed."""
    first, *others = addresses
    public = [] if is_external(first) else list(filter(is_external, others))
    return ",".join((first, *public[:1]))


def nat_obstacle(own_address: str, seen_address: str, pod_ranges: Iterable[IpRange]) -> str:
    """Return why a machine cannot be a control node, given where the leader sees it, or ""."""
    own, seen = map(ip_families.parse_address, (own_address, seen_address))
    if own is None or seen is None or own == seen or own.is_global:
        return ""
    # A node behind NAT reaches the leader's private address through WireGuard, from a pod range.
    if not ip_families.is_public_ipv4(seen_address) and not any(
        seen in cidr for cidr in pod_ranges
    ):
        return ""
    return (
        f"a control node cannot be behind NAT: the others must connect to its private address"
        f" {own_address}, but it reaches them over the internet, from {seen_address}"
    )
