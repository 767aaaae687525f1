"""The Access service: join tokens, joining, certificate renewal and revocation, and key rotation.

Join and JoinControl are authenticated by a join token alone. Join grants the node name that the
machine asks for, even that of an existing Node (a reinstalled machine), unless another machine
holds that node's session: two machines with one name would fight over its pods. Renew certifies
only the caller's own identity, and CertifyGateway only the gateway on the calling node. Reinstate
is authenticated by the key of a node's expired certificate. The other methods are for
administrators.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

import structlog

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import ADMINS, NODE_PREFIX, Identity, for_gateway, for_node
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.rpc.v1 import cluster_pb2 as wire
from holdfast.api.tls import assertion, certificates
from holdfast.api.tls.certificates import Certificate
from holdfast.api.transport.handlers import ServiceHandler
from holdfast.api.transport.servercall import ServerCall
from holdfast.control.access import authorize
from holdfast.control.access.authentication import is_session, presented_certificate
from holdfast.control.access.ca import REQUEST_BYTES_MAX, CertificateAuthority, SecureRandom
from holdfast.control.access.join_limiter import JoinRateLimiter
from holdfast.control.access.join_tokens import JoinTokens, TokenRow
from holdfast.control.access.node_certificates import NodeCertificateLedger
from holdfast.control.access.revocations import Revocations
from holdfast.control.rpc.control_join import ControlJoinHandler
from holdfast.control.rpc.interceptors import (
    Authenticate,
    credentials_from_context,
    leader_only,
    unary,
)
from holdfast.control.verbs.verbs import RequireLeader, always_leader

NAME = "holdfast.api.rpc.v1.Access"
TOKENS = "jointokens.holdfast.dev"
CERTIFICATES = "certificates.holdfast.dev"
ENCRYPTION = "encryptionkeys.holdfast.dev"
"""TOKENS, CERTIFICATES and ENCRYPTION are the resource names by which calls are authorized.

They are not API objects.
"""

NODE_NAME = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")
"""A DNS-1123 subdomain. Its length is limited by the certificate's subject."""

_log = structlog.get_logger()


@dataclass(frozen=True)
class AccessDependencies:
    """The dependencies of the Access service."""

    ca: CertificateAuthority
    tokens: JoinTokens
    revocations: Revocations
    authenticate: Authenticate
    connected: Callable[[str], bool]
    """Returns whether a node has an open session."""
    endpoints: Callable[[], tuple[str, ...]]
    """Returns the host:port addresses of all control nodes' mutual TLS listeners."""
    control_join: ControlJoinHandler | None = None
    """Adds control nodes, or None if none can be added."""
    require: RequireLeader = always_leader
    """Raises ApiError unless this control node is the leader."""
    rotate: Callable[[], Awaitable[int]] | None = None
    """Switches to a new encryption key and returns its number.

    It is None if encryption at rest is not enabled.
    """
    node_labels: Callable[[str], Mapping[str, str]] = lambda _node: {}
    """Returns the labels of a Node, or none if it does not exist."""
    ledger: NodeCertificateLedger | None = None
    """Without it, no expired certificate is renewed."""
    is_pod_address: Callable[[str], bool] = lambda _address: False
    """Returns whether an IP address is in the cluster's pod ranges."""


