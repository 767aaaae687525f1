"""What a Standby means, and how to show it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.kinds import cells

if TYPE_CHECKING:
    from holdfast.api.meta.v1.meta_pb2 import Condition
    from holdfast.api.standbys.v1.standbys_pb2 import Standby

RESOURCE = "standbys.holdfast.dev"
READY = "Ready"
STASH_TYPE = "holdfast.dev/standby-objects"
"""The type of the Secrets in which a standby keeps a backup's objects for its promotion."""


class StandbyPhase(StrEnum):
    """The phase of a Standby. It only moves forward."""

    FOLLOWING = "Following"
    PROMOTING = "Promoting"
    """The backup is chosen, and its applications are being created. Nothing is overwritten."""
    PROMOTED = "Promoted"


class StandbyReason(StrEnum):
    """The reasons of the condition `READY`."""

    RESTORING = "Restoring"
    UP_TO_DATE = "UpToDate"
    PROMOTING = "Promoting"
    PROMOTED = "Promoted"
    NO_BACKUP = "NoBackup"
    TOO_OLD = "BackupTooOld"
    REPOSITORY = "RepositoryNotReady"
    NODE = "NodeNotReady"
    FAILED = "RestoreFailed"
    BLOCKED = "PromotionBlocked"
    INCOMPLETE = "PromotionIncomplete"


def ready(standby: Standby) -> Condition | None:
    """Return the condition `READY`, or None."""
    return next((found for found in standby.status.conditions if found.type == READY), None)


def problem(standby: Standby) -> Condition | None:
    """Return the condition that says why a person must act, or None."""
    condition = ready(standby)
    return condition if condition is not None and condition.status == "False" else None


def summary(standby: Standby, now: float) -> str:
    """Return which backup the standby holds, and its age."""
    status = standby.status
    if not status.backup.name:
        return "it has not restored a backup yet"
    verb = "holds" if status.phase == StandbyPhase.FOLLOWING else "was promoted with"
    age = cells.age(status.backup.startTime, now)
    return f"it {verb} the backup {status.backup.name}, taken {age} ago"
