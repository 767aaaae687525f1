"""Make the ApplicationReleases of an old application, each with the record of its description.

The newest record says what is there, whatever the old releases claim. Each earlier one comes from
the state before the next, so the history ends where a plan is damaged or a state cannot be read.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1 import applications_pb2 as api
from holdfast.api.errors import ApiError
from holdfast.applications.controller.migration import stored_plans
from holdfast.applications.controller.migration.stored_plans import DAMAGE, OldPlan, OldRelease
from holdfast.applications.model import layouts, records, validation
from holdfast.applications.model.names import WORKLOADS
from holdfast.applications.model.records import (
    PlannedStep,
    ReleasePhase,
    ReleaseRecord,
    StepPurpose,
)
from holdfast.applications.planner import steps
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.applications.model.changes import LiveTrees

Reconstruction = Callable[["LiveTrees"], ReleaseRecord]
"""Returns the record of one state. Raises ApiError or one of `DAMAGE`."""

SUMMARY = "migration"
"""The summary of a release that stands for objects which no kept release has made."""
INTERRUPTED = "it was unfinished at an upgrade or a backup, and what it had written is still there"
_RELEASES_MAX = 2 * records.KEPT_MAX
_MESSAGE_BYTES_MAX = 2000


class PastRelease(NamedTuple):
    """A release of the history, before it has its name and its final number."""

    record: ReleaseRecord
    old: OldRelease | None = None
    steps: Sequence[PlannedStep] = ()

    @property
    def is_rolled_back(self) -> bool:
        """Whether it has failed or was superseded, so that the next one has not built on it."""
        return self.record.fallback is not None


def reconstruct(
    old: Sequence[OldRelease], live: LiveTrees, read: Reconstruction
) -> list[PastRelease]:
    """Return the history, oldest first. Raises what `read` raises for the live objects."""
    found: list[PastRelease] = []
    state, record = live, read(live)
    for release in reversed(old[-_RELEASES_MAX:]):
        plan = release.plan()
        # The objects of a first release stay if it fails.
        is_first = plan is not None and plan.is_first
        if release.phase is ReleasePhase.SUCCEEDED or release.is_interrupted or is_first:
            has_failed = release.phase is ReleasePhase.FAILED and not release.is_interrupted
            record = record._replace(is_first=has_failed)
            found.append(PastRelease(record, release, plan.steps if plan else ()))
            earlier = None if is_first else _read(read, stored_plans.taken_back, plan, state)
            if earlier is None:
                return found[::-1]
            state, record = earlier
        elif plan and (attempt := _read(read, stored_plans.carried_out, plan, state)):
            found.append(PastRelease(attempt[1]._replace(fallback=record), release, plan.steps))
    if sum(not each.is_rolled_back for each in found) < 2 or found[-1].is_rolled_back:
        # An undo or a failure has returned to the objects that the oldest release has found.
        found.append(PastRelease(record))
    return found[::-1]


def _read(
    read: Reconstruction,
    change: Callable[[OldPlan, LiveTrees], LiveTrees],
    plan: OldPlan | None,
    state: LiveTrees,
) -> tuple[LiveTrees, ReleaseRecord] | None:
    """Return a changed state and its record, or None if it cannot be read or runs nothing."""
    with contextlib.suppress(*DAMAGE, ApiError):
        changed = change(plan, state) if plan else {}
        if any(kind in WORKLOADS for kind, _ in changed):
            return changed, read(changed)
    return None


def numbers_of(history: Sequence[PastRelease]) -> list[int]:
    """Return the releases' numbers. They stay, unless one must come before the number 1."""
    numbers = [each.old.number for each in history if each.old is not None]
    if history[0].old is None:
        numbers.insert(0, numbers[0] - 1 if numbers else 1)
    return [number + (numbers[0] == 0) for number in numbers]


def release_of(
    past: PastRelease, application: api.Application, number: int, fallback: int, now: float
) -> api.ApplicationRelease:
    """Return a finished release, whose status has yet to name its record.

    `fallback` is the number of the release that was in effect before it.
    """
    old, (spec, _, overrides), meta = past.old, past.record.description, application.metadata
    release = api.ApplicationRelease()
    release.metadata.namespace, release.metadata.name = meta.namespace, f"{meta.name}-{number}"
    request, status = release.spec, release.status
    request.application, request.summary = meta.name, _short(old.summary) if old else SUMMARY
    if old is not None and old.summary.startswith(("set ", "unset ", "add host ", "remove host ")):
        request.overrides.CopyFrom(overrides)
    else:
        request.description.CopyFrom(spec)
    if spec.layout != layouts.SITE and (old is None or old.summary == "compose up"):
        request.options.unwatched = True
    status.number, status.phase, status.fallback = number, ReleasePhase.SUCCEEDED, fallback
    status.since.seconds = old.since if old else int(now)
    status.spec.CopyFrom(spec)
    status.overrides.CopyFrom(overrides)
    status.steps.extend(map(steps.to_message, past.steps))
    if not status.steps:
        status.steps.add(purpose=StepPurpose.ROLLOUT)
    status.step = len(status.steps) - 1
    if old is not None:
        _add_outcome(release, old, is_rolled_back=past.is_rolled_back)
    return release


def _add_outcome(release: api.ApplicationRelease, old: OldRelease, *, is_rolled_back: bool) -> None:
    status = release.status
    release.spec.author.CopyFrom(old.author)
    release.spec.commit, status.phase = _short(old.commit), old.phase
    if old.backup:
        status.backup = old.backup
    if old.phase is not ReleasePhase.FAILED:
        return
    message = old.message or INTERRUPTED * old.is_interrupted
    status.message = phrases.truncate(message, _MESSAGE_BYTES_MAX)
    status.step = status.failedStep = max(0, min(old.step, status.step))
    if is_rolled_back:
        status.step = status.rollbackStep = len(status.steps)
        status.steps.add(purpose=StepPurpose.ROLLOUT, cause="the release has failed")


def _short(text: str) -> str:
    return phrases.truncate(text, validation.TEXT_BYTES_MAX)
