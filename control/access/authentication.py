"""Authenticate API requests by client certificate, certificate assertion or bearer token.

On the mutual TLS listener, the identity comes from the connection's certificate, whose chain TLS
has verified. On the token listener, it comes from the call's metadata: a certificate assertion, a
service account token, a dashboard session, a token of a feature's own, or a token from a trusted
OIDC issuer. A certificate assertion is a client certificate sent in a header, with a short-lived
signature that proves possession of its key.

Each certificate is fully verified once and then cached. Expiry and revocation are checked on every
call, because a connection can outlive both.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable
from dataclasses import replace
from functools import partial

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import MEMBERS, Identity, for_node, with_authenticated_group
from holdfast.api.tls import assertion, certificates
from holdfast.api.tls.certificates import Certificate
from holdfast.control.access import long_running, plugins, trust
from holdfast.control.access.attributes import AuthorizerCache
from holdfast.control.access.ca import CertificateAuthority
from holdfast.control.access.dashboard_sessions import (
    TOKEN_PREFIX,
    CertifiedUser,
    DashboardSessions,
)
from holdfast.control.access.impersonation import impersonate
from holdfast.control.access.oidc.authenticator import OidcAuthenticator
from holdfast.control.access.request_credentials import RequestCredentials, canonical_authorization
from holdfast.control.access.revocations import RESOURCE as REVOCATIONS
from holdfast.control.access.revocations import Revocations
from holdfast.control.access.service_accounts import ServiceAccountTokens
from holdfast.control.audit import recording

CACHE_SIZE = 16_384
"""The maximum number of cached callers (about 1.5 KiB each). The oldest is evicted first."""
VERIFICATIONS_AT_ONCE = 64
"""The most new assertions that one iteration of the event loop verifies, in order of arrival.

They take turns as TLS handshakes do, so that thousands of reconnecting nodes stall no other call.
"""


USERS_MAX = 1000
"""How many users' certificates are remembered for warnings. The oldest is dropped first."""
SHORT_LIVED_S = 30 * 86400
"""A certificate with at most this lifetime is assumed to be renewed automatically."""
BEARER = "Bearer "
"""The prefix of a token in the `authorization` header."""
_SESSION = BEARER + TOKEN_PREFIX


