"""Find what a first release has left undone. It is not rolled back when it fails.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.applications.model import records
from holdfast.applications.model.names import WORKLOADS
from holdfast.applications.model.records import ReleasePhase

if TYPE_CHECKING:
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.records import ObjectChange, ReleaseBasis


def unwritten_objects(basis: ReleaseBasis) -> frozenset[ObjectName]:
    """Return the objects that the previous release did not reach, if it is a failed first one."""
    _, unwritten = _split_at_failure(basis)
    return frozenset(change.key for change in unwritten)


def can_resume(basis: ReleaseBasis, live: LiveTrees) -> bool:
    """Return whether the next change can write the rest of a first release that has failed.

    A variable may be all that it lacked. An application that was removed meanwhile stays away.
    """
    begun, unwritten = _split_at_failure(basis)
    workloads = (change.key for change in begun if change.kind in WORKLOADS and change.after)
    return bool(unwritten) and all(key in live for key in workloads)


def _split_at_failure(basis: ReleaseBasis) -> tuple[list[ObjectChange], list[ObjectChange]]:
    """Return the changes that a first release had begun when it failed, and the others."""
    previous = basis.previous
    if previous is None or not previous.is_first:
        return [], []
    status = basis.history[-1].status
    if status.phase != ReleasePhase.FAILED:
        return [], []
    begun, rest = previous.steps[: status.failedStep + 1], previous.steps[status.failedStep + 1 :]
    return [*records.lasting_changes(begun)], [*records.lasting_changes(rest)]
