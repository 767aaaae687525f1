"""Decides whether the deletion of an object is stuck, and finds what it waits for.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

import holdfast.control.cache.served_kinds as served_kinds
from holdfast.control.planning.diagnosis import generic
from holdfast.control.planning.diagnosis.context import NAMED_MAX, Diagnosis, DiagnosisContext

if TYPE_CHECKING:
    from collections.abc import Sequence

    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.readiness.context import ReadinessContext

NAMESPACES = "namespaces"
STUCK_S = 60.0
"""How long a deletion may take, apart from the grace periods of the pods that it waits for."""
_WAIT_FOR_PODS = frozenset(("foregroundDeletion", "kubernetes.io/pvc-protection"))
"""The finalizers that stay until some pods have ended."""


class StuckDeletion(NamedTuple):
    """A deletion that has taken too long."""

    since: float
    """When the object was to be deleted, in Unix seconds."""
    cause: str


def stuck_deletion(context: ReadinessContext, entry: CacheEntry) -> StuckDeletion | None:
    """Evaluate an object that the caller may read. Return None unless its deletion is stuck."""
    meta, is_namespace = entry.message.metadata, entry.key.resource == NAMESPACES
    since = meta.deletionTimestamp.seconds
    if not (since and (is_namespace or meta.finalizers) and context.has_lasted(since, STUCK_S)):
        return None
    waits_for_pods = is_namespace or not _WAIT_FOR_PODS.isdisjoint(meta.finalizers)
    if waits_for_pods and context.has_terminating_pods(meta.namespace or meta.name):
        return None
    details = diagnose_namespace(context.caller, entry).problems if is_namespace else []
    cause = "; ".join([generic.describe_deletion(context.caller, entry), *details[:1]])
    return StuckDeletion(since, cause)


def diagnose_namespace(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry] = ()
) -> Diagnosis:
    """Examine a namespace, and name the objects whose finalizers keep it from being deleted."""
    diagnosis, namespace = generic.diagnose(context, entry), entry.key.name
    if not entry.is_deleting:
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
        diagnosis.problems.insert(position, problem)
        diagnosis.suggest(
            f"if no controller is left to clean up after {name}, remove its finalizers",
            f"holdfast edit {name} -n {namespace}",
        )
    return diagnosis
