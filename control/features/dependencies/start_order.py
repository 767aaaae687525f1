"""Reports for `holdfast plan` in which order workloads would start, and which would keep waiting.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from holdfast.api.objects import dependencies
from holdfast.api.objects.dependencies import SERVICES, WORKLOADS, DependencyNode
from holdfast.control.features.dependencies.health import add_waits
from holdfast.control.planning.diagnosis.context import Diagnosis

if TYPE_CHECKING:
    from holdfast.api.rpc.v1 import planning_pb2 as wire
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.simulation.outcome import WorkloadKey


def report(
    context: DiagnosisContext, written: Iterable[WorkloadKey], reply: wire.PlanReply
) -> None:
    """Add the remarks about the written objects' dependencies to a reply that has its effects."""
    objects: dict[WorkloadKey, Any] = {}
    for key in written:
        entry = context.get(*key)
        if entry is None or key.resource not in (SERVICES, *WORKLOADS.values()):
            continue
        objects[key] = entry.message
        if key.resource != SERVICES and dependencies.is_waiting(entry.message):
            diagnosis = Diagnosis()
            add_waits(context, entry, diagnosis)
            node = DependencyNode(key.resource, key.name)
            reply.remarks.extend(f"{node}: {problem}" for problem in diagnosis.problems)
            reply.blocked += 1
    starting = {(e.resource, e.namespace, e.name) for e in reply.effects if e.made}
    keys, pairs = [*objects], [(key.resource, message) for key, message in objects.items()]
    needs = dependencies.edges(pairs)
    # A Service's edges alone impose no order.
    dependants = [i for i, key in enumerate(keys) if needs[i] and key.resource != SERVICES]
    involved = dict.fromkeys(dependants)
    for position in dependants:
        for needed in needs[position]:
            involved |= dict.fromkeys((needed, *needs[needed]))
    shown = {
        i for i in involved if keys[i] in starting and not dependencies.is_waiting(pairs[i][1])
    }
    steps = [
        ", ".join(str(DependencyNode(keys[i].resource, keys[i].name)) for i in level if i in shown)
        for level in dependencies.levels(pairs)
        if not shown.isdisjoint(level)
    ]
    if len(steps) > 1:
        reply.remarks.append(f"start order: {'; then '.join(steps)}")
