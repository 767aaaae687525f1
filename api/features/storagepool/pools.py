"""The names and limits of StoragePool.

Those that volumes and backups also need are in `api.objects.storage.replicated`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePool

SERVICE = "holdfast.api.rpc.v1.Storage"
FINALIZER = "holdfast.dev/erase-disks"
DECLARED_LOST = "holdfast.dev/lost-storage-pool"
"""An annotation with a pool's UID. The pool can then be deleted with its volumes, and a Node that
was away at that time erases its part."""
UNKNOWN_MAX = 50
"""The most unknown volumes that the status lists."""
NODE_ANNOTATION = "holdfast.dev/storage-pool"
"""The leader sets it on each Node that declares `NODE_FEATURE`, to the pool's cluster ID."""
NODE_FEATURE = "ReplicatedVolumes"
COPIES = 3
"""The number of copies, each on another node. Writes need two of them."""
DISKS_MAX = 256
DISK_BYTES_MIN = 2 << 30
RESERVE_PERCENT_MIN, RESERVE_PERCENT_DEFAULT, RESERVE_PERCENT_MAX = 5, 15, 90
REBUILD_AFTER_S = 600
"""How long a disk may be down before its copies are rebuilt on the others."""
MONITOR_PORT = 3300
DAEMON_PORTS = (6800, 7099)
"""The first and last TCP port of the disks' servers, the managers and the file servers."""


class PoolPhase(StrEnum):
    """The values of `status.phase`."""

    CREATING = "Creating"
    HEALTHY = "Healthy"
    DEGRADED = "Degraded"
    """Volumes work, but a disk or monitor is down, or some data has fewer than three copies."""
    UNAVAILABLE = "Unavailable"
    """The monitors have no quorum, or some data has fewer than two copies. I/O waits."""
    DELETING = "Deleting"


class PoolDiskState(StrEnum):
    """The values of a disk's `state`."""

    PREPARING = "Preparing"
    REJECTED = "Rejected"
    """It is missing, too small or not empty. It is left alone, and checked again."""
    UP = "Up"
    DOWN = "Down"
    LOST = "Lost"
    """Its node runs, but cannot find the pool's data on it."""
    RELEASED = "Released"
    """It has left the pool, and its node has yet to erase it."""


def set_owner(metadata: ObjectMeta, pool: StoragePool) -> None:
    """Have the garbage collector delete an object after the pool."""
    owner = pool.metadata
    metadata.ownerReferences.add(
        apiVersion="holdfast.dev/v1", kind="StoragePool", name=owner.name, uid=owner.uid
    )
