"""Forward REST requests that need the leader from a follower to the leader, over gRPC.

The leader authorizes a forwarded request as the original caller's. A bearer token is passed on
unchanged. A client certificate cannot be, because only the caller has its key. This control node
therefore uses the CA to issue a short-lived certificate with the caller's identity and this node's
key, and sends it in the authorization header. That delegated credential carries the issue time of
the caller's certificate, so revoking the caller's certificate revokes it too.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from google.protobuf.message import Message

from holdfast.api.client import Client, Endpoint
from holdfast.api.client.endpoint import token_listener
from holdfast.api.identity import Identity, for_member
from holdfast.api.tls import assertion, certificates, keys
from holdfast.control.access.ca import CertificateAuthority
from holdfast.control.access.request_credentials import RequestCredentials
from holdfast.control.trace_context import caller_trace

DELEGATION_S = 300
"""The lifetime of a delegated credential. It is renewed after half of that."""
DELEGATIONS_MAX = 1024
"""How many delegated credentials are cached. The oldest is evicted first."""


class _Delegation(NamedTuple):
    """A delegated credential as an authorization header, and when to renew it, in Unix seconds."""

    header: str
    renew_at: float


class LeaderClient:
    """A client that reaches the leader on behalf of callers. The owner must close it."""

    def __init__(
        self,
        ca: CertificateAuthority,
        addresses: Callable[[], Sequence[str]],
        cluster_id: Callable[[], str] = str,
    ) -> None:
        """`addresses` returns the current mutual TLS addresses of all control nodes.

        `cluster_id` returns the ID of the only cluster to forward to, or "" for any. The default,
        `str`, returns "".
        """
        self._cluster_id = cluster_id
        self._ca = ca
        self._addresses = addresses
        self._key = keys.new()
        self._delegations: dict[tuple[Identity, int], _Delegation] = {}
        self._client: Client | None = None
        ca.listeners.append(self._on_ca_changed)

    def _on_ca_changed(self) -> None:
        self._delegations.clear()
        if self._client is not None:
            self._client.trust(self._ca.pem)

    async def call(
        self, path: str, request: Message, reply: type[Message], credentials: RequestCredentials
    ) -> Any:
        """Call the leader's gRPC method `path` on behalf of the caller with `credentials`.

        `path` has the form "/package.Service/Method", and `reply` is the type of the response
        message. Raises ApiError.
        """
        return await self.as_caller(credentials).unary(path, request, reply.FromString)

    def as_caller(self, credentials: RequestCredentials) -> Client:
        """Return a client that authenticates as the caller, and continues the caller's trace."""
        header, parent = credentials.authorization, caller_trace()
        return self._get_client().acting_as(
            lambda: header or self._delegation_header(credentials.certificate or b""),
            (*credentials.impersonation, parent.header) if parent else credentials.impersonation,
        )

    def as_member(self, member: int) -> Client:
        """Return a client that authenticates as this control node, whose member ID is `member`."""
        pem = self._ca.issue_client(for_member(member), self._key.public_key(), DELEGATION_S)
        header = self._assertion_header(pem, self._ca.clock() + DELEGATION_S)
        return self._get_client().acting_as(lambda: header, ())

    def _get_client(self) -> Client:
        """Return the shared client, connected to the ports that accept credentials in a header."""
        if self._client is None:
            listeners = tuple(map(token_listener, self._addresses()))
            cluster_id = self._cluster_id()
            self._client = Client.connect(
                Endpoint(
                    listeners, self._ca.pem, cluster_id=cluster_id, follows_restores=not cluster_id
                )
            )
        self._client.learn(self._addresses())  # the set of control nodes may have changed
        return self._client

    async def close(self) -> None:
        """Close the connection, ending any calls in progress."""
        if self._client is not None:
            await self._client.close()

    def _delegation_header(self, certificate_pem: bytes) -> str:
        certificate = certificates.from_pem(certificate_pem)
        now = self._ca.clock()
        delegation = self._delegations.get((certificate.identity, certificate.issued_at_ms))
        if delegation is None or not 0 < delegation.renew_at - now <= DELEGATION_S:
            if len(self._delegations) >= DELEGATIONS_MAX:
                del self._delegations[next(iter(self._delegations))]
            delegation = _Delegation(
                self._issue_delegation(certificate, now), now + DELEGATION_S / 2
            )
            self._delegations[certificate.identity, certificate.issued_at_ms] = delegation
        return delegation.header

    def _issue_delegation(self, certificate: certificates.Certificate, now: float) -> str:
        """Issue the delegated credential for the caller's certificate, as a header value."""
        issued_at = certificate.issued_at_ms / 1000
        ca = dataclasses.replace(self._ca, clock=lambda: issued_at)
        expires_at = min(now + DELEGATION_S, certificate.not_after)
        pem = ca.issue_client(certificate.identity, self._key.public_key(), expires_at - issued_at)
        return self._assertion_header(pem, expires_at)

    def _assertion_header(self, pem: bytes, expires_at: float) -> str:
        """Return a header that presents the certificate `pem`, signed with the certificate's key.

        The header is valid until `expires_at`, in Unix seconds.
        """
        audience = self._ca.trust.issuer.fingerprint()
        return assertion.create(certificates.from_pem(pem), self._key, audience, int(expires_at))