class Authenticator:
    """Determines the identity of callers. The API servers use `authenticate`."""

    def __init__(
        self,
        ca_certificate: Certificate,
        revocations: Revocations,
        clock: Callable[[], float],
        accounts: ServiceAccountTokens,
        view: AuthorizerCache,
        oidc: OidcAuthenticator | None = None,
        sessions: DashboardSessions | None = None,
    ) -> None:
        """Create the authenticator, given the CA certificate that signs all client certificates.

        `accounts` verifies service account tokens. `view` is the cache, which has the RBAC rules
        for impersonation. The OIDC authenticator is None if no issuers are configured.
        """
        self._view = view
        self._oidc = oidc
        self._sessions = sessions
        self._accounts = accounts
        self._feature_tokens = {
            BEARER + prefix: create(view, clock)
            for prefix, create in plugins.registered().tokens.items()
        }
        self._trust = trust.initial(ca_certificate)
        self._users: dict[str, Certificate] = {}
        self._revocations = revocations
        self._clock = clock
        self._cache: OrderedDict[bytes | str, CertifiedUser] = OrderedDict()
        self._verifications = asyncio.Semaphore(VERIFICATIONS_AT_ONCE)

    def follow(self, ca: CertificateAuthority) -> None:
        """Accept the certificates of exactly the CAs that `ca` trusts, now and after a rotation."""

        def update() -> None:
            self._trust = ca.trust
            self._cache.clear()

        ca.listeners.append(update)
        update()

    async def authenticate(self, credentials: RequestCredentials) -> Identity:
        """Return the effective identity: the caller's, or that of the user it impersonates.

        Raises ApiError. The reason is Unauthorized if the credentials are missing, ambiguous,
        expired, revoked or from another cluster, and Forbidden if the impersonation is not allowed.
        """
        presented = _select_credential(credentials)
        credential = self._resolve_session(presented)
        if self._oidc and isinstance(credential, str) and _is_from(self._oidc, credential):
            token = credential.removeprefix(BEARER)
            caller = with_authenticated_group(await self._oidc.identify(token))
        elif _is_assertion(credential) and credential not in self._cache:
            async with self._verifications:
                await asyncio.sleep(0)
                caller = self._identify(credential)
        else:
            caller = self._identify(credential)
        recording.record_user(caller, None)
        # Later credentials are the same again, or those of a client whose connection a node relays.
        if (request := long_running.current_request()) is not None and not request.checks:
            self._monitor(request, presented)
            if credential != presented:
                self._monitor(request, credential)
        if not credentials.impersonation:
            return caller
        impersonated = impersonate(caller, credentials.impersonation, self._view)
        recording.record_user(caller, impersonated)
        if request is not None:
            request.require("impersonate", partial(impersonate, caller, credentials.impersonation))
        return replace(impersonated, impersonator=caller.name)

    def _resolve_session(self, credential: bytes | str) -> bytes | str:
        """Return the header of the token that a session stands for, or else the credential."""
        if self._sessions and isinstance(credential, str) and credential.startswith(_SESSION):
            found = self._sessions.find(credential.removeprefix(BEARER))
            if isinstance(found, str):
                return BEARER + found
        return credential

    def _monitor(self, request: long_running.MonitoredRequest, credential: bytes | str) -> None:
        """Make a long-running request depend on the valid credential with which it began.

        Expiry is not a revocation: a shell may outlive a token, and the credential with which a
        follower forwarded it. An OIDC issuer cannot revoke its tokens.
        """
        token = credential.removeprefix(BEARER) if isinstance(credential, str) else ""
        if isinstance(credential, bytes) or not credential.startswith(BEARER):
            request.require(
                "certificate", partial(self._check_certificate, self._cache[credential])
            )
            request.require("issuer", partial(self._check_issuer, credential, self._trust))
        elif credential.startswith(_SESSION):
            request.require("session", partial(self._check_session, token))
        elif issuer := self._feature_authenticator(credential):
            request.require("token", partial(issuer.check_revocation, token))
        elif not (self._oidc and _is_from(self._oidc, credential)):
            request.require("token", partial(self._accounts.check_bound_objects, token))

    def _feature_authenticator(self, header: str) -> plugins.TokenAuthenticator | None:
        for prefix, authenticator in self._feature_tokens.items():
            if header.startswith(prefix):
                return authenticator
        return None

    def _check_certificate(self, caller: CertifiedUser, view: AuthorizerCache) -> None:
        name, node = caller.identity.name, caller.identity.gateway
        names = (name, for_node(node).name) if node else (name,)
        rows = [view.get(REVOCATIONS, "", name) for name in names]
        if any(rows) and (error := self._revocation_error(caller)) is not None:
            raise error

    def _check_issuer(
        self, credential: bytes | str, verified_with: trust.TrustBundle, view: AuthorizerCache
    ) -> None:
        view.get(*trust.KEY)  # Retiring a CA writes this row.
        if any(ca not in self._trust.certificates for ca in verified_with.certificates):
            self._require_issuer(_certificate_in(credential))

    def _require_issuer(self, certificate: Certificate) -> None:
        if certificate.issuer_among(self._trust.certificates) is None:
            name = certificate.identity.name
            raise _unauthorized_error(f'the certificate of "{name}" is from a CA that was retired')

    def _check_session(self, token: str, view: AuthorizerCache) -> None:
        assert self._sessions is not None, "the session was verified"
        view.get(*self._sessions.key_of(token))  # Signing out deletes this row.
        if isinstance(user := self._sessions.find(token), CertifiedUser):
            self._check_certificate(user, view)

    def identify(self, credentials: RequestCredentials) -> Identity:
        """Return the identity in credentials that this cluster issued, ignoring impersonation.

        Raises ApiError (Unauthorized).
        """
        return self._identify(self._resolve_session(_select_credential(credentials)))

    def _identify(self, credential: bytes | str) -> Identity:
        if isinstance(credential, str) and credential.startswith(BEARER):
            if issuer := self._feature_authenticator(credential):
                return issuer.identify(credential.removeprefix(BEARER))
            if not credential.startswith(_SESSION):
                # Not cached here, because the token is invalid once its bound object is deleted.
                return self._accounts.identify(credential.removeprefix(BEARER)).identity
        now = self._clock()
        caller = self._cache.get(credential) or self._verify_and_cache(credential, now)
        if now >= caller.valid_until:
            raise _unauthorized_error(
                f'the certificate or assertion of "{caller.identity.name}" has expired'
            )
        if (error := self._revocation_error(caller)) is not None:
            raise error
        return caller.identity

    def revoked(self, credentials: RequestCredentials) -> ApiError | None:
        """Return an error if the certificate of a call in progress has been revoked, or else None.

        A call whose certificate has merely expired may finish. A session that has ended counts as
        revoked, because its certificate is no longer known. So does a feature's token that is no
        longer valid.
        """
        token = bearer_token(credentials)
        if issuer := self._feature_authenticator(BEARER + token):
            try:
                issuer.identify(token)
            except ApiError as error:
                return error
            return None
        try:
            if is_session(credentials) and self._resolve_session(BEARER + token) != BEARER + token:
                return None  # It stands for a token, and not for a certificate.
            caller = self.certified_user(credentials)
        except ApiError as error:
            # Any other call was rejected, or needs no credentials.
            return error if is_session(credentials) else None
        return self._revocation_error(caller)

    def certified_user(self, credentials: RequestCredentials) -> CertifiedUser:
        """Return the owner of a certificate, assertion or session. Raises ApiError for others.

        Only `authenticate` checks that the certificate is neither expired nor revoked.
        """
        credential = _select_credential(credentials)
        return self._cache.get(credential) or self._verify_and_cache(credential, self._clock())

    def first_user_expiry(self) -> float | None:
        """Return when the first of the users' client certificates that were seen here expires.

        Only each user's newest certificate counts, and only while it is valid. Certificates that
        are short-lived by design, such as those of nodes, do not. Any thread may call this.
        """
        expiries: dict[str, float] = {}
        for credential, caller in list(self._cache.items()):
            name, lifetime_s = caller.identity.name, caller.valid_until - caller.issued_at_ms / 1000
            if isinstance(credential, bytes) and lifetime_s > SHORT_LIVED_S:
                expiries[name] = max(caller.valid_until, expiries.get(name, 0))
        now = self._clock()
        return min((expiry for expiry in expiries.values() if expiry > now), default=None)

    def _revocation_error(self, caller: CertifiedUser) -> ApiError | None:
        """Return an error if the certificate is revoked. A gateway's is revoked with its node's."""
        name, issued_at_ms = caller.identity.name, caller.issued_at_ms
        node = caller.identity.gateway
        if node and self._revocations.is_revoked(for_node(node).name, issued_at_ms):
            name = for_node(node).name
        elif not self._revocations.is_revoked(name, issued_at_ms):
            return None
        step = "join again" if node or caller.identity.node else "get a new kubeconfig"
        return _unauthorized_error(f'the certificate of "{name}" was revoked: {step}')

    def _verify_and_cache(self, credential: bytes | str, now: float) -> CertifiedUser:
        """Verify a client certificate (bytes) or a header (str), and cache the result.

        A session is not cached, because its user can end it.
        """
        if isinstance(credential, bytes):
            certificate = certificates.from_pem(credential)
            valid_until = certificate.not_after
            if self._trust.generation:  # TLS may have verified it before its CA was retired.
                self._require_issuer(certificate)
            self._note_user(certificate)
        elif credential.startswith(_SESSION):
            if self._sessions is None:
                raise _unauthorized_error("the dashboard is disabled, and its sessions with it")
            if isinstance(user := self._sessions.find(credential.removeprefix(BEARER)), str):
                raise _unauthorized_error("this dashboard session stands for no certificate")
            return user
        else:
            parsed_assertion = assertion.parse(credential)
            certificate, (first, *others) = parsed_assertion.certificate, self._trust.certificates
            parsed_assertion.verify(certificate.issuer_among(others) or first, now)
            valid_until = min(parsed_assertion.expires_at, certificate.not_after)
        if not certificate.identity.name:
            raise _unauthorized_error("the certificate has no common name")
        caller = CertifiedUser(
            with_authenticated_group(certificate.identity), certificate.issued_at_ms, valid_until
        )
        if len(self._cache) >= CACHE_SIZE:
            self._cache.popitem(last=False)
        self._cache[credential] = caller
        return caller

    def _note_user(self, certificate: Certificate) -> None:
        """Remember a user's best certificate: that of the newest CA, and then the longest-lived."""
        identity = certificate.identity
        if identity.node or identity.gateway or MEMBERS in identity.groups:
            return
        known = self._users.pop(identity.name, certificate)
        if len(self._users) >= USERS_MAX:
            del self._users[next(iter(self._users))]
        issuer = self._trust.issuer.x509.subject
        self._users[identity.name] = max(
            certificate, known, key=lambda item: (item.x509.issuer == issuer, item.not_after)
        )

    def user_certificates(self) -> list[Certificate]:
        """Return the best certificate of each user who was seen here, if it is still accepted."""
        issuers = [ca.x509.subject for ca in self._trust.certificates]
        return [
            certificate
            for name, certificate in self._users.items()
            if self._clock() < certificate.not_after
            and certificate.x509.issuer in issuers
            and not self._revocations.is_revoked(name, certificate.issued_at_ms)
        ]


