"""The phases, steps and annotations of VolumeMoves, which take data to another node or class.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove

SERVICE = "holdfast.api.rpc.v1.VolumeMoves"
FORECAST_MAX = 5000
"""The most nodes, and the most claims, in a request of that gRPC service."""
RESOURCE = "volumemoves.holdfast.dev"
FEATURE = "VolumeMoves"
"""The `status.declaredFeatures` entry of nodes that can send and receive volumes."""
FINALIZER = "holdfast.dev/volume-move"
"""Keeps a VolumeMove until it holds no volume and its nodes have cleaned up."""
VOLUMES_MAX = 16
ACCESS_MODES_MAX = 256

RECONCILING, COMPLETE, FAILED, CLEANED_UP = "Reconciling", "Complete", "Failed", "CleanedUp"
"""The condition types."""
WAITING = "Waiting"
"""The reason of Reconciling or CleanedUp while something keeps the move from advancing."""


class MovePhase(StrEnum):
    """The stage of a move. The data is on the source node in every phase but `SUCCEEDED`."""

    PENDING = "Pending"
    COPYING = "Copying"
    """The data is copied while the pods run."""
    STOPPING = "Stopping"
    """The volumes are held, and their pods are evicted."""
    SWITCHING = "Switching"
    """The volumes are held, and no pod uses them."""
    SUCCEEDED = "Succeeded"
    FAILED = "Failed"
    CANCELLED = "Cancelled"


HOLDING = (MovePhase.STOPPING, MovePhase.SWITCHING)


class MoveStep(StrEnum):
    """Work that the leader does for a move, apart from writing objects. Each can be repeated."""

    PLACE = "Place"
    """Chooses the target node, or creates the replicated volumes."""
    COPY = "Copy"
    """Copies the changes, and checks that the pods still fit on the target node."""
    FINAL_COPY = "FinalCopy"
    INSTALL = "Install"
    CLEAN_TARGET = "CleanTarget"
    CLEAN_SOURCE = "CleanSource"


def is_finished(move: VolumeMove) -> bool:
    """Return whether the move has its final phase. Its nodes may still be cleaning up."""
    return move.status.HasField("completionTime")


def is_cancelled(move: VolumeMove) -> bool:
    """Return whether a user has cancelled or deleted the move."""
    return move.spec.cancel or move.metadata.HasField("deletionTimestamp")


def enters_pool(move: VolumeMove) -> bool:
    """Return whether a move that has begun converts built-in volumes to replicated ones."""
    return bool(move.spec.targetStorageClassName and move.status.sourceNode)


def leaves_pool(move: VolumeMove) -> bool:
    """Return whether a move that has begun converts a replicated volume to a built-in one."""
    return bool(move.spec.targetStorageClassName) and not move.status.sourceNode


def place_text(node: str) -> str:
    """Return the source or target of a move for a message. No node stands for the pool."""
    return f"node {node}" if node else "the storage pool"


def waiting_message(move: VolumeMove) -> str:
    """Return what keeps the move or its cleanup from advancing, or ""."""
    return next((c.message for c in move.status.conditions if c.reason == WAITING), "")
