"""The IDs of volumes and snapshots.

A volume's ID is its type and a name, such as `block-pvc-1234`. A snapshot's is `VOLUME@NAME`. They
become paths, arguments and parts of Ceph's permissions, so they are checked before any use.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re

from holdfast.api.objects.storage.replicated import SHARED_PREFIX

BLOCK, SHARED = "block-", SHARED_PREFIX
_NAME = re.compile("[a-z0-9][a-z0-9-]{0,99}")
_VOLUME = re.compile(f"({BLOCK}|{SHARED}){_NAME.pattern}(_[0-9a-f]+)?")


class VolumeRequestError(Exception):
    """A request can never succeed. The message says why."""


def check_name(name: str) -> str:
    """Return the name of a new volume or snapshot. Raises VolumeRequestError."""
    if not _NAME.fullmatch(name):
        raise VolumeRequestError(f"the name {name!r} must be lowercase letters, digits and dashes")
    return name


def check_volume(volume_id: str) -> str:
    """Return a volume's ID. Raises VolumeRequestError."""
    if not _VOLUME.fullmatch(volume_id):
        raise VolumeRequestError(f"volumeHandle: {volume_id!r} is not a replicated volume")
    return volume_id


def split_snapshot(snapshot_id: str) -> tuple[str, str]:
    """Return a snapshot's volume and name. Raises VolumeRequestError."""
    volume_id, _, name = snapshot_id.partition("@")
    return check_volume(volume_id), check_name(name)


def is_shared(volume_id: str) -> bool:
    """Return whether a volume is a directory of the shared file system, rather than an image."""
    return volume_id.startswith(SHARED)


def is_for_users(handle: str) -> bool:
    """Return whether this is the ID of a volume, or of a snapshot that is not just for a copy."""
    volume_id, _, name = handle.partition("@")
    is_snapshot = _NAME.fullmatch(name) and not _VOLUME.fullmatch(name)
    return bool(_VOLUME.fullmatch(volume_id) and (is_snapshot or not name))
