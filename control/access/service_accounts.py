"""Issue and verify service account tokens, which are JWTs with the same claims as in Kubernetes.

The signing key is a row of the internal resource `~signingkeys`, so every control node and every
backup has it. If it is missing, it is created when a leader starts or a token is requested. During
a rotation the row holds two keys, of which the first signs.

A token is valid until it expires, and only while its service account and bound object exist. An
object counts as gone one minute after its deletionTimestamp, even if a finalizer keeps it.

The token in a Secret of type kubernetes.io/service-account-token never expires. It is valid while
that Secret holds it and its account exists.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import lru_cache
from typing import Any, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import (
    ACCOUNT_PREFIX,
    Identity,
    for_service_account,
    with_authenticated_group,
)
from holdfast.api.objects.storage.tokens import TOKEN_S
from holdfast.api.tls import jwt, keys, token_lifetimes
from holdfast.control.access.attributes import AuthorizerCache
from holdfast.control.access.ca import SecureRandom
from holdfast.control.store.commands import ABSENT, Commit, Key, StoreWrite
from holdfast.control.store.engine import Engine

RESOURCE = "~signingkeys"
KEY = Key(RESOURCE, "", "serviceaccounts")
ISSUER = "https://kubernetes.default.svc"
"""The issuer of the tokens. It is also the default audience, which means the cluster's API."""
LIFETIME_S_DEFAULT = 3600
LIFETIME_S_MIN = 600
LIFETIME_S_MAX = 1 << 32
EXTENDED_LIFETIME_S = 365 * 86400
"""How long a pod's default token is accepted, for programs that read the token file only once.

Such a token is requested for `TOKEN_S` seconds. That time goes into its `warnafter` claim.
"""
LEGACY_ISSUER = "kubernetes/serviceaccount"
"""The issuer of the tokens in Secrets."""
INVALID_SINCE = "kubernetes.io/legacy-token-invalid-since"
"""A Secret's label that disables its token."""
_LEGACY_CLAIM = "kubernetes.io/serviceaccount/"
DELETION_GRACE_S = 60.0
"""How long after an object's deletionTimestamp its tokens stay valid."""
VERIFIED_MAX = 4096
"""The size of the cache of verified tokens (about 5 KiB each).

A signature check takes 0.1 ms, which is a large part of a read. Expiry, audience and bound objects
are still checked on every request.
"""
BINDABLE_KINDS = {"Pod": "pods", "Secret": "secrets", "Node": "nodes"}
"""The kinds that a token can be bound to, with their resources."""


class BoundObject(NamedTuple):
    """The object that a token is bound to. The token becomes invalid when the object is gone."""

    kind: str
    """One of "Pod", "Secret" and "Node"."""
    message: Any
    node: Any = None
    """A pod's Node. The token names it, but is not bound to it."""


class VerifiedToken(NamedTuple):
    """A verified token's user, and the requested audiences that the token is valid for."""

    identity: Identity
    audiences: tuple[str, ...]


class _ObjectReference(NamedTuple):
    """An object that a token's claim names, and that must exist for the token to be valid."""

    claim: str
    key: Key
    uid: str


class _ParsedToken(NamedTuple):
    """What a token with a valid signature says. A Secret's token has only its claims."""

    claims: Mapping[str, Any]
    for_api: VerifiedToken | None = None
    """The user, with this API as the audience whether or not the claims have that."""
    references: tuple[_ObjectReference, ...] = ()


