"""Turn the draft of a release into its plan, given the application's earlier releases.

A release may follow one that has reached its last step. It then takes over that one's changes, so
that a failure returns to the last good release. It must wait for one that is in any other step.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.releases import changes, handovers, records
from holdfast.api.features.releases.changes import LiveTrees, single_step
from holdfast.api.features.releases.records import (
    ObjectChange,
    ReleaseInfo,
    ReleasePhase,
    ReleasePlan,
    ReleaseStep,
    StepPurpose,
    StoredRelease,
)

StepPlanner = Callable[[Sequence[ObjectChange], str], Sequence[ReleaseStep]]
"""Takes the result of `changes.complete` and the release's name, and returns its steps."""


class ReleaseDraft(NamedTuple):
    """What a command wants to change."""

    summary: str
    changes: Sequence[ObjectChange]
    live: LiveTrees
    """All of the application's objects from which the changes were computed."""
    warnings: Sequence[str] = ()
    plan_steps: StepPlanner = single_step
    commit: str = ""
    before_writes: Callable[[], Awaitable[None]] | None = None
    """Runs after the dry run, if the client writes the objects itself."""


def plan_release(
    application: str, draft: ReleaseDraft, history: Sequence[StoredRelease]
) -> tuple[ReleaseInfo, ReleasePlan]:
    """Return an application's next release. None in `history` may be busy. Raises ApiError."""
    number, superseded = history[-1].info.number + 1 if history else 1, in_last_step(history)
    name = records.release_name(application, number)
    completed = changes.complete(draft.changes, draft.live, superseded and superseded.plan(), name)
    handovers.check(completed)
    has_served = any(each.state.phase is ReleasePhase.SUCCEEDED for each in history)
    has_workloads = any(kind in records.WORKLOADS for kind, _ in draft.live)
    # Workloads that are older than the first release may well be serving.
    is_first = not has_workloads or (bool(history) and not has_served and _was_first(history[-1]))
    supersedes = superseded.info.number if superseded else 0
    info = ReleaseInfo(number, draft.summary, draft.commit, supersedes)
    return info, ReleasePlan(draft.plan_steps(completed, name), is_first)


def _was_first(release: StoredRelease) -> bool:
    with tolerating(Reason.INVALID):
        return release.plan().is_first
    return False


def is_busy(release: StoredRelease) -> bool:
    """Return whether a release has yet to write some of its changes, or to take them back."""
    state = release.state
    if state.is_finished:
        return False
    if state.phase is ReleasePhase.ROLLING_BACK or not state.is_written:
        return not state.is_written
    return release.plan().steps[state.step].purpose is not StepPurpose.ROLLOUT


def in_last_step(history: Sequence[StoredRelease]) -> StoredRelease | None:
    """Return the newest release if it is still being rolled out. None of them may be busy."""
    return history[-1] if history and history[-1].state.phase is ReleasePhase.RELEASING else None