class AccessService:
    """Implements holdfast.api.rpc.v1.Access.

    It is served both on the mutual TLS listener and on the one that accepts tokens instead of
    client certificates.
    """

    def __init__(
        self, deps: AccessDependencies, clock: Callable[[], float], rng: SecureRandom
    ) -> None:
        self._deps = deps
        self._clock = clock
        self._rng = rng
        self._attempts = JoinRateLimiter()

    def handler(self) -> ServiceHandler:
        """Return the handler to register with the gRPC server."""
        methods: tuple[tuple[str, Any, Callable[..., Any]], ...] = (
            ("CreateToken", wire.CreateTokenRequest, self.create_token),
            ("ListTokens", wire.ListTokensRequest, self.list_tokens),
            ("RevokeToken", wire.RevokeTokenRequest, self.revoke_token),
            ("RevokeCertificate", wire.RevokeCertificateRequest, self.revoke_certificate),
            ("RotateKey", wire.RotateKeyRequest, self.rotate_key),
        )
        authenticate, require = self._deps.authenticate, self._deps.require
        handlers = {
            name: unary(f"Access/{name}", authenticate, request, leader_only(require, method))
            for name, request, method in methods
        }
        renewals: dict[str, Callable[..., Any]] = {
            "Renew": lambda request, caller: self.renew(request, *caller),
            "CertifyGateway": lambda request, caller: self.certify_gateway(request, caller[0]),
        }
        for name, certify in renewals.items():
            handlers[name] = unary(
                f"Access/{name}",
                _with_own_credentials(authenticate),
                wire.RenewRequest,
                leader_only(require, certify),
            )
        for name, request, method in (
            ("Join", wire.JoinRequest, self.join),
            ("JoinControl", wire.JoinControlRequest, self.join_control),
            ("Reinstate", wire.ReinstateRequest, self.reinstate),
        ):
            handlers[name] = unary(
                f"Access/{name}", peer_identity, request, leader_only(require, method)
            )
        return ServiceHandler(NAME, handlers)

    async def join(self, request: wire.JoinRequest, caller: Identity) -> wire.JoinReply:
        """Issue a node certificate in exchange for a join token.

        `caller` is not authenticated: its name is only the peer's network address.
        """
        host = caller.name
        token, name = self._check_token(request, host), request.node_name
        if token.node not in ("", name):
            raise ApiError(Reason.UNAUTHORIZED, f'this join token admits only "{token.node}"')
        if not NODE_NAME.fullmatch(name):
            message = f'node_name "{name[:253]}" is not a valid name: write it like "worker-1"'
            raise ApiError(Reason.BAD_REQUEST, message)
        if self._deps.connected(name):
            message = f'node "{name}" is already connected: give this machine another name'
            raise ApiError(Reason.CONFLICT, message, "nodes", name)
        certificate_pem = self._issuer_for(request).certify(for_node(name), request.csr_pem)
        # Redeem the token last, so that a failed request does not use it up.
        await self._deps.tokens.redeem(request.token_id, request.token_secret)
        if ledger := self._deps.ledger:
            await ledger.record_join(certificates.from_pem(certificate_pem))
        _log.info("node_joined", node=name, host=host, token_id=request.token_id)
        reply = self._reply(certificate_pem)
        reply.tunnelled = self._deps.is_pod_address(address_of(caller))
        return reply

    async def join_control(
        self, request: wire.JoinControlRequest, caller: Identity
    ) -> wire.JoinControlReply:
        """Add a control node in exchange for a control token.

        `caller` is not authenticated: its name is only the peer's network address.
        """
        self._check_token(request, caller.name, control=True)
        if self._deps.control_join is None:
            message = "this cluster uses an external store: start the control node with --store"
            raise ApiError(Reason.METHOD_NOT_ALLOWED, message)
        return await self._deps.control_join.join(request, address_of(caller))

    def _check_token(
        self,
        request: wire.JoinRequest | wire.JoinControlRequest,
        host: str,
        *,
        control: bool = False,
    ) -> TokenRow:
        """Check a join token, and rate-limit failures by host. Raises ApiError.

        Call this before any other work, so that a caller without a valid token learns nothing.
        """
        now = self._clock()
        if wait_s := self._attempts.wait_s(host, now):
            message = f"too many failed joins: try again in {wait_s} s"
            raise ApiError(Reason.TOO_MANY_REQUESTS, message, retry_after_s=wait_s)
        try:
            token, _ = self._deps.tokens.check(
                request.token_id, request.token_secret, control=control
            )
        except ApiError:
            self._attempts.record_failure(host, now)
            _log.warning("join_refused", host=host, token_id=request.token_id[:6])
            raise
        return token

    async def renew(
        self, request: wire.RenewRequest, identity: Identity, used: Certificate | None = None
    ) -> wire.JoinReply:
        """Issue the caller's own certificate, `used`, again for a new key.

        Only nodes and administrators get more time. Other users' credentials are meant to expire,
        so they can only exchange one of the old CA for an equal one during a rotation.
        """
        gets_more_time = identity.node or ADMINS in identity.groups
        is_outdated = (
            used and not identity.gateway and not used.issued_by(self._deps.ca.trust.issuer)
        )
        if not gets_more_time and not is_outdated:
            message = (
                f'"{identity.name}" cannot renew its credentials: '
                "request a new certificate with a CertificateSigningRequest"
            )
            raise ApiError(Reason.FORBIDDEN, message)
        ca = self._issuer_for(request)
        if used and not gets_more_time:
            issued_at = used.issued_at_ms // 1000
            lifetimes = replace(ca.lifetimes, admin_s=used.not_after - issued_at)
            ca = replace(ca, clock=lambda: used.issued_at_ms / 1000, lifetimes=lifetimes)
        certificate_pem = ca.certify(identity, request.csr_pem)
        if identity.node and used and (ledger := self._deps.ledger):
            await ledger.record_renewal(used, certificates.from_pem(certificate_pem))
        return self._reply(certificate_pem)

    async def reinstate(self, request: wire.ReinstateRequest, caller: Identity) -> wire.JoinReply:
        """Renew a node's certificate whatever its dates, if the node is still the same member.

        `caller` is not authenticated: its name is only the peer's network address. Failures are not
        rate-limited, because nothing can be guessed, and they cost less than the TLS handshake.
        """
        deps = self._deps
        if deps.ledger is None:
            raise ApiError(Reason.METHOD_NOT_ALLOWED, "expired certificates are not renewed here")
        if request.ByteSize() > REQUEST_BYTES_MAX:
            message = f"the request is larger than {REQUEST_BYTES_MAX} bytes"
            raise ApiError(Reason.BAD_REQUEST, message)
        used = certificates.from_pem(request.certificate_pem, "certificate_pem")
        node = used.identity.node
        if not (
            node
            and used.issuer_among(deps.ca.trust.certificates)
            and assertion.is_reinstatement_signed(used, request.csr_pem, request.signature)
        ):
            message = "the request is not signed by a node of this cluster: join with a token"
            raise ApiError(Reason.UNAUTHORIZED, message)
        why = deps.ledger.rejection(used, self._clock(), is_connected=deps.connected(node))
        if deps.revocations.is_revoked(used.identity.name, used.issued_at_ms):
            why = "its certificate was revoked"
        if why:
            message = f'node "{node}" cannot return, because {why}: join again with a token'
            raise ApiError(Reason.UNAUTHORIZED, message)
        renewal = wire.RenewRequest(csr_pem=request.csr_pem, accepts_bundle=True)
        reply = await self.renew(renewal, for_node(node), used)
        _log.warning("node_reinstated", node=node, host=caller.name)
        return reply

    def _issuer_for(self, request: wire.JoinRequest | wire.RenewRequest) -> CertificateAuthority:
        """Return the CA that signs. Without `accepts_bundle`, that is the one the caller trusts."""
        ca = self._deps.ca
        return ca if request.accepts_bundle else ca.only(ca.certificate)

    async def certify_gateway(
        self, request: wire.RenewRequest, identity: Identity
    ) -> wire.JoinReply:
        """Issue a certificate for the gateway on the calling node."""
        node = identity.node
        if not node or self._deps.node_labels(node).get(GATEWAY_NODE_LABEL) != "true":
            message = f'"{identity.name}" is not a node with the label {GATEWAY_NODE_LABEL}=true'
            raise ApiError(Reason.FORBIDDEN, message)
        return self._reply(self._issuer_for(request).certify(for_gateway(node), request.csr_pem))

    async def create_token(
        self, request: wire.CreateTokenRequest, identity: Identity
    ) -> wire.CreateTokenReply:
        """Create a join token."""
        authorize(identity, "create", TOKENS)
        token = await self._deps.tokens.create(
            request.lifetime_s, request.description, request.uses, control=request.control
        )
        return wire.CreateTokenReply(token=str(token), id=token.id)

    async def list_tokens(
        self, _request: wire.ListTokensRequest, identity: Identity
    ) -> wire.ListTokensReply:
        """List the valid join tokens, without their secrets."""
        authorize(identity, "list", TOKENS)
        reply = wire.ListTokensReply()
        for row in await self._deps.tokens.valid():
            reply.tokens.add(
                id=row.id,
                description=row.description,
                expires_at_s=row.expires_at_s,
                uses_left=row.uses_left,
                control=row.control,
                federation=row.federation,
            )
        return reply

    async def revoke_token(
        self, request: wire.RevokeTokenRequest, identity: Identity
    ) -> wire.RevokeTokenReply:
        """Revoke a join token immediately."""
        authorize(identity, "delete", TOKENS, name=request.id)
        await self._deps.tokens.revoke(request.id)
        return wire.RevokeTokenReply()

    async def revoke_certificate(
        self, request: wire.RevokeCertificateRequest, identity: Identity
    ) -> wire.RevokeCertificateReply:
        """Revoke an identity's certificates that are at least `older_than_s` seconds old."""
        authorize(identity, "delete", CERTIFICATES, name=request.identity)
        if not request.identity:
            message = 'identity is missing: write "system:node:NAME"'
            raise ApiError(Reason.BAD_REQUEST, message)
        issued_before = self._clock() - max(0, request.older_than_s)
        request_id = self._rng.getrandbits(128).to_bytes(16, "big")
        await self._deps.revocations.revoke(request.identity, issued_before, request_id)
        node, ledger = request.identity.removeprefix(NODE_PREFIX), self._deps.ledger
        if ledger and node != request.identity and request.older_than_s <= 0:
            await ledger.record_revocation(node)
        _log.warning("certificates_revoked", identity=request.identity, by=identity.name)
        return wire.RevokeCertificateReply()

    async def rotate_key(
        self, _request: wire.RotateKeyRequest, identity: Identity
    ) -> wire.RotateKeyReply:
        """Encrypt sensitive resources with a new key from now on."""
        authorize(identity, "create", ENCRYPTION)
        if self._deps.rotate is None:
            raise ApiError(Reason.METHOD_NOT_ALLOWED, "encryption at rest is not enabled")
        return wire.RotateKeyReply(key=await self._deps.rotate())

    def _reply(self, certificate_pem: bytes) -> wire.JoinReply:
        return wire.JoinReply(
            certificate_pem=certificate_pem,
            ca_pem=self._deps.ca.pem,
            endpoints=self._deps.endpoints(),
        )


async def peer_identity(context: ServerCall) -> Identity:
    """Identify a joining caller by its address without the port, such as "ipv4:10.0.0.1"."""
    return Identity(context.peer().rpartition(":")[0])


def address_of(caller: Identity) -> str:
    """Return the IP address in a result of `peer_identity`."""
    return caller.name.partition(":")[2].strip("[]")


def _with_own_credentials(
    inner: Authenticate,
) -> Callable[[ServerCall], Awaitable[tuple[Identity, Certificate | None]]]:
    """Wrap an authenticator so that it rejects impersonated requests and dashboard sessions.

    The certificate would stay valid after the permission to impersonate was withdrawn, or after the
    session has ended. The wrapper also returns the caller's certificate.
    """

    async def authenticate(context: ServerCall) -> tuple[Identity, Certificate | None]:
        credentials = credentials_from_context(context)
        if is_session(credentials):
            message = "a certificate cannot be renewed with a dashboard session"
            raise ApiError(Reason.FORBIDDEN, message)
        if credentials.impersonation:
            message = "a certificate cannot be renewed through impersonation"
            raise ApiError(Reason.FORBIDDEN, message)
        return await inner(context), presented_certificate(credentials)

    return authenticate
