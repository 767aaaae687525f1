"""The dependency controller of the simulation behind `holdfast plan`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.objects import dependencies, readiness
from holdfast.api.objects.dependencies import JOBS, PODS, SERVICES, Dependency, DependencyStatus
from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
from holdfast.control.features.dependencies.controllers import DependencyController

if TYPE_CHECKING:
    from holdfast.control.cache import CacheUpdate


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
