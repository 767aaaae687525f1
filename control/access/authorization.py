"""Authorize API requests. Every read and write goes through `decide`.

Members of the administrators' group may do anything. A node may do what its agents need and change
only its own objects, regardless of RBAC; `node_authorizer` has those rules. A gateway may use no
resource at all. A feature may allow requests for its own resources (see `plugins`).
Everything else is authorized by `rbac`.

The API handlers call this before doing anything else. A node's write is authorized against the
stored object. The handler then makes that object's UID a precondition, so the write cannot reach
another object with the same name.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, TypedDict, Unpack

import holdfast.control.access.plugins as plugins
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import ADMINS, Identity
from holdfast.control.access.attributes import AccessAttributes, AuthorizerCache
from holdfast.control.access.node_authorizer import denial_reason
from holdfast.control.access.rbac.authorizer import allowed_by, allows_any_name


class AttributeArguments(TypedDict, total=False):
    """The keyword arguments of `decide`, which are fields of `AccessAttributes`."""

    namespace: str
    name: str
    subresource: str
    fields_required: Mapping[str, str]
    labels_required: Collection[str]
    old: Any
    new: Any
    view: AuthorizerCache | None
    """The cache in which authorizers look up roles, bindings and pods."""
    path: str
    group: str


@dataclass(frozen=True, slots=True)
class AuthorizationDecision:
    """The result of authorizing a request."""

    allowed: bool
    reason: str = ""
    """The full message: the RBAC binding that allows the request, or the Forbidden error's text."""
    why: str = ""
    """The cause of a denial alone, without the user, verb and resource that `reason` starts with.

    Access reviews report it in `status.reason`. It may be empty.
    """
    is_for_any_name: bool = False
    """Whether an RBAC rule allows the request without restricting the object's name."""


ALLOWED = AuthorizationDecision(True)
_GATEWAY_DENIAL = "gateways may only receive the routing table"


def decide(
    identity: Identity, verb: str, resource: str, **details: Unpack[AttributeArguments]
) -> AuthorizationDecision:
    """Return whether the user may make this request. See `AccessAttributes` for the arguments."""
    if ADMINS in identity.groups:
        return ALLOWED
    request = AccessAttributes(verb, resource, **details)
    if (identity.node or identity.gateway) and not request.path:
        cause = denial_reason(identity.node, request) if identity.node else _GATEWAY_DENIAL
        return (
            ALLOWED
            if cause is None
            else AuthorizationDecision(
                False, _forbidden_message(identity, request, cause), why=cause
            )
        )
    allows = plugins.registered().authorizers.get(resource)
    if allows is not None and allows(identity, request):
        return ALLOWED
    grant, cause = allowed_by(identity, request)
    if grant is None:
        return AuthorizationDecision(False, _forbidden_message(identity, request, cause), why=cause)
    is_for_any_name = allows_any_name(grant, request)
    return AuthorizationDecision(True, f"RBAC: allowed by {grant}", "", is_for_any_name)


def authorize(
    identity: Identity, verb: str, resource: str, **details: Unpack[AttributeArguments]
) -> AuthorizationDecision:
    """Return the result of `decide` if it allows the request, or raise ApiError (Forbidden)."""
    if verb == "get" and resource == "namespaces":
        # As in Kubernetes, a RoleBinding in a namespace can grant reading the Namespace itself.
        details["namespace"] = details.get("name", "")
    decision = decide(identity, verb, resource, **details)
    if not decision.allowed:
        raise ApiError(Reason.FORBIDDEN, decision.reason, resource, details.get("name", ""))
    return decision


def _forbidden_message(identity: Identity, request: AccessAttributes, cause: str) -> str:
    """Return Kubernetes' Forbidden message, followed by the specific cause."""
    because = f": {cause}" if cause else ""
    if request.path:
        prefix = f'forbidden: User "{identity.name}"'
        return f'{prefix} cannot {request.verb} path "{request.path}"{because}'
    plural, group = request.plural_and_group
    target = f'{request.resource} "{request.name}"' if request.name else request.resource
    full_resource = f"{plural}/{request.subresource}" if request.subresource else plural
    scope = (
        f'in the namespace "{request.namespace}"' if request.namespace else "at the cluster scope"
    )
    return (
        f'{target} is forbidden: User "{identity.name}" cannot {request.verb} resource '
        f'"{full_resource}" in API group "{group}" {scope}{because}'
    )
