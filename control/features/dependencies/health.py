"""Explains for `why` what a workload waits for, and follows the chain to its cause.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api.features.dependencies import dependency_states
from holdfast.api.objects import dependencies, readiness
from holdfast.api.objects.dependencies import PODS, SERVICES, Dependency, DependencyNode
from holdfast.control.features.dependencies.lookup import CachedNamespace
from holdfast.control.planning import pod_problems, workloads
from holdfast.control.planning.diagnosis import pod_states, revisions
from holdfast.control.planning.diagnosis.result import ProblemState
from holdfast.control.planning.diagnosis.rules import HealthRules
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.api.messages import ApiObject
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.diagnosis.result import Diagnosis

CHAIN_MAX = 8
"""The most dependencies that one sentence follows."""
PODS_MAX = 50
"""The most pods of a dependency that are searched for a cause."""
MISSING_S = 45.0
"""How long a workload may wait for an object that does not exist."""
_SYMPTOMS = ("ContainerExited", "ProbeNotPassed", "LivenessProbeFailed", "StartupProbeFailed")
"""The reasons with which a pod may fail because something that it needs is down."""


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.extend({SERVICES, *dependencies.WORKLOADS.values()}, _add_dependencies)
    rules.extend(workloads.OWNERS, _add_origins)


def add_waits(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Add what a workload waits for, and relate those objects, so that they are examined too."""
    resource, namespace, _ = entry.key
    lookup, message = CachedNamespace(context, namespace), entry.message
    if resource == SERVICES:
        waiting = filter(dependencies.is_waiting, lookup.selected(message))
        _relate(context, namespace, [*map(dependencies.node_of, waiting)], diagnosis)
    if resource not in dependencies.WORKLOADS.values():
        return
    if dependencies.is_delegated(message):
        workload = dependencies.top_workload(message, lookup.get)
        if workload is not None and dependencies.is_waiting(workload):
            _relate(context, namespace, [dependencies.node_of(workload)], diagnosis)
    if not dependencies.is_waiting(message):
        return
    unmet = _unmet(message, lookup)
    if cycle := unmet and dependency_states.find_cycle(dependencies.node_of(message), lookup):
        hint = f"remove one of them from the annotation {dependencies.DEPENDS_ON}"
        diagnosis.note("DependencyCycle", f"its dependencies form a cycle: {cycle}", hint)
        return
    if not unmet:
        diagnosis.note("DependenciesMet", "its dependencies are met, and it is about to start")
    for item in unmet:
        diagnosis.note(
            "WaitingForDependency", f"it waits for {_chain(context, namespace, item, CHAIN_MAX)}"
        )
        if context.is_missing(item.resource, namespace, item.name):
            diagnosis.suggest(f"create {item.node}, or correct {dependencies.DEPENDS_ON}")
    _relate(context, namespace, [item.node for item in unmet], diagnosis)


def _relate(
    context: DiagnosisContext, namespace: str, nodes: list[DependencyNode], diagnosis: Diagnosis
) -> None:
    entries = (context.get(node.resource, namespace, node.name) for node in nodes)
    diagnosis.related += [entry for entry in entries if entry is not None]


def _unmet(workload: ApiObject, lookup: CachedNamespace) -> list[Dependency]:
    """Return the dependencies that the controller has reported, or else those that look unmet."""
    status = dependencies.status_of(workload)
    assert status is not None
    items = dependencies.of(workload)
    if status.pending == dependencies.revision(workload):
        return [item for item in items if str(item) in status.waiting]
    return [i for i in items if not dependency_states.evaluate(i, lookup, status.completed).is_met]


