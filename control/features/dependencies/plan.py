"""Reports for `holdfast plan` in which order workloads would start, and which would keep waiting.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from holdfast.api.objects import dependencies, readiness
from holdfast.api.objects.dependencies import (
    JOBS,
    PODS,
    SERVICES,
    WORKLOADS,
    Dependency,
    DependencyNode,
    DependencyStatus,
)
from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
from holdfast.control.features.dependencies.controllers import DependencyController
from holdfast.control.features.dependencies.health import add_waits
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.planning.simulation.hooks import PlanHooks

if TYPE_CHECKING:
    from holdfast.api.rpc.v1 import planning_pb2 as wire
    from holdfast.control.cache import CacheUpdate
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.simulation.outcome import WorkloadKey


class SimulatedDependencyController(DependencyController):
    """Assumes what is not simulated: running Jobs complete, and ready pods are endpoints."""

    def _pod_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        yield from super()._pod_changed(view, update)
        pod = update.new
        # Pods that are loaded into the simulation are there before the first reconcile.
        if update.old is None or pod is None or not readiness.pod_ready(pod.message):
            return
        for target, dependants in self._dependants.items():
            if (target.resource, target.namespace) == (SERVICES, pod.key.namespace):
                service = view.get(SERVICES, target.namespace, target.name)
                if service is not None and dependencies.selects(service.message, pod.message):
                    yield from dependants

    def _is_met(
        self, view: ClusterView, namespace: str, item: Dependency, status: DependencyStatus
    ) -> bool:
        if super()._is_met(view, namespace, item, status):
            return True
        target = view.get(item.resource, namespace, item.name)
        if target is None:
            return False
        if item.resource == JOBS:
            return bool(target.message.status.ready)
        if item.resource == PODS:
            return readiness.pod_ready(target.message)
        return item.resource == SERVICES and any(
            dependencies.selects(target.message, pod.message) and readiness.pod_ready(pod.message)
            for pod in view.list(PODS, namespace)
        )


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
            reply.remarks.extend(f"{node}: {problem}" for problem in diagnosis.causes)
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


def register(hooks: PlanHooks) -> None:
    """Simulate the dependencies, and report the start order."""
    hooks.controllers.append(SimulatedDependencyController)
    hooks.reports.append(lambda change: report(change.context, change.written, change.reply))
