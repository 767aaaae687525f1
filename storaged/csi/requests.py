"""Decides what a CreateVolume request gets.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import NamedTuple

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.storaged.csi import handles
from holdfast.storaged.csi.handles import VolumeRequestError

MIB = 1 << 20
BYTES_MAX = 16 << 40
"""Copying or deleting an image takes time in proportion to its size, even if it is empty."""
FILE_SYSTEM_BYTES_MIN = {"xfs": 300 * MIB, "ext4": 16 * MIB}
"""The file systems in order of preference. Smaller ones cannot be made, or have no journal."""
_MODE = csi.VolumeCapability.AccessMode
_MANY = (
    _MODE.MULTI_NODE_READER_ONLY,
    _MODE.MULTI_NODE_SINGLE_WRITER,
    _MODE.MULTI_NODE_MULTI_WRITER,
)


class NewVolume(NamedTuple):
    """A volume to create."""

    id: str
    size_bytes: int
    source: str = ""
    """The volume to copy, if any."""
    snapshot: str = ""
    """The source's snapshot to copy, or "" for its current data."""


def new_volume(request: csi.CreateVolumeRequest) -> NewVolume:
    """Return the volume that a request asks for. Raises VolumeRequestError."""
    for key, value in request.parameters.items():
        is_known = key == "shared" and value in ("true", "false")
        if not (is_known or key.startswith("csi.storage.k8s.io/")):
            raise VolumeRequestError(
                f'parameters.{key}: the only parameter is shared, which is "true" or "false"'
            )
    content, capabilities = request.volume_content_source, request.volume_capabilities
    source, snapshot = content.volume.volume_id, ""
    if content.HasField("snapshot"):
        source, snapshot = handles.split_snapshot(content.snapshot.snapshot_id)
    is_shared = request.parameters.get("shared") == "true" or any(map(has_many_nodes, capabilities))
    if source:
        is_shared = handles.is_shared(handles.check_volume(source))
    volume_id = (handles.SHARED if is_shared else handles.BLOCK) + handles.check_name(request.name)
    size = size_of(request.capacity_range)
    for capability in capabilities:
        check_use(volume_id, capability)
        if not is_shared and capability.HasField("mount"):
            size = max(size, FILE_SYSTEM_BYTES_MIN[capability.mount.fs_type or "ext4"])
    return NewVolume(volume_id, size, source, snapshot)


def check_use(volume_id: str, capability: csi.VolumeCapability) -> None:
    """Raise VolumeRequestError if a volume cannot be used in this way."""
    if handles.is_shared(volume_id):
        if capability.HasField("block"):
            raise VolumeRequestError("volumeMode: a volume that nodes share cannot be Block")
    elif has_many_nodes(capability):
        raise VolumeRequestError(
            "accessModes: nodes cannot share a ReadWriteOnce volume, its snapshots or its clones"
        )
    elif capability.mount.fs_type not in ("", *FILE_SYSTEM_BYTES_MIN):
        raise VolumeRequestError("csi.storage.k8s.io/fstype: must be xfs or ext4")


def has_many_nodes(capability: csi.VolumeCapability) -> bool:
    """Return whether several nodes may use the volume at once."""
    return capability.access_mode.mode in _MANY


def size_of(capacity: csi.CapacityRange) -> int:
    """Return the requested size, rounded up to whole MiB. Raises VolumeRequestError."""
    if capacity.required_bytes > BYTES_MAX:
        raise VolumeRequestError(f"resources.requests.storage: must be at most {BYTES_MAX >> 40}Ti")
    return max(1, -(-capacity.required_bytes // MIB)) * MIB