class ServiceAccountTokens:
    """Issues and verifies service account tokens."""

    def __init__(
        self, engine: Engine, view: AuthorizerCache, clock: Callable[[], float], rng: SecureRandom
    ) -> None:
        self._engine = engine
        self._view = view
        self._clock = clock
        self._rng = rng
        self._cached_signers: tuple[bytes, tuple[jwt.TokenSigner, ...]] = (b"", ())
        self._parse_token = lru_cache(maxsize=VERIFIED_MAX)(_parse_token)

    async def issue(
        self,
        account: Any,
        audiences: tuple[str, ...],
        lifetime_s: int,
        bound_object: BoundObject | None,
    ) -> tuple[str, int]:
        """Return a new token, and the Unix time by which its holder should replace it.

        Raises StoreError.
        """
        now = int(self._clock())
        k8s_claims: dict[str, Any] = {
            "namespace": account.metadata.namespace,
            "serviceaccount": _reference(account),
        }
        if bound_object is not None:
            k8s_claims[bound_object.kind.lower()] = _reference(bound_object.message)
            if bound_object.node is not None:
                k8s_claims["node"] = _reference(bound_object.node)
        expires_at = now + lifetime_s
        if "pod" in k8s_claims and lifetime_s == TOKEN_S and set(audiences) == {ISSUER}:
            k8s_claims["warnafter"], expires_at = expires_at, now + EXTENDED_LIFETIME_S
        claims = {
            "aud": audiences,
            "exp": expires_at,
            "iat": now,
            "iss": ISSUER,
            "jti": self._new_token_id(),
            "kubernetes.io": k8s_claims,
            "nbf": now,
            "sub": f"{ACCOUNT_PREFIX}{account.metadata.namespace}:{account.metadata.name}",
        }
        return (await self._signer()).sign(claims), now + lifetime_s

    async def ensure_key(self) -> None:
        """Create the signing key if the cluster has none. Raises StoreError."""
        await self._signer()

    def issue_for_secret(self, account: Any, secret_name: str) -> str:
        """Return the token for a Secret of the account. Call `ensure_key` first."""
        signer, meta = self._stored_signer(), account.metadata
        assert signer is not None, "the signing key was not created"
        return signer.sign(
            {
                "iss": LEGACY_ISSUER,
                _LEGACY_CLAIM + "namespace": meta.namespace,
                _LEGACY_CLAIM + "secret.name": secret_name,
                _LEGACY_CLAIM + "service-account.name": meta.name,
                _LEGACY_CLAIM + "service-account.uid": meta.uid,
                "sub": f"{ACCOUNT_PREFIX}{meta.namespace}:{meta.name}",
            }
        )

    def _new_token_id(self) -> str:
        """Return a random version 4 UUID."""
        text = f"{self._rng.getrandbits(128):032x}"
        return f"{text[:8]}-{text[8:12]}-4{text[13:16]}-a{text[17:20]}-{text[20:]}"

    def identify(self, token: str, audiences: tuple[str, ...] = ()) -> VerifiedToken:
        """Verify a token and return its user.

        The token must be valid for one of `audiences`, which defaults to this API. Raises ApiError
        (Unauthorized) otherwise.
        """
        if not (signers := self._signers(self._view)):
            raise _unauthorized_error("was not issued by this cluster")
        claims, for_api, references = self._parse_token(token, signers)
        if for_api is None:
            if audiences and ISSUER not in audiences:
                raise _unauthorized_error(f"is for a different audience: {ISSUER}")
            return VerifiedToken(self._identify_by_secret(token, claims, self._view), (ISSUER,))
        if self._clock() >= claims["exp"]:
            raise _unauthorized_error("has expired")
        verified = for_api
        if audiences or ISSUER not in claims["aud"]:
            matching = tuple(audience for audience in audiences if audience in claims["aud"])
            if not matching:
                accepted = ", ".join(claims["aud"])
                raise _unauthorized_error(f"is for a different audience: {accepted}")
            verified = VerifiedToken(for_api.identity, matching)
        self._check_references(references, self._view)
        return verified

    def check_bound_objects(self, token: str, view: AuthorizerCache) -> None:
        """Raise ApiError if a verified token has lost its key, account, pod, node or Secret."""
        claims, for_api, references = self._parse_token(token, self._signers(view))
        if for_api is None:
            self._identify_by_secret(token, claims, view)
        self._check_references(references, view)

    def _check_references(
        self, references: tuple[_ObjectReference, ...], view: AuthorizerCache
    ) -> None:
        for claim, key, uid in references:
            if not self._exists(view, key, uid):
                raise _unauthorized_error(f"is no longer valid: its {claim} was deleted")

    def _identify_by_secret(
        self, token: str, claims: Mapping[str, Any], view: AuthorizerCache
    ) -> Identity:
        namespace, secret_name, name, uid = (
            claims[_LEGACY_CLAIM + key]
            for key in ("namespace", "secret.name", "service-account.name", "service-account.uid")
        )
        secret = self._live_object(view, "secrets", namespace, secret_name)
        if secret is None or not hmac.compare_digest(secret.data.get("token", b""), token.encode()):
            raise _unauthorized_error(
                "is no longer valid: its Secret was deleted or holds another token"
            )
        if secret.metadata.labels.get(INVALID_SINCE):
            raise _unauthorized_error(f"is disabled by its Secret's label {INVALID_SINCE}")
        account = self._live_object(view, "serviceaccounts", namespace, name)
        if account is None or account.metadata.uid != uid:
            raise _unauthorized_error("is no longer valid: its service account was deleted")
        return with_authenticated_group(replace(for_service_account(namespace, name), uid=uid))

    def _live_object(self, view: AuthorizerCache, resource: str, namespace: str, name: str) -> Any:
        entry = view.get(resource, namespace, name)
        is_live = entry is not None and not entry.message.metadata.HasField("deletionTimestamp")
        return entry.message if entry is not None and is_live else None

    def keys(self) -> list[dict[str, str]]:
        """Return the public keys as JWKs. There are none until the signing key is created."""
        return [jwt.to_jwk(signer.public_key) for signer in self._signers(self._view)]

    def _exists(self, view: AuthorizerCache, key: Key, uid: str) -> bool:
        """Return whether the object that a token's claim refers to still exists with that UID."""
        entry = view.get(*key)
        if entry is None or (meta := entry.message.metadata).uid != uid:
            return False
        if not meta.HasField("deletionTimestamp"):
            return True
        return self._clock() < int(meta.deletionTimestamp.seconds) + DELETION_GRACE_S

    async def _signer(self) -> jwt.TokenSigner:
        """Return the signer, and create the signing key first if there is none."""
        signer = self._stored_signer()
        if signer is None:
            request_id = self._rng.getrandbits(128).to_bytes(16, "big")
            write = StoreWrite(KEY, keys.to_pem(keys.new()), ABSENT)
            await self._engine.commit(Commit(request_id, (write,)))
            signer = self._stored_signer()  # ours, or one that a concurrent call created
            assert signer is not None
        return signer

    def _stored_signer(self) -> jwt.TokenSigner | None:
        """Return a signer for the stored signing key, or None if there is no key yet."""
        return next(iter(self._signers(self._view)), None)

    def _signers(self, view: AuthorizerCache) -> tuple[jwt.TokenSigner, ...]:
        if (entry := view.get(*KEY)) is None:
            return ()
        if self._cached_signers[0] != entry.data:
            stored = keys.all_from_pem(entry.data, "the stored signing key")
            self._cached_signers = (entry.data, tuple(map(jwt.TokenSigner, stored)))
        return self._cached_signers[1]


