"""How ConfigMaps and Secrets and the workloads that roll with them affect each other's health.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.objects import configuration, last_good, readiness
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import signals
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import HealthProblem, ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.planning.workloads import ROLLING

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.result import Diagnosis


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.extend(ROLLING, _add_to_workload)
    rules.extend(configuration.KINDS, _add_to_source)


def explain(entry: CacheEntry, diagnosis: Diagnosis, *, is_ready: bool) -> None:
    """Add what a workload's record says to its diagnosis."""
    record = configuration.record_of(entry.message)
    if record.error:
        diagnosis.report(
            "ConfigurationRejected",
            f"changes of its configuration are not rolled out, because {record.error}",
            "raise the quota or change the policy; the copy is retried automatically",
            detail=record.error,
            headline=f"changes of its configuration are not rolled out: {record.error}",
            origins=workloads.guards_in(record.error, entry.key.namespace),
            blocks=False,
        )
    elif record.pending:
        diagnosis.note(
            "ConfigurationPending",
            "its rollout starts once its template and configuration stop changing",
        )
    if record.changed and not is_ready:
        diagnosis.note(
            "ConfigurationChanged", f"its latest revision was started because {record.cause}"
        )
    elif record.changed:
        diagnosis.summary += f"; its latest revision was started because {record.cause}"
    for binding in record.bindings:
        if binding.source != binding.used != binding.seen:
            source = configuration.label(binding.resource, binding.source)
            diagnosis.summary += f"; it was rolled back to an earlier version of {source}"
    for condition in entry.message.status.conditions:
        if condition.reason == last_good.PINNED_REASON:
            diagnosis.summary += f"; {condition.message}"


def _add_to_workload(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    workload, record = entry.message, configuration.record_of(entry.message)
    if context.is_survey and not (record.error or diagnosis.inherited):
        return
    wanted, ready, _ = workloads.pod_counts(entry)
    is_ready = ready >= wanted and all(
        problem.pod is None or readiness.pod_ready(problem.pod.message)
        for problem in diagnosis.inherited
    )
    explain(entry, diagnosis, is_ready=is_ready)
    if record.changed:
        for index, problem in enumerate(diagnosis.inherited):
            has_started = problem.pod is not None and problem.pod.message.spec.nodeName
            is_explained = problem.origins or problem.reason in signals.REASONS
            if problem.needs_attention and has_started and not is_explained:
                diagnosis.inherited[index] = replace(
                    problem, cause=f"after {record.cause}, {problem.cause}"
                )
    # A survey cannot afford to compare the contents of all ConfigMaps and Secrets.
    is_skipped = context.is_survey and not record.error
    if is_skipped or diagnosis.is_stale or getattr(workload.spec, "paused", False):
        return
    if configuration.is_current(
        workload, partial(workloads.message_of, context.cluster, entry.key.namespace)
    ):
        return
    if record.error:
        diagnosis.update("ConfigurationRejected", state=ProblemState.FAILED, blocks=True)
    else:
        diagnosis.await_controller("its new configuration is about to be rolled out")


def _add_to_source(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Make a ConfigMap or Secret as ready as the workloads that roll with it."""
    resource, namespace, name = entry.key
    for workload in context.once(_users, namespace).get((resource, name), ()):
        if (problem := context.once(context.rules.examine, workload).obstacle()) is None:
            continue
        if context.may_read(*workload.key):
            problem = problem.about(context.object_name(workload))
        else:
            cause = "a workload that you may not read has not rolled out"
            problem = HealthProblem("NotRolledOut", cause, problem.state)
        diagnosis.inherited = [replace(problem, is_muted=True)]
        if problem.state is ProblemState.FAILED:
            return


def _users(context: DiagnosisContext, namespace: str) -> dict[tuple[str, str], list[CacheEntry]]:
    """Return the workloads that roll when a source changes, by its resource and name."""
    index: dict[tuple[str, str], list[CacheEntry]] = {}
    for resource in ROLLING:
        for workload in context.cluster.list(resource, namespace):
            for source in configuration.compared_objects(workload.message):
                index.setdefault(source, []).append(workload)
    return index
