"""The default roles for VolumeSnapshots, and access to the class of replicated volumes."""

from __future__ import annotations

from holdfast.api.identity import AUTHENTICATED, Identity
from holdfast.api.objects.storage import claims, replicated
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.access.plugins import AccessRegistry

_ROLES = """
system:aggregated-snapshot-reader > view
    read snapshot.storage.k8s.io: volumesnapshots volumesnapshots/status
system:aggregated-snapshot-writer > edit
    write snapshot.storage.k8s.io: volumesnapshots
"""


def register(access: AccessRegistry) -> None:
    """Add the roles and the authorizer."""
    access.roles.append(_ROLES)
    access.authorizers[claims.CLASSES] = _gets_replicated_class


def _gets_replicated_class(identity: Identity, request: AccessAttributes) -> bool:
    """Let `compose up` and `restore` find out, for any user, whether the class exists."""
    is_lookup = (request.verb, request.name) == ("get", replicated.CLASS)
    return is_lookup and AUTHENTICATED in identity.groups
