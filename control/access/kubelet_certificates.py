"""The serving certificates with which the leader answers connections to the nodes' kubelet ports.

Their keys exist only in the leader's memory. A node writes its own addresses and port, though, and
could claim those of another server and intercept its traffic. So a certificate has no DNS name, and
names only the addresses at which no other connected node and no API server claims the same port.
"""

from __future__ import annotations

import contextlib
import ipaddress
import ssl
from collections.abc import Callable
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kubeconfig import REST_PORT
from holdfast.api.tls import keys
from holdfast.api.transport import tls_contexts
from holdfast.api.values import node_addresses
from holdfast.control.access.ca import CertificateAuthority, RenewalWindow
from holdfast.control.cache import Cache
from holdfast.control.timeslice import Slices

ADDRESSES_MAX = 2
"""The most addresses of a node that count: one of each IP family."""
CERTIFICATES_MAX = 8192
"""How many certificates are cached. The oldest is evicted first."""
CLAIMS_FRESH_S = 30.0
"""How long the index of all nodes' addresses is used before it is rebuilt."""


class KubeletEndpoint(NamedTuple):
    """The IP addresses and the port on which a node listens."""

    addresses: tuple[str, ...]
    port: int


def claimed_endpoint(node: core.Node) -> KubeletEndpoint:
    """Return the endpoint that a Node's status claims, with the addresses in canonical form."""
    internal = node_addresses.internal_ips(node)
    addresses = []
    for text in internal[:ADDRESSES_MAX]:
        with contextlib.suppress(ValueError):
            # Go compares an IPv4-mapped address as IPv4, and a certificate has no zone.
            address = ipaddress.ip_address(text.partition("%")[0])
            addresses.append(str(getattr(address, "ipv4_mapped", None) or address))
    return KubeletEndpoint(tuple(addresses), node.status.daemonEndpoints.kubeletEndpoint.Port)


class KubeletCertificates:
    """Issues and caches the certificates.

    `session_of` returns a node's session, or None. No node may claim `rest_port`, which is this
    control node's, or another port at which clients commonly reach the API.
    """

    def __init__(
        self,
        ca: CertificateAuthority,
        cache: Cache,
        session_of: Callable[[str], object | None],
        rest_port: int,
    ) -> None:
        self._ca = ca
        self._cache = cache
        self._session_of = session_of
        self._api_ports = (443, REST_PORT, rest_port)
        # By the certificate's addresses: the context, and when to renew it.
        self._contexts: dict[tuple[str, ...], tuple[ssl.SSLContext, RenewalWindow]] = {}
        self._claimants: dict[tuple[str, int], list[str]] = {}  # Node names, by address and port.
        self._indexed_at = 0.0

    async def endpoint(self, node: str) -> KubeletEndpoint:
        """Return the part of a node's endpoint that it may use. Raises ApiError if there is none.

        Do not call this concurrently, because it may rebuild an index of all nodes.
        """
        entry = self._cache.get("nodes", "", node)
        addresses, port = claimed_endpoint(entry.message) if entry else ((), 0)
        if not port or port in self._api_ports:
            raise ApiError(Reason.FORBIDDEN, f'node "{node}" has no kubelet port that it may use')
        if abs(self._ca.clock() - self._indexed_at) > CLAIMS_FRESH_S or any(
            node not in self._claimants.get((address, port), ()) for address in addresses
        ):
            await self._index_claims()
        undisputed = tuple(
            address
            for address in addresses
            if not any(
                claimant != node and self._session_of(claimant) is not None
                for claimant in self._claimants.get((address, port), ())
            )
        )
        if not undisputed:
            message = f'node "{node}" has no address of its own for port {port}'
            raise ApiError(Reason.FORBIDDEN, message)
        return KubeletEndpoint(undisputed, port)

    def context(self, endpoint: KubeletEndpoint) -> ssl.SSLContext:
        """Return the TLS context for an endpoint. It accepts clients without a certificate too."""
        ca, addresses = self._ca, endpoint.addresses
        context, window = self._contexts.get(addresses, (None, RenewalWindow()))
        if context is not None and window.is_open(ca):
            return context
        key = keys.new()
        pem = ca.issue_kubelet(key.public_key(), addresses, ca.lifetimes.server_s)
        context = tls_contexts.certificate_context(
            ca.pem, pem, keys.to_pem(key), tls_contexts.HTTP_1
        )
        context.verify_mode, context.num_tickets = ssl.CERT_OPTIONAL, 0
        if len(self._contexts) >= CERTIFICATES_MAX:
            del self._contexts[next(iter(self._contexts))]
        self._contexts[addresses] = context, ca.renewal_window()
        return context

    async def _index_claims(self) -> None:
        claimants: dict[tuple[str, int], list[str]] = {}
        slices = Slices()
        for entry in list(self._cache.list("nodes")):
            addresses, port = claimed_endpoint(entry.message)
            if port:
                for address in addresses:
                    claimants.setdefault((address, port), []).append(entry.message.metadata.name)
            await slices.pause()
        self._claimants, self._indexed_at = claimants, self._ca.clock()
