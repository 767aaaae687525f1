"""Sign and verify the bearer tokens with which the members of a federation call each other.

Members share no secret. Each signs its own tokens with a key that is derived from its CA's, and the
others find the public key in its FederationMember. A token names the one member that it is for, so
that its receiver cannot use it elsewhere:

    hff1.<federation ID>.<name of the caller>.<JSON Web Token>
"""

from __future__ import annotations

import contextlib
import hmac
from collections.abc import Callable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from holdfast.api.client import cluster_ids
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import federation
from holdfast.api.federation.v1.federation_pb2 import FederationMember
from holdfast.api.identity import Identity
from holdfast.api.tls import jwt, keys

if TYPE_CHECKING:
    from holdfast.control.access.attributes import AuthorizerCache
    from holdfast.control.access.ca import CertificateAuthority

TOKEN_PREFIX = "hff1."  # noqa: S105
LIFETIME_S = 3600
"""How long a token is valid. The members' clocks may differ by almost as much."""
RENEW_AFTER_S = 300
VERIFIED_MAX = 256
"""The size of the cache of verified signatures."""
_NOT_LISTED = "the caller is not in this cluster's list of federation members"


def signing_key(ca: CertificateAuthority) -> keys.PrivateKey:
    """Return the cluster's key, which all its control nodes and its restored copies derive."""
    return ca.derive("federation").key


def verification_keys(ca: CertificateAuthority) -> list[str]:
    """Return the public keys that other members must accept: two while the CA is rotated."""
    return [
        keys.public_to_pem(key.public_key()).decode() for key in ca.derive("federation").keyring
    ]


def accepted_keys(member: FederationMember) -> tuple[str, ...]:
    """Return the public keys with which a member may sign."""
    return tuple(member.spec.signingKeys) or (member.spec.publicKey,)


def sign_join(key: keys.PrivateKey, name: str, token_id: str) -> str:
    """Return the signature by which a cluster that joins as `name` shows that it has its key."""
    return jwt.TokenSigner(key).sign({"iss": name, "join": token_id})


def verify_join(signature: str, public_key: str, name: str, token_id: str) -> None:
    """Raise ApiError (Unauthorized) unless the owner of a valid `public_key` made the signature.

    Every member knows the others' public keys, so naming one must not suffice to replace a member.
    """
    with contextlib.suppress(ApiError):
        if _verify(signature, public_key) == {"iss": name, "join": token_id}:
            return
    raise _unauthorized_error(f'the cluster has not proved that it holds the key of "{name}"')


class MemberTokenSource:
    """Issues this cluster's tokens for one other member. `clock` returns Unix seconds."""

    def __init__(
        self,
        key: keys.PrivateKey,
        clock: Callable[[], float],
        *,
        federation_id: str,
        name: str,
        cluster_id: str,
        audience: str,
    ) -> None:
        self._signer = jwt.TokenSigner(key)
        self._clock = clock
        self._prefix = f"Bearer {TOKEN_PREFIX}{federation_id}.{name}."
        self._claims = {"iss": name, "aud": f"{federation_id}/{audience}", "cluster": cluster_id}
        self._header, self._issued_at = "", 0

    def authorization(self) -> str:
        """Return the value of the `authorization` header."""
        now = int(self._clock())
        if not self._header or not 0 <= now - self._issued_at < RENEW_AFTER_S:
            token = self._signer.sign({**self._claims, "exp": now + LIFETIME_S})
            self._header, self._issued_at = self._prefix + token, now
        return self._header


class MemberTokenVerifier:
    """Verifies the tokens of other members against the FederationMembers in the cache."""

    def __init__(self, view: AuthorizerCache, clock: Callable[[], float]) -> None:
        self._view = view
        self._clock = clock
        self._verified_claims = lru_cache(maxsize=VERIFIED_MAX)(_verify)

    def identify(self, token: str) -> Identity:
        """Return the identity of the member that sent a token. Raises ApiError (Unauthorized)."""
        if name := self.listed_member(token):
            return federation.identity_of(name)
        raise _unauthorized_error(_NOT_LISTED)

    def check_revocation(self, token: str, view: AuthorizerCache) -> None:
        """Raise ApiError if the sender of a token that was once valid is no longer a member."""
        if not self._listed_member(token, view, may_be_expired=True):
            raise _unauthorized_error(_NOT_LISTED)

    def listed_member(self, token: str) -> str:
        """Return the name of the member that sent a token, or "" if this cluster does not list it.

        An unlisted caller has only shown that it knows the federation's ID. Raises ApiError
        (Unauthorized) if it does not, or if a listed member's token is not valid here and now.
        """
        return self._listed_member(token, self._view, may_be_expired=False)

    def _listed_member(self, token: str, view: AuthorizerCache, *, may_be_expired: bool) -> str:
        federation_id, _, rest = token.removeprefix(TOKEN_PREFIX).partition(".")
        name, _, signed = rest.partition(".")
        own_entries = view.by_index(federation.RESOURCE, federation.LOCAL_INDEX, "true")
        local = own_entries[0].message if own_entries else None
        if (
            local is None
            or local.metadata.HasField("deletionTimestamp")
            or not hmac.compare_digest(
                federation_id.encode(errors="replace"), local.spec.membership.federationID.encode()
            )
        ):
            raise _unauthorized_error("the cluster is not a member of the caller's federation")
        entry = view.get(federation.RESOURCE, "", name)
        if entry is None or name == local.metadata.name:
            return ""
        caller = entry.message
        try:
            claims = self._verified_claims(signed, *accepted_keys(caller))
        except ApiError:
            return ""  # Another cluster may have taken the name of a removed one.
        audience = f"{federation_id}/{local.metadata.name}"
        if claims.get("iss") != name or claims.get("aud") != audience:
            raise _unauthorized_error("the federation token is meant for another cluster")
        expires_at, now = claims.get("exp"), self._clock()
        is_current = isinstance(expires_at, int) and now < expires_at < now + 2 * LIFETIME_S
        if not is_current and not may_be_expired:
            raise _unauthorized_error(
                "the federation token has expired or is not valid yet: check both clusters' clocks"
            )
        is_replaced = cluster_ids.is_replaced_by(str(claims.get("cluster")), caller.spec.clusterID)
        return "" if is_replaced else name


def _verify(token: str, public_key: str, *other_keys: str) -> Mapping[str, Any]:
    for other in other_keys:
        with contextlib.suppress(ApiError):
            return _verify(token, other)
    return jwt.verify(token, keys.public_from_pem(public_key.encode()))


def _unauthorized_error(message: str) -> ApiError:
    return ApiError(Reason.UNAUTHORIZED, message)
