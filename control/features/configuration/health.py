"""Explains, for `holdfast why` and `plan`, how ConfigMaps and Secrets affect a workload's revision.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import configuration, last_good

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import Diagnosis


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
