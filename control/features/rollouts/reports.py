"""The conditions and Events that describe a supervised rollout.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection

from holdfast.api.objects import configuration, last_good, rollouts
from holdfast.api.objects.events import EventInfo, EventSeverity
from holdfast.api.objects.rollouts import (
    ReleaseReason,
    RevisionPhase,
    RevisionRecord,
    RolloutPolicy,
)
from holdfast.control.controllers.supervision import CANARY_STARTING, RolloutCondition
from holdfast.control.features.rollouts import phases
from holdfast.control.features.rollouts.phases import RolloutFacts
from holdfast.control.features.rollouts.releases import OwningRelease

CANARY_PAUSED = "CanaryPaused"
"""The reason of a canary step that lasts until it is promoted."""


def result_condition(record: RevisionRecord | None) -> RolloutCondition | None:
    """Return the condition of a rollout that has ended, if there is anything to say."""
    if record is not None and record.phase is RevisionPhase.FAILED:
        return RolloutCondition(rollouts.ROLLED_BACK, "True", "RevisionFailed", record.message)
    if record is not None and record.phase is RevisionPhase.STABLE and record.message:
        return RolloutCondition(rollouts.ANALYSIS, "False", "Succeeded", record.message)
    return None


def with_pins(
    result: RolloutCondition | None, pinned: Collection[configuration.SourceKey]
) -> RolloutCondition | None:
    """Return the condition of a rollout that has ended, extended by the pinned sources."""
    if not pinned:
        return result
    labels = configuration.join_labels([configuration.label(*key) for key in sorted(pinned)])
    text = f"the pods read the last good version of {labels}"
    if result is not None and result.type == rollouts.ROLLED_BACK:
        return result._replace(message=f"{result.message}; {text}")
    return RolloutCondition(rollouts.ANALYSIS, "False", last_good.PINNED_REASON, text)


def progress_condition(
    record: RevisionRecord, facts: RolloutFacts, summary: str
) -> RolloutCondition:
    """Return the condition of a rollout whose revision is being checked."""
    if record.release and phases.is_confirmed(record, facts.now):
        reason: str = ReleaseReason.REQUESTS_FAILED
        return RolloutCondition(rollouts.ANALYSIS, "True", reason, record.message)
    if record.suspected_at:
        text = f"{record.message}; rolling back unless a lost node is the cause"
        return RolloutCondition(rollouts.ANALYSIS, "True", "Failing", text)
    if facts.awaits_answers:
        summary += "; waiting for unanswered requests"
    if phases.is_canary(record, facts):
        step, pods = _step_text(record, facts.policy), phases.canary_pods(record, facts)
        if facts.new_ready < pods:
            text = f"{step}: {facts.new_ready} of {pods} new pods are ready"
            return RolloutCondition(rollouts.ANALYSIS, "True", CANARY_STARTING, text)
        if facts.is_held:
            step += ", paused"
        elif (percent := phases.canary_percent(record, facts)) < record.percent:
            step += f", limited to {percent} % by the number of pods"
        is_manual = facts.policy.steps[record.step].duration_s is None
        reason = CANARY_PAUSED if is_manual else "CanaryStep"
        return RolloutCondition(rollouts.ANALYSIS, "True", reason, f"{step}: {summary}")
    if record.release:
        is_open = facts.awaits_answers or (phases.due_at(record, facts) or 0.0) > facts.now
        reason = ReleaseReason.ANALYZING if is_open else ReleaseReason.RELEASING
        return RolloutCondition(rollouts.ANALYSIS, "Unknown", reason, summary)
    if record.phase is RevisionPhase.OBSERVING:
        window = rollouts.format_duration(facts.policy.window_s)
        text = f"observing the new pods for {window}: {summary}"
        return RolloutCondition(rollouts.ANALYSIS, "True", "Observing", text)
    text = f"replacing the old pods: {summary}"
    return RolloutCondition(rollouts.ANALYSIS, "Unknown", "Replacing", text)


def in_release(
    own: RolloutCondition | None, record: RevisionRecord | None, release: OwningRelease
) -> RolloutCondition:
    """Return the condition during a release, given the one that the rollout has by itself.

    Its status is not True while pods are only watched, because the release waits for their health.
    """
    if own is not None and own.type == rollouts.ROLLED_BACK:
        return own
    subject = f"release {release.number}"
    reason: str = ReleaseReason.RELEASING
    text = f"{subject} watches the new pods"
    if release.has_failed:
        reason, text = ReleaseReason.ROLLING_BACK, f"{subject} is being rolled back"
    elif record is not None and record.is_promoted:
        reason, text = ReleaseReason.PROMOTED, f"{subject} ends when its pods are ready"
    elif own is not None and own.status == "True":
        return own
    elif own is not None and own.status == "Unknown":
        reason, text = own.reason, f"{text}: {own.message}"
    return RolloutCondition(rollouts.ANALYSIS, "Unknown", reason, text)


def transition_event(
    old: RevisionRecord | None, new: RevisionRecord, policy: RolloutPolicy, number: int
) -> EventInfo | None:
    """Return the Event for a change in the record of the revision `number`, if it deserves one."""
    if old is None:
        return None
    if old.phase is not new.phase and new.phase is RevisionPhase.FAILED:
        return EventInfo(EventSeverity.WARNING, "RolledBack", f"Revision {number} {new.message}")
    if old.phase is not new.phase and new.phase is RevisionPhase.FORCED:
        text = f"Revision {number} is rolled out without further checks"
        return EventInfo(EventSeverity.NORMAL, "RolloutForced", text)
    if old.phase is not new.phase and new.phase is RevisionPhase.STABLE:
        text = f"Revision {number} is good: {new.message}".removesuffix(": ")
        return EventInfo(EventSeverity.NORMAL, "RolloutSucceeded", text)
    if new.phase is RevisionPhase.CANARY and new.since and not old.since:
        text = f"Revision {number} is at {_step_text(new, policy)}"
        return EventInfo(EventSeverity.NORMAL, "CanaryStep", text)
    if old.suspected_at and not new.suspected_at and old.phase is new.phase:
        cause = "they have another cause" if new.release else "one of its nodes was lost"
        text = f"The errors of revision {number} are ignored, because {cause}"
        return EventInfo(EventSeverity.NORMAL, "AnalysisRestarted", text)
    return None


def _step_text(record: RevisionRecord, policy: RolloutPolicy) -> str:
    return f"canary step {record.step + 1} of {len(policy.steps)} ({policy.steps[record.step]})"
