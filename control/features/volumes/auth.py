"""The default roles for VolumeSnapshots."""

from __future__ import annotations

from holdfast.control.access.plugins import AccessRegistry

_ROLES = """
system:aggregated-snapshot-reader > view
    read snapshot.storage.k8s.io: volumesnapshots volumesnapshots/status
system:aggregated-snapshot-writer > edit
    write snapshot.storage.k8s.io: volumesnapshots
"""


def register(access: AccessRegistry) -> None:
    """Add the roles."""
    access.roles.append(_ROLES)
