"""The names of replicated volumes, and of the StoragePool that holds them.

The core needs them in order to fail pods over. Moves and deleted volumes depend on the pool's free
space, and restores leave out the pool and its Secrets.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

DRIVER = "replicated.holdfast.dev"
"""The CSI driver. Once it has detached a volume, the old node can never write to that again."""
CLASS = "replicated"
"""The name of the StorageClass and of the VolumeSnapshotClass."""
SHARED_PREFIX = "shared-"
"""How the CSI handle of a volume in the shared file system begins."""
POOLS = "storagepools.holdfast.dev"
POOL_NAME = "replicated"
"""The name of a cluster's only StoragePool."""
POOL_KEY = (POOLS, "", POOL_NAME)
POOL_SECRET = "holdfast-storage-pool"  # noqa: S105
"""The Secret in kube-system from which all of the pool's keys are derived."""
ROTATION_SECRET = f"{POOL_SECRET}-rotation"
"""Exists from the first rotation on, and then takes precedence over `POOL_SECRET`."""


class PoolSpace(StrEnum):
    """The values of a StoragePool's `status.data.space`."""

    ENOUGH = "Enough"
    NEARLY_FULL = "NearlyFull"
    FULL = "Full"


def is_replicated(volume: core.PersistentVolume) -> bool:
    """Return whether the storage pool holds this volume."""
    return volume.spec.persistentVolumeSource.csi.driver == DRIVER


def is_shared(volume: core.PersistentVolume) -> bool:
    """Return whether this volume is a directory of the pool's shared file system."""
    handle = volume.spec.persistentVolumeSource.csi.volumeHandle
    return is_replicated(volume) and handle.startswith(SHARED_PREFIX)
