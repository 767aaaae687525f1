"""How a Deployment's revisions take part in the release of an application (I22).

Only the release decides. Until it ends, no revision fails or becomes the stable one. The supervisor
still runs canary steps and compares requests, and reports what it finds in the condition
RolloutAnalysis, which the release reads. Whatever template the release leaves behind is final.

A record names the release until its end has been applied, so a new leader can tell the template of
a rollback from a later edit, which has its own automatic rollback again.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import release_marks
from holdfast.api.objects.rollouts import RevisionPhase, RevisionRecord, RolloutAction
from holdfast.control.features.rollouts import phases

if TYPE_CHECKING:
    from holdfast.api.messages import RollingWorkload
    from holdfast.control.controllers.reconcile import ClusterView


class OwningRelease(NamedTuple):
    """The release that decides about a workload's rollout."""

    name: str
    number: int
    is_open: bool
    has_failed: bool
    """Whether it is being rolled back, or has ended as a failure."""
    is_rolled_back: bool
    """Whether it has failed and returns to an earlier one, which a first release cannot."""


def release_of(
    view: ClusterView, workload: RollingWorkload, *, is_recorded: bool
) -> OwningRelease | None:
    """Return the release that is changing a workload, or whose end has yet to be applied to it.

    `is_recorded` is whether the record of one of its revisions names a release.
    """
    if (release := release_marks.release_of(view, workload)) is None:
        return None
    status = release.status
    is_open = status.phase in release_marks.UNFINISHED_PHASES
    has_failed = status.phase in ("RollingBack", "Failed")
    is_rolled_back = has_failed and status.rollbackStep > 0
    found = OwningRelease(release.metadata.name, status.number, is_open, has_failed, is_rolled_back)
    return found if is_open or is_recorded else None


def join(record: RevisionRecord | None, release: OwningRelease) -> RevisionRecord:
    """Return the record of the revision that a workload asks for during a release."""
    if record is not None and record.release == release.name and not record.superseded:
        return record
    if record is not None and record._replace(release="") == taken_back(release):
        record = None  # It only seemed so before the rollback had written this template.
    phase = record and record.phase
    if record is not None and phase is RevisionPhase.FAILED:
        # A rollback restores an edit that had failed, and must not start its pods.
        is_retried = record.superseded and not release.has_failed
        record = phases.start(None) if is_retried else record._replace(superseded=False)
    elif release.has_failed and phase is not RevisionPhase.STABLE:
        record = RevisionRecord(RevisionPhase.FORCED)
    elif phase in (RevisionPhase.FORCED, RevisionPhase.RETIRED):
        record = RevisionRecord(RevisionPhase.REPLACING)
    elif record is None or record.superseded:
        record = phases.start(None)
    return record._replace(release=release.name, is_undo=False, is_promoted=False)


def perform(record: RevisionRecord, action: RolloutAction, *, has_steps: bool) -> RevisionRecord:
    """Return the record after a user's action. An abort is left to the release."""
    is_at_step = has_steps and record.phase is RevisionPhase.CANARY
    if action is RolloutAction.PROMOTE_FULL or (action is RolloutAction.PROMOTE and not is_at_step):
        forced = phases.perform(record, RolloutAction.PROMOTE_FULL)
        return forced._replace(release=record.release, is_promoted=True)
    if action is RolloutAction.ABORT:
        return record
    return phases.perform(record, action)._replace(release=record.release)


def settle(record: RevisionRecord | None, summary: str, *, is_good: bool) -> RevisionRecord:
    """Return the record of the revision that a release has left in a workload's spec.

    `is_good` is whether the release has not failed, and all pods are of this revision and ready.
    """
    if record is not None and record.phase in (RevisionPhase.STABLE, RevisionPhase.FAILED):
        return RevisionRecord(record.phase, message=record.message)
    if is_good:
        return RevisionRecord(RevisionPhase.STABLE, message=summary)
    return RevisionRecord(RevisionPhase.FORCED)


def taken_back(release: OwningRelease) -> RevisionRecord:
    """Return the record of a revision that a failed release has replaced again."""
    message = f"rolled back: release {release.number} has failed"
    return RevisionRecord(RevisionPhase.FAILED, message=message, superseded=True)
