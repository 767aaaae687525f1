"""The annotations and conditions of automatic rollbacks and canary steps.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Any


class RevisionPhase(StrEnum):
    """How far the rollout of a revision has come."""

    STABLE = "Stable"
    FORCED = "Forced"


def record_of(_revision: Any) -> Any:
    """Return the record of a ReplicaSet or ControllerRevision, or None if it has no valid one."""
    return None


def policy_of(_workload: Any) -> Any:
    """Return a workload's policy, or None if it has not opted in."""
    return None
