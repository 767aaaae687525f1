"""Map the claims of a verified ID token to a user, as Kubernetes' OIDC authenticator does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import FEDERATION_MEMBERS, FEDERATION_PREFIX, Identity
from holdfast.control.access.oidc.settings import OidcIssuer

NOT_BEFORE_S = 300.0
"""How far the issuer's clock may be ahead of ours when the `nbf` (not before) claim is checked."""
RESERVED = "system:"
"""The prefix of user and group names that only the cluster may assign."""

Claims = Mapping[str, Any]


def to_identity(claims: Claims, issuer: OidcIssuer, now: float) -> Identity:
    """Validate the claims and return the user.

    Raise ApiError (Unauthorized) if they are invalid.
    """
    _check_time(claims, now)
    for required, wanted in issuer.required:
        if claims.get(required) != wanted:
            raise token_error(f'the claim "{required}" is not "{wanted}"')
    claim = issuer.username.name
    name = claims.get(claim)
    if not isinstance(name, str) or not name:
        raise token_error(f'the claim "{claim}" is missing or is not a user name')
    if claim == "email" and claims.get("email_verified", True) is not True:
        raise token_error("the email is not verified")
    groups = _groups(claims.get(issuer.groups.name) if issuer.groups.name else None, issuer)
    identity = Identity(issuer.username.prefix + name, groups)
    for user_or_group in (identity.name, *groups):
        if user_or_group.startswith((RESERVED, FEDERATION_MEMBERS, FEDERATION_PREFIX)):
            raise token_error(
                f'the name "{user_or_group}" is reserved for the cluster: use a prefix'
            )
    return identity


def _check_time(claims: Claims, now: float) -> None:
    expires_at, not_before = claims.get("exp"), claims.get("nbf", 0)
    if not isinstance(expires_at, int | float) or not isinstance(not_before, int | float):
        raise token_error("its exp or nbf claim is missing or invalid")
    if now >= expires_at:
        raise token_error("it has expired")
    if now + NOT_BEFORE_S < not_before:
        raise token_error("it is not valid yet")


def _groups(value: Any, issuer: OidcIssuer) -> tuple[str, ...]:
    """Return the prefixed groups from a claim that is one string or a list of strings."""
    group_names = [] if value is None else [value] if isinstance(value, str) else value
    if not isinstance(group_names, list) or not all(isinstance(word, str) for word in group_names):
        raise token_error(f'the claim "{issuer.groups.name}" is not a list of groups')
    return tuple(issuer.groups.prefix + word for word in group_names)


def token_error(reason: str) -> ApiError:
    """Return the Unauthorized error for a rejected ID token."""
    return ApiError(Reason.UNAUTHORIZED, f"the identity token is rejected: {reason}")
