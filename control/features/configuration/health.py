"""Explains, for `holdfast why` and `plan`, how ConfigMaps and Secrets affect a workload's revision.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.objects import configuration, last_good

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext


def explain(entry: CacheEntry, diagnosis: Diagnosis, *, is_ready: bool) -> None:
    """Add what a workload's record says to its diagnosis."""
    record = configuration.record_of(entry.message)
    if record.error:
        diagnosis.add(
            f"changes of its configuration are not rolled out, because {record.error}",
            "raise the quota or change the policy; the copy is retried automatically",
        )
    elif record.pending:
        diagnosis.add("its rollout starts once its template and configuration stop changing")
    if record.changed and not is_ready:
        diagnosis.add(f"its latest revision was started because {record.cause}")
    elif record.changed:
        diagnosis.summary += f"; its latest revision was started because {record.cause}"
    for binding in record.bindings:
        if binding.source != binding.used != binding.seen:
            source = configuration.label(binding.resource, binding.source)
            diagnosis.summary += f"; it was rolled back to an earlier version of {source}"
    for condition in entry.message.status.conditions:
        if condition.reason == last_good.PINNED_REASON:
            diagnosis.summary += f"; {condition.message}"


def caused_rollouts(
    context: DiagnosisContext, written: Iterable[tuple[str, str, str]], start_revision: int
) -> Iterator[str]:
    """Yield a sentence for each rollout that a simulated change of a source has started.

    `start_revision` is the simulation's revision before the objects in `written` were written.
    """
    changed: dict[str, set[str]] = {}
    for resource, namespace, name in written:
        source = context.cluster.get(resource, namespace, name)
        if resource in configuration.KINDS and source and source.revision > start_revision:
            changed.setdefault(namespace, set()).add(configuration.label(resource, name))
    for namespace, labels in changed.items():
        for resource in configuration.WORKLOADS:
            for entry in context.list(resource, namespace):
                if entry.revision <= start_revision:
                    continue
                record = configuration.record_of(entry.message)
                workload = f"{kinds.by_resource(resource).singular}/{entry.key.name}"
                if record.error:
                    yield f"{workload}: {record.error}"
                    continue
                causes = (label for label in record.changed if label in labels)
                yield from (f"changing {label} rolls {workload}" for label in causes)
