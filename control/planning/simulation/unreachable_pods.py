"""Tells `holdfast plan` which of the written workloads wait for a pod on an unreachable node.

The simulation lets no time pass for such pods, so the remarks take what happens next from `why`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.objects import readiness, taints
from holdfast.control.cache.indexes import NODE
from holdfast.control.controllers import tainteviction
from holdfast.control.controllers.tainteviction import UnreachableFate
from holdfast.control.planning import snippets
from holdfast.control.planning.diagnosis import evictions, nodes
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.planning.simulation.outcome import WorkloadKey

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.planning.diagnosis.context import DiagnosisContext

NODES_MAX = 20
"""The most unreachable nodes whose pods are examined."""


def describe_waits(context: DiagnosisContext, written: Iterable[WorkloadKey]) -> Iterator[str]:
    """Yield one remark for each written workload that has a pod which is not replaced at once."""
    remaining = set(written)
    lost = filter(taints.is_dead, context.once(nodes.absent_nodes).values())
    for node in islice(lost, NODES_MAX):
        for entry in context.by_index("pods", NODE, node.metadata.name):
            owner = snippets.top_owner(context.cluster, entry.message)
            key = WorkloadKey(owner.kind.resource, entry.key.namespace, owner.name)
            if key in remaining and (wait := _describe_wait(context, entry.message, node)):
                remaining.remove(key)
                yield f"{owner.kind.singular}/{owner.name}: {wait}"


def _describe_wait(context: DiagnosisContext, pod: core.Pod, node: core.Node) -> str:
    fate = tainteviction.unreachable_fate(context.cluster, pod, node)
    if fate is UnreachableFate.REPLACED or readiness.pod_finished(pod):
        return ""
    evictions.add_outlook(context, pod, node, outlook := Diagnosis())
    hints = (": ".join(filter(None, hint)) for hint in outlook.hints)
    place = f"pod {pod.metadata.name} is on the unreachable node {node.metadata.name}"
    return "; ".join((place, *outlook.causes, *hints))
