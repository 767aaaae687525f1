"""How the members of a federation authenticate, what they may read, and the default roles."""

from __future__ import annotations

from holdfast.api.features.federation import placements
from holdfast.api.identity import FEDERATION_MEMBERS, Identity, federation_member_name
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.access.plugins import AccessRegistry
from holdfast.control.features.federation.federation_tokens import TOKEN_PREFIX, MemberTokenVerifier

_ROLES = """
holdfast:federation-member
    read holdfast.dev: exportedservices federationmembers placementreports
    list,watch core: nodes
system:aggregated-mcs-api-reader > view
    read multicluster.x-k8s.io: serviceexports serviceexports/status serviceimports
        serviceimports/status
system:aggregated-mcs-api-writer > edit
    write multicluster.x-k8s.io: serviceexports
"""


def register(access: AccessRegistry) -> None:
    """Add the roles, the members' tokens and their access to PlacedObjects."""
    access.roles.append(_ROLES)
    access.bindings.append(f"holdfast:federation-member group {FEDERATION_MEMBERS}")
    access.tokens[TOKEN_PREFIX] = MemberTokenVerifier
    access.authorizers[placements.PLACED] = _selects_own_records


def _selects_own_records(identity: Identity, request: AccessAttributes) -> bool:
    """Return whether a member of the federation reads only the PlacedObjects that are for it."""
    member = federation_member_name(identity)
    is_read = bool(member) and request.verb in ("list", "watch")
    return is_read and placements.READER_PREFIX + member in request.labels_required
