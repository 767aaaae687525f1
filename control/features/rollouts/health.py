"""Adds automatic rollbacks and canary steps to the health of a workload.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.advice.recovery_steps import RecoveryStep
from holdfast.api.objects import release_marks, rollouts
from holdfast.control.features.rollouts.reports import CANARY_PAUSED
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import owners, revisions
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.planning.workloads import ROLLING

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.extend(ROLLING, _add_supervision)


def explain(entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Add the state of a workload's supervised rollout to its diagnosis."""
    workload = entry.message
    target = f"{workload.DESCRIPTOR.name.lower()}/{entry.key.name} -n {entry.key.namespace}"
    if failure := rollouts.true_condition(workload, rollouts.ROLLED_BACK):
        diagnosis.note(
            rollouts.ROLLED_BACK, f"its template is not in use, because it was {failure.message}"
        )
        diagnosis.propose(
            rollouts.ROLLED_BACK,
            RecoveryStep(
                "fix the template, or restore the old one", (f"holdfast rollout undo {target}",)
            ),
            RecoveryStep("try the same template again", (f"holdfast rollout retry {target}",)),
        )
    elif undecided := rollouts.release_condition(workload):
        diagnosis.summary += f"; {undecided.message}"
    elif analysis := rollouts.true_condition(workload, rollouts.ANALYSIS):
        if analysis.reason != CANARY_PAUSED:
            diagnosis.summary += f"; {analysis.message}"
            return
        diagnosis.note(CANARY_PAUSED, f"its rollout waits at {analysis.message}")
        diagnosis.suggest("go on to the next step", f"holdfast rollout promote {target}")
        diagnosis.suggest("or return to the last good revision", f"holdfast rollout abort {target}")


def _add_supervision(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    if context.is_brief and not (diagnosis.progress or diagnosis.inherited):
        return
    own = Diagnosis()
    explain(entry, own)
    diagnosis.summary += own.summary
    if own.problems:
        rest = [problem for problem in diagnosis.problems if problem.reason != owners.PODS_MISSING]
        diagnosis.problems, diagnosis.hints = own.problems + rest, own.hints + diagnosis.hints
        if revisions.has_failed(entry):
            owners.fail_rollout(entry, diagnosis, rollouts.ROLLED_BACK)
            diagnosis.update(rollouts.ROLLED_BACK, topic="rollback")
    for problems in (diagnosis.problems, diagnosis.inherited):
        for index, problem in enumerate(problems):
            is_of_pods = problem.pod is not None or problem.reason in workloads.REJECTIONS
            if (
                is_of_pods
                and problem.state is ProblemState.FAILED
                and _rolls_back(context.cluster, entry)
            ):
                detail = f"{problem.detail or problem.cause}; waiting for its automatic rollback"
                problems[index] = replace(problem, state=ProblemState.LASTING, detail=detail)


def _rolls_back(cluster: ClusterView, entry: CacheEntry) -> bool:
    """Return whether the workload's controller will return to a good revision if this one fails."""
    if rollouts.policy_of(entry.message) is None:
        return False
    if release_marks.is_being_released(cluster, entry.message):
        return False
    history = revisions.revisions_of(cluster, entry)
    records = [rollouts.record_of(revision.message) for revision in history]
    phases = [record and record.phase for record in records]
    stable, forced = rollouts.RevisionPhase.STABLE, rollouts.RevisionPhase.FORCED
    return stable in phases[:-1] and phases[-1] is not forced
