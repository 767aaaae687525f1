"""The listener for Raft messages from other control nodes, and the credentials for calling them.

The listener is separate from the API server's, so that Raft can start as soon as the store is open
and stop after the API server has stopped. A port of its own also lets a firewall admit only the
control nodes. Each control node is a member of the Raft group, and its certificate contains its
member ID. Every control node holds the CA, so each issues its own certificate in memory and renews
it before it expires.
"""

from __future__ import annotations

import dataclasses
import ssl
from collections.abc import Awaitable, Callable

from holdfast.api.errors import ApiError
from holdfast.api.identity import MEMBER_PREFIX, MEMBERS, Identity, for_member
from holdfast.api.tls import keys
from holdfast.api.transport import server as transport
from holdfast.api.transport import tls_contexts
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.access.ca import CertificateAuthority, RenewalWindow
from holdfast.control.raft.wire.transport import PeerRejectedError

CLOCK_SKEW_S = 3600.0
"""How far certificates are backdated, to allow for clock skew between control nodes."""
BOUNDS = transport.GrpcServerLimits(streams=64, request_bytes=64 << 20)
"""The limits of the gRPC server for Raft messages."""

Authenticate = Callable[[ServerCall], Awaitable[Identity]]


class PeerCredentials:
    """This member's client certificate.

    `member` returns this control node's member ID. It is not called until a certificate is needed.
    """

    def __init__(self, ca: CertificateAuthority, member: Callable[[], int]) -> None:
        self._ca = ca
        self._member = member
        self._certificate_and_key: tuple[bytes, bytes] | None = None
        self._window = RenewalWindow()

    def current(self) -> ssl.SSLContext:
        """Return the TLS context for a new connection, renewing the certificate if it is due."""
        if self._certificate_and_key is None or not self._window.is_open(self._ca):
            key = keys.new()
            lifetime_s = self._ca.lifetimes.server_s + CLOCK_SKEW_S
            identity = for_member(self._member())
            backdated = dataclasses.replace(self._ca, clock=lambda: self._ca.clock() - CLOCK_SKEW_S)
            pem = backdated.issue_client(identity, key.public_key(), lifetime_s)
            self._certificate_and_key = pem, keys.to_pem(key)
            self._window = self._ca.renewal_window()
        return tls_contexts.client_context(self._ca.pem, *self._certificate_and_key)


def make_peer_identifier(
    authenticate: Authenticate,
) -> Callable[[ServerCall], Awaitable[int]]:
    """Return the function with which the Raft transport finds a caller's member ID.

    It reads the ID from the caller's certificate, and raises PeerRejectedError if the caller is not
    a control node.
    """

    async def member_of(context: ServerCall) -> int:
        try:
            caller = await authenticate(context)
        except ApiError as error:
            raise PeerRejectedError(error.message) from None
        if MEMBERS not in caller.groups:
            raise PeerRejectedError(f'"{caller.name}" is not a control node')
        return int(caller.name.removeprefix(MEMBER_PREFIX), 16)

    return member_of


async def listen(
    address: str, tls: ssl.SSLContext, handler: ServiceHandler
) -> transport.GrpcServer:
    """Start serving other members on an address. Raises OSError."""
    server = transport.GrpcServer(BOUNDS)
    server.add_services([handler])
    await server.listen(address, tls)
    return server
