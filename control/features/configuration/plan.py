"""Reports for `holdfast plan` which rollouts a changed ConfigMap or Secret would start.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.objects import configuration
from holdfast.control.planning.simulation.hooks import PlanHooks, SimulatedChange

if TYPE_CHECKING:
    from holdfast.control.planning.diagnosis.context import DiagnosisContext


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


def register(hooks: PlanHooks) -> None:
    """Add the remarks about ConfigMaps and Secrets."""
    hooks.reports.append(_report)


def _report(change: SimulatedChange) -> None:
    remarks = caused_rollouts(change.context, change.written, change.start_revision)
    change.reply.remarks.extend(remarks)
