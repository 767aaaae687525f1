"""The names of replicated volumes, which the core needs in order to fail their pods over.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

DRIVER = "replicated.holdfast.dev"
"""The CSI driver. Once it has detached a volume, the old node can never write to that again."""
CLASS = "replicated"
"""The name of the StorageClass and of the VolumeSnapshotClass."""
SHARED_PREFIX = "shared-"
"""How the CSI handle of a volume in the shared file system begins."""


def is_replicated(volume: core.PersistentVolume) -> bool:
    """Return whether the storage pool holds this volume."""
    return volume.spec.persistentVolumeSource.csi.driver == DRIVER


def is_shared(volume: core.PersistentVolume) -> bool:
    """Return whether this volume is a directory of the pool's shared file system."""
    handle = volume.spec.persistentVolumeSource.csi.volumeHandle
    return is_replicated(volume) and handle.startswith(SHARED_PREFIX)
