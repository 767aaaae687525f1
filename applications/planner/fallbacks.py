"""Find the state to which a release returns if it fails.

A release may follow one that is in its last step. It then takes over that one's changes, so that a
failure returns to the last good release (I20). If that one was undone, and another has served
since, a failure returns to the latter.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.applications.model import records, stored_variables
from holdfast.applications.model.records import ReleasePhase, ReleaseRecord
from holdfast.applications.planner import rollbacks
from holdfast.applications.planner.rollbacks import Reversal

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.applications.model.records import ReleaseBasis
    from holdfast.applications.planner.inputs import PlanInputs


class ReleaseFallback(NamedTuple):
    """The result of `find`."""

    reversal: Reversal
    """What the application would be after a rollback."""
    number: int = 0
    """The number of the release that would be in effect then, or 0."""
    is_first: bool = False
    """Whether nothing has served yet, so that there is nothing to return to."""
    rotated: Sequence[str] = ()
    """The stored passwords that a rollback keeps."""


def find(inputs: PlanInputs) -> ReleaseFallback:
    """Return the fallback of a release. Raises ApiError."""
    fallback = _last_good_state(inputs)
    passwords = _rotated_passwords(inputs.basis, fallback.reversal)
    reversal = rollbacks.with_passwords(fallback.reversal, passwords, inputs.observed)
    return fallback._replace(reversal=reversal, rotated=sorted(passwords))


def superseded_release(basis: ReleaseBasis) -> ApplicationRelease | None:
    """Return the unfinished release from which the next one takes over, or None."""
    if basis.history and not records.is_finished(basis.history[-1]):
        return basis.history[-1]
    return None


def _last_good_state(inputs: PlanInputs) -> ReleaseFallback:
    previous, history = inputs.basis.previous, inputs.basis.history
    if previous is None or not inputs.has_workloads:
        # Workloads that are older than the first release may well be serving.
        return ReleaseFallback(Reversal(None, {}), is_first=not inputs.has_workloads)
    last = history[-1].status
    has_served = last.phase in (ReleasePhase.SUCCEEDED, ReleasePhase.WATCHING)
    if previous.is_first and not has_served:
        return ReleaseFallback(Reversal(None, {}), is_first=True)
    is_preferred = has_served and last.fallback in records.undone_by(history)
    if superseded_release(inputs.basis) is not None and not (previous.is_first or is_preferred):
        reversal = rollbacks.reversal_of(previous, last.step, last.keptServices, inputs.observed)
        return ReleaseFallback(reversal, last.fallback)
    record = ReleaseRecord(
        previous.description, previous.objects, old_addresses=previous.old_addresses
    )
    current = records.in_effect(history)
    return ReleaseFallback(Reversal(record, {}), current.status.number if current else 0)


def _rotated_passwords(basis: ReleaseBasis, reversal: Reversal) -> dict[str, bytes]:
    """Return the new passwords that a rollback keeps, because the old ones may no longer work.

    All pods have been ready with them, in the release from which this one takes over. They are a
    database's, or any that an `app set` has changed. This release's own are never kept, because
    they may be why it fails.
    """
    if reversal.record is None or basis.previous is None:
        return {}
    earlier, last = reversal.record.description, basis.history[-1]
    if last.status.phase != ReleasePhase.WATCHING:
        return {}
    used, is_set = stored_variables.database_passwords(earlier), last.spec.HasField("overrides")
    return {
        name: value
        for name, value in basis.previous.description.values.stored.items()
        if value != earlier.values.stored.get(name)
        if name in used or (is_set and stored_variables.is_secret(name, value))
    }
