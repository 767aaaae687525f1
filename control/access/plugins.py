"""What features add to authentication and authorization, from their modules `auth`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cache
from typing import TYPE_CHECKING, Protocol

from holdfast.api.feature_table import register_features

if TYPE_CHECKING:
    from holdfast.api.identity import Identity
    from holdfast.control.access.attributes import AccessAttributes, AuthorizerCache


class TokenAuthenticator(Protocol):
    """Verifies one kind of bearer token. Both methods raise ApiError (Unauthorized)."""

    def identify(self, token: str) -> Identity:
        """Return the identity of a token's sender."""

    def check_revocation(self, token: str, view: AuthorizerCache) -> None:
        """Check that a token that was once valid is not revoked, reading only from `view`."""


@dataclass(slots=True)
class AccessRegistry:
    """The argument of `register` in a feature's module `auth`."""

    tokens: dict[str, Callable[[AuthorizerCache, Callable[[], float]], TokenAuthenticator]] = field(
        default_factory=dict
    )
    """By the prefix of its tokens, what creates an authenticator from the cache and the clock."""
    authorizers: dict[str, Callable[[Identity, AccessAttributes], bool]] = field(
        default_factory=dict
    )
    """By resource, what may allow a request without RBAC. It never sees a node or a gateway."""
    roles: list[str] = field(default_factory=list)
    """Tables of default ClusterRoles, in the syntax of `rbac.bootstrap_policy`."""
    bindings: list[str] = field(default_factory=list)
    """Tables of default ClusterRoleBindings."""


@cache
def registered() -> AccessRegistry:
    """Return what the features have registered."""
    return register_features("control", "auth", AccessRegistry())
