"""The state machine of one revision's rollout.

    Canary (each step) -> Replacing -> Observing -> Stable
    any of the first three -> Failed, or Forced -> Stable

A step's share takes effect only once enough pods are ready for it, and its timer starts then. A
revision whose requests fail the analysis loses its share at once, but fails only `CONFIRMATION_S`
later, because the pods of a lost node cause errors before the node is known to be lost.
During the release of an application, neither Failed nor Stable is reached (see `releases`).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import NamedTuple

from holdfast.api.objects.rollouts import (
    RevisionPhase,
    RevisionRecord,
    RolloutAction,
    RolloutPolicy,
)

CONFIRMATION_S = 6.0
OBSERVED_MIN_S = 10.0
"""How much of a step a new leader observes itself, since the old leader's evidence is lost."""
CHECKED = (RevisionPhase.CANARY, RevisionPhase.REPLACING, RevisionPhase.OBSERVING)
"""The phases in which a revision can fail."""


class RolloutFacts(NamedTuple):
    """What is known about a rollout at one moment."""

    policy: RolloutPolicy
    now: float
    replicas: int
    """The number of pods that the workload should have."""
    in_place: bool
    """Whether a new pod takes an old one's place, as in a StatefulSet or DaemonSet."""
    new_ready: int
    stable_ready: int
    is_replaced: bool
    """Whether all pods are new and ready."""
    has_unready_pod: bool
    """Whether a new pod on a ready node is not ready."""
    is_held: bool
    """Whether the workload is paused or waits for its dependencies."""
    observed_since: float = 0.0
    """When this leader began to observe the rollout."""
    pod_failure: str = ""
    request_failure: str = ""
    is_doubtful: bool = False
    """Whether there is some evidence against the revision, but not enough."""
    is_node_lost: bool = False
    """Whether a node of a new pod was lost around the time of `RevisionRecord.suspected_at`."""
    awaits_answers: bool = False
    """Whether the step or window must stay open until unanswered requests have ended."""
    is_overruled: bool = False
    """Whether the release that decides has been told of the failed analysis, and has gone on."""


def canary_pods(record: RevisionRecord, facts: RolloutFacts) -> int:
    """Return how many new pods the canary step needs. An old one remains for the other requests."""
    percent = facts.policy.steps[record.step].percent
    pods = -(-percent * facts.replicas // 100)
    return max(0, min(pods, facts.replicas - 1)) if facts.in_place and percent < 100 else pods


def canary_percent(record: RevisionRecord, facts: RolloutFacts) -> int:
    """Return the canary's share, lowered to what its ready pods can serve."""
    serving = facts.stable_ready + (facts.new_ready if facts.in_place else 0)
    return min(record.percent, -(-100 * facts.new_ready // max(1, min(facts.replicas, serving))))


def start(previous: RevisionRecord | None) -> RevisionRecord:
    """Return the first record of a rollout. A revision that was good before skips the steps."""
    if previous is not None and previous.phase is RevisionPhase.RETIRED:
        return RevisionRecord(RevisionPhase.REPLACING, is_undo=True)
    return RevisionRecord(RevisionPhase.CANARY)


def perform(record: RevisionRecord, action: RolloutAction) -> RevisionRecord:
    """Return the record after a user's action. An action that does not apply changes nothing."""
    match action, record.phase:
        case RolloutAction.RETRY, RevisionPhase.FAILED:
            return start(record)
        case _, RevisionPhase.STABLE:
            return record
        case RolloutAction.PROMOTE_FULL, _:
            return RevisionRecord(RevisionPhase.FORCED, is_undo=record.is_undo)
        case RolloutAction.ABORT, phase if phase is not RevisionPhase.FAILED:
            return _failed("aborted on request")
        case RolloutAction.PROMOTE, RevisionPhase.CANARY:
            return record._replace(step=record.step + 1, since=0.0)
        case RolloutAction.PROMOTE, RevisionPhase.OBSERVING if not record.suspected_at:
            return RevisionRecord(RevisionPhase.STABLE)
    return record


def advance(record: RevisionRecord, facts: RolloutFacts) -> RevisionRecord:
    """Return the record after at most one transition."""
    if record.phase is RevisionPhase.FORCED and facts.is_replaced:
        return RevisionRecord(RevisionPhase.STABLE)
    if record.phase not in CHECKED:
        return record
    if facts.pod_failure:
        return _failed(facts.pod_failure)
    if record.suspected_at:
        if not is_confirmed(record, facts.now):
            return record
        if facts.is_node_lost or facts.is_overruled:
            return record._replace(suspected_at=0.0, message="", since=0.0)
        return record if record.release else _failed(record.message)
    if facts.request_failure:
        return record._replace(suspected_at=facts.now, message=facts.request_failure)
    if facts.is_held:
        return record._replace(since=0.0)
    return _progress(record, facts)


def _progress(record: RevisionRecord, facts: RolloutFacts) -> RevisionRecord:
    due = due_at(record, facts)
    is_due = due is not None and due <= facts.now and not facts.awaits_answers
    if record.phase is RevisionPhase.CANARY:
        if not is_canary(record, facts):
            return RevisionRecord(
                RevisionPhase.REPLACING, before=record.before, release=record.release
            )
        if facts.new_ready < canary_pods(record, facts):
            return record
        if is_due:
            return record._replace(step=record.step + 1, since=0.0)
        percent = facts.policy.steps[record.step].percent
        return record._replace(percent=percent, since=record.since or facts.now)
    if record.phase is RevisionPhase.REPLACING:
        if not facts.is_replaced:
            return record
        return record._replace(phase=RevisionPhase.OBSERVING, since=facts.now)
    if is_due and not facts.has_unready_pod and not record.release:
        return RevisionRecord(RevisionPhase.STABLE)
    return record._replace(since=record.since or facts.now)


def is_confirmed(record: RevisionRecord, now: float) -> bool:
    """Return whether the revision has failed the analysis, and no lost node has explained that."""
    return bool(record.suspected_at) and now >= record.suspected_at + CONFIRMATION_S


def is_canary(record: RevisionRecord, facts: RolloutFacts) -> bool:
    """Return whether the rollout is at a canary step for which it can have pods."""
    return (
        record.phase is RevisionPhase.CANARY
        and record.step < len(facts.policy.steps)
        and canary_pods(record, facts) > 0
    )


def due_at(record: RevisionRecord, facts: RolloutFacts) -> float | None:
    """Return when the running timer ends. Doubts double its duration."""
    if record.suspected_at:
        return record.suspected_at + CONFIRMATION_S
    duration_s = None
    if is_canary(record, facts):
        duration_s = facts.policy.steps[record.step].duration_s
    elif record.phase is RevisionPhase.OBSERVING:
        duration_s = facts.policy.window_s
    if duration_s is None or not record.since:
        return None
    return max(
        record.since + duration_s * (2 if facts.is_doubtful else 1),
        facts.observed_since + min(duration_s, OBSERVED_MIN_S),
    )


def _failed(reason: str) -> RevisionRecord:
    return RevisionRecord(RevisionPhase.FAILED, message=f"rolled back: {reason}")