_BOUND_CLAIM_RESOURCES = tuple(
    (kind.lower(), resource) for kind, resource in BINDABLE_KINDS.items()
)
"""For each kind that a token can be bound to, its key in the claims and its resource."""


def _parse_token(token: str, signers: tuple[jwt.TokenSigner, ...]) -> _ParsedToken:
    """Verify a token's signature, and read its claims. Raises ApiError (Unauthorized)."""
    key_id = token_lifetimes.unverified_key_id(token[: jwt.TOKEN_BYTES_MAX])
    signer = next((signer for signer in signers if signer.key_id == key_id), signers[0])
    claims = jwt.verify(token, signer.public_key)
    if claims["iss"] == LEGACY_ISSUER:
        return _ParsedToken(claims)
    k8s_claims = claims["kubernetes.io"]
    namespace, account = k8s_claims["namespace"], k8s_claims["serviceaccount"]
    references = []
    for claim, resource in (("serviceaccount", "serviceaccounts"), *_BOUND_CLAIM_RESOURCES):
        # A pod outlives the re-creation of its Node.
        if claim in k8s_claims and not (claim == "node" and "pod" in k8s_claims):
            key = Key(resource, "" if claim == "node" else namespace, k8s_claims[claim]["name"])
            references.append(_ObjectReference(claim, key, k8s_claims[claim].get("uid", "")))
    identity = replace(
        for_service_account(namespace, account["name"]),
        uid=account.get("uid", ""),
        extra=_extra(claims),
    )
    for_api = VerifiedToken(with_authenticated_group(identity), (ISSUER,))
    return _ParsedToken(claims, for_api, tuple(references))


def _reference(message: Any) -> dict[str, str]:
    name, uid = message.metadata.name, message.metadata.uid
    return {"name": name, "uid": uid} if uid else {"name": name}


def _extra(claims: Mapping[str, Any]) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return the user's extra fields from the token, with Kubernetes' key names."""
    extra = {"credential-id": f"JTI={claims['jti']}"}
    for kind in ("node", "pod"):
        for part, value in claims["kubernetes.io"].get(kind, {}).items():
            extra[f"{kind}-{part}"] = value
    return tuple((f"authentication.kubernetes.io/{key}", (extra[key],)) for key in sorted(extra))


def _unauthorized_error(reason: str) -> ApiError:
    return ApiError(Reason.UNAUTHORIZED, f"the service account's token {reason}")