def _chain(context: DiagnosisContext, namespace: str, item: Dependency, steps: int) -> str:
    """Return the dependency's name, followed by the reasons for which it is not met."""
    if not context.may_read(item.resource, namespace, item.name):
        return f"{item}, which you may not read"
    lookup = CachedNamespace(context, namespace)
    target = lookup.get(item.resource, item.name)
    state = dependency_states.evaluate(item, CachedNamespace(context.cluster, namespace))
    if target is None or not steps or dependencies.failure_of(item, target):
        return f"{item}, which {state.text}"
    is_service = item.resource == SERVICES
    for workload in lookup.selected(target) if is_service else [target]:
        if dependencies.is_waiting(workload) and (unmet := _unmet(workload, lookup)):
            subject = f"whose {dependencies.node_of(workload)}" if is_service else "which"
            return f"{item}, {subject} waits for {_chain(context, namespace, unmet[0], steps - 1)}"
    pods = () if is_service or item.resource == PODS else lookup.pods(target)
    for _, pod in zip(range(PODS_MAX), pods, strict=False):
        if problem := pod_problems.status_problem(pod):
            verb = "is not ready" if problem.reason == "ProbeNotPassed" else "fails"
            return f"{item}, whose pod {pod.metadata.name} {verb}: {problem.cause}"
    return f"{item}, which {state.text}"


def _add_dependencies(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Let its dependencies, and not the pods that they hold back, decide a workload's state."""
    resource, message = entry.key.resource, entry.message
    is_held = resource not in (SERVICES, PODS) and dependencies.is_waiting(message)
    if is_held or not context.is_brief:
        add_waits(context, entry, diagnosis)
    if resource == PODS and dependencies.is_gated(message):
        cause = "it starts when its dependencies are met"
        diagnosis.update("SchedulingSkipped", reason="DependencyGate", cause=cause)
        diagnosis.problems.sort(key=lambda problem: problem.reason == "DependencyGate")
    if not is_held or not diagnosis.progress or diagnosis.is_stale:
        return
    diagnosis.progress = dependencies.waiting_message(message) or diagnosis.progress
    diagnosis.inherited = [problem for problem in diagnosis.inherited if not problem.blocks]
    diagnosis.update("Paused", *workloads.REJECTIONS, blocks=False)
    get = partial(workloads.message_of, context, entry.key.namespace)
    if failure := dependencies.failure(message, get):
        failed = tuple(
            Key(item.resource, entry.key.namespace, item.name)
            for item in dependencies.of(message)
            if dependencies.failure_of(item, get(item.resource, item.name))
        )
        diagnosis.update(
            "WaitingForDependency",
            "DependencyCycle",
            "DependenciesMet",
            reason="DependencyFailed",
            state=ProblemState.FAILED,
            since=revisions.last_transition(entry),
            detail=failure,
            origins=failed,
            topic="rollback" if failed[0].resource in workloads.ROLLING else "",
        )
    else:
        _check_endless_wait(context, entry, diagnosis)


def _check_endless_wait(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Make a wait for a cycle or for a missing object, such as a removed Job, a lasting problem."""
    status, namespace = dependencies.status_of(entry.message), entry.key.namespace
    if status is None or not status.since or not context.has_lasted(status.since, MISSING_S):
        return
    if getattr(entry.message.spec, "suspend", False):
        return
    unmet = _unmet(entry.message, CachedNamespace(context, namespace))
    reasons = ["DependencyCycle"]
    if any(context.is_missing(item.resource, namespace, item.name) for item in unmet):
        reasons.append("WaitingForDependency")
    diagnosis.update(*reasons, state=ProblemState.LASTING, since=status.since, blocks=False)


def _add_origins(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Attribute a workload's crashes and failing requests to the dependencies that are down."""
    if not (context.is_survey and (diagnosis.inherited or diagnosis.shared)):
        return
    down = [
        key
        for item in dependencies.of(entry.message)
        for key in context.once(_failing_providers, entry.key.namespace, item)
    ]
    diagnosis.inherited = [
        replace(item, origins=(*item.origins, *down)) if item.reason in _SYMPTOMS else item
        for item in diagnosis.inherited
    ]
    if down:
        for incident in diagnosis.shared.values():
            incident.update(origins=tuple(down))


def _failing_providers(context: DiagnosisContext, namespace: str, item: Dependency) -> list[Key]:
    """Return the workloads behind a dependency whose pods all fail."""
    if (target := context.get(item.resource, namespace, item.name)) is None:
        return []
    providers = [target]
    if item.resource == SERVICES and (selector := dict(target.message.spec.selector)):
        providers = [*context.selected_workloads(namespace, selector)]
    return [
        provider.key
        for provider in providers
        if context.may_read(*provider.key)
        and all(
            pod_states.failing_since(context, pod) or not readiness.pod_ready(pod.message)
            for pod in workloads.pods_of(context, provider)
        )
    ]
