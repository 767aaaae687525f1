"""Decides whether the deletion of an object is stuck, and finds what it waits for.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING

import holdfast.control.cache.served_kinds as served_kinds
from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import NAMED_MAX, DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, HealthProblem, ProblemState
from holdfast.control.planning.workloads import TERMINATING
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from collections.abc import Sequence

    from holdfast.control.cache import CacheEntry

NAMESPACES = "namespaces"
STUCK_S = 60.0
"""How long a deletion may take, apart from the grace periods of the pods that it waits for."""
_WAIT_FOR_PODS = frozenset(("foregroundDeletion", "kubernetes.io/pvc-protection"))
"""The finalizers that stay until some pods have ended."""
_OWN_FINALIZER = re.compile(r"[^/]*$|external-attacher/|([^/]*\.)?(holdfast\.dev|kubernetes\.io)/")
"""The finalizers of built-in controllers, whose removal could leave data in use or behind."""


def is_stuck(context: DiagnosisContext, entry: CacheEntry) -> bool:
    """Return whether the deletion of a terminating object has taken too long."""
    meta, is_namespace = entry.message.metadata, entry.key.resource == NAMESPACES
    since = meta.deletionTimestamp.seconds
    if not ((is_namespace or meta.finalizers) and context.has_lasted(since, STUCK_S)):
        return False
    if context.now < since + context.rules.deletion_limits_s.get(entry.key.resource, 0):
        return False
    waits_for_pods = is_namespace or not _WAIT_FOR_PODS.isdisjoint(meta.finalizers)
    return not (waits_for_pods and context.has_terminating_pods(meta.namespace or meta.name))


def add_deletion(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Add the deletion of a terminating object, which is a lasting problem once it is stuck."""
    meta, is_namespace = entry.message.metadata, entry.key.resource == NAMESPACES
    since = meta.deletionTimestamp.seconds
    state = ProblemState.LASTING if is_stuck(context, entry) else ProblemState.IN_PROGRESS
    if entry.key.resource == "pods":  # Its rule describes the deletion.
        if state is not ProblemState.LASTING or diagnosis.lasting():
            return
    elif is_namespace:
        diagnosis.problems[:1] = [
            replace(problem, state=state, label=TERMINATING) for problem in diagnosis.problems[:1]
        ]
    elif meta.namespace:
        diagnosis.update(is_muted=True)
    origins = (Key(NAMESPACES, "", meta.namespace),) if meta.namespace else ()
    cause = generic.describe_deletion(context, entry)
    rest = [problem for problem in diagnosis.problems if problem.reason != TERMINATING]
    diagnosis.problems = [HealthProblem(TERMINATING, cause, state, since, origins=origins), *rest]
    if (
        state is ProblemState.LASTING
        and meta.finalizers
        and (step := _finalizer_step(context, entry))
    ):
        diagnosis.propose(TERMINATING, step)


def diagnose_namespace(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry] = ()
) -> Diagnosis:
    """Examine a namespace, and name the objects whose finalizers keep it from being deleted."""
    diagnosis, namespace = generic.diagnose(context, entry), entry.key.name
    since = entry.message.metadata.deletionTimestamp.seconds
    if not since or (context.is_brief and not context.has_lasted(since, STUCK_S)):
        return diagnosis
    held = (
        content
        for resource in served_kinds.resources(context.cluster, namespaced=True)
        for content in context.list(resource, namespace)
        if content.is_deleting and content.message.metadata.finalizers
    )
    for position, content in enumerate(islice(held, NAMED_MAX)):
        name, finalizers = context.object_name(content), content.message.metadata.finalizers
        problem = f"{name} waits for these finalizers: {', '.join(finalizers)}"
        own = Diagnosis([HealthProblem("FinalizersRemain", problem)])
        if step := _finalizer_step(context, content):
            own.propose("FinalizersRemain", step)
        diagnosis.problems.insert(position, own.problems[0])
        diagnosis.hints += own.hints
    return diagnosis


def _finalizer_step(context: DiagnosisContext, entry: CacheEntry) -> RecoveryStep | None:
    """Return the step that removes an object's finalizers, unless Holdfast handles one of them."""
    if any(map(_OWN_FINALIZER.match, entry.message.metadata.finalizers)):
        return None
    name, namespace = context.object_name(entry), entry.key.namespace
    target = (name, "-n", namespace) if namespace else (name,)
    patch = ("--type=merge", "-p", '{"metadata":{"finalizers":null}}')
    return RecoveryStep(
        f"if no controller is left to clean up after {name}, remove its finalizers",
        (shell_line("holdfast", "patch", *target, *patch),),
        erases="it without that cleanup",
    )