def presented_certificate(credentials: RequestCredentials) -> Certificate | None:
    """Return the certificate of an authenticated caller, or None if it has sent a token."""
    return None if bearer_token(credentials) else _certificate_in(_select_credential(credentials))


def _certificate_in(credential: bytes | str) -> Certificate:
    if isinstance(credential, bytes):
        return certificates.from_pem(credential)
    return assertion.parse(credential).certificate


def bearer_token(credentials: RequestCredentials) -> str:
    """Return the bearer token in a request's credentials, or "" if it has none."""
    header = canonical_authorization(credentials.authorization or "")
    return header.removeprefix(BEARER) if header.startswith(BEARER) else ""


def is_session(credentials: RequestCredentials) -> bool:
    """Return whether the credentials have the form of a dashboard session's token."""
    return bearer_token(credentials).startswith(TOKEN_PREFIX)


def _is_assertion(credential: bytes | str) -> bool:
    return isinstance(credential, str) and credential.startswith(assertion.SCHEME)


def _is_from(oidc: OidcAuthenticator, header: str) -> bool:
    """Return whether an `authorization` header has a token of a trusted OIDC issuer."""
    return header.startswith(BEARER) and oidc.knows(header.removeprefix(BEARER))


def _select_credential(credentials: RequestCredentials) -> bytes | str:
    """Return the connection's certificate or the `authorization` header.

    Exactly one must be set.
    """
    header = credentials.authorization
    if credentials.certificate and header is None:
        return credentials.certificate
    if credentials.certificate:
        raise _unauthorized_error(
            "this connection has a client certificate: send the `authorization` of another "
            "identity over a connection without one"
        )
    if header is None:
        raise _unauthorized_error(
            "no client certificate: use the mutual-TLS listener, or join the cluster"
        )
    header = canonical_authorization(header)
    if not header.startswith((assertion.SCHEME, BEARER)):
        schemes = f'"{assertion.SCHEME.strip()}" or "{BEARER.strip()}"'
        raise _unauthorized_error(f"`authorization` must begin with {schemes}")
    return header


def _unauthorized_error(message: str) -> ApiError:
    return ApiError(Reason.UNAUTHORIZED, message)
