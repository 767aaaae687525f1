"""Indexes of workloads and autoscalers, so that no event makes the controller list a namespace.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.apps.v1.apps_pb2 import DaemonSet, Deployment, StatefulSet
from holdfast.api.features.objectives import slo
from holdfast.api.objects import dependencies, rollouts
from holdfast.control.controllers.deployment.revisions import REVISION
from holdfast.control.store.commands import Key
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.autoscaling.v2.autoscaling_pb2 import HorizontalPodAutoscaler
    from holdfast.api.messages import RollingWorkload
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.sessions.request_metrics import SeriesLabels

AUTOSCALERS = "horizontalpodautoscalers.autoscaling"
REPLICA_SETS = "replicasets.apps"
_RESOURCES = {
    "Deployment": "deployments.apps",
    "StatefulSet": "statefulsets.apps",
    "DaemonSet": "daemonsets.apps",
    "ReplicaSet": REPLICA_SETS,
    "ReplicationController": "replicationcontrollers",
    "Job": "jobs.batch",
}


class WorkloadInventory:
    """The workloads by their pods' labels, and the HorizontalPodAutoscalers by their targets."""

    def __init__(self) -> None:
        self._by_label: dict[tuple[str, str, str], set[Key]] = {}
        self._autoscalers: dict[Key, set[str]] = {}

    def update_workload(self, update: CacheUpdate) -> None:
        """Apply the update of a Deployment, StatefulSet or DaemonSet."""
        if update.old is not None and update.new is not None:
            before, after = update.old.message.metadata, update.new.message.metadata
            if (before.uid, before.generation) == (after.uid, after.generation):
                return
        if update.old is not None:
            for label in pod_labels(update.old).items():
                multimaps.discard(
                    self._by_label, (update.old.key.namespace, *label), update.old.key
                )
        if update.new is not None:
            key = update.new.key
            for label in pod_labels(update.new).items():
                self._by_label.setdefault((key.namespace, *label), set()).add(key)

    def update_autoscaler(self, update: CacheUpdate) -> list[Key]:
        """Apply the update of an HPA, and return the workloads that gained or lost it."""
        old, new = _target_of(update.old), _target_of(update.new)
        if old == new:
            return []
        if old is not None and update.old is not None:
            multimaps.discard(self._autoscalers, old, update.old.key.name)
        if new is not None and update.new is not None:
            self._autoscalers.setdefault(new, set()).add(update.new.key.name)
        return [key for key in (old, new) if key is not None]

    def autoscaler_of(self, workload: Key) -> str:
        """Return the name of an HPA that targets a workload, or ""."""
        return min(self._autoscalers.get(workload, ()), default="")

    def selected(
        self, view: ClusterView, namespace: str, selector: Mapping[str, str]
    ) -> list[CacheEntry[RollingWorkload]]:
        """Return the workloads whose pods have all these labels, sorted by resource and name."""
        sets = [self._by_label.get((namespace, *label), set()) for label in selector.items()]
        keys = (key for key in min(sets, key=len, default=set()) if all(key in s for s in sets))
        return [entry for key in sorted(keys) if (entry := view.get(*key)) is not None]

    def attribute(
        self, view: ClusterView, series: SeriesLabels
    ) -> tuple[Iterable[CacheEntry], Key | None]:
        """Return the objectives that count a series, and the workload that served it, if any."""
        namespace = series.service_namespace
        kind, _, name = series.controller.partition("/")
        owner = view.get(_RESOURCES[kind], namespace, name) if kind in _RESOURCES else None
        workload = _workload_of(owner) if owner else None
        if series.route_kind == slo.KIND:
            entry = view.get(slo.RESOURCE, namespace, series.route)
            return [entry] if entry else [], workload
        label_sets = [pod_labels(owner)] if owner else []
        if owner is None and (service := view.get("services", namespace, series.service)):
            selector = service.message.spec.selector
            label_sets = [selector, *map(pod_labels, self.selected(view, namespace, selector))]
        objectives = {
            entry.key: entry
            for labels in label_sets
            for entry in slo.selecting(view, namespace, labels)
            if not entry.message.spec.HasField("histogram")
        }
        return objectives.values(), workload


def pod_labels(workload: CacheEntry[RollingWorkload]) -> Mapping[str, str]:
    """Return the labels of a workload's pod template."""
    return workload.message.spec.template.metadata.labels


def desired_replicas(workload: RollingWorkload) -> int:
    """Return the number of pods that a Deployment, StatefulSet or DaemonSet should have."""
    if isinstance(workload, DaemonSet):
        return workload.status.desiredNumberScheduled
    return workload.spec.replicas


def revision_of(workload: Deployment | StatefulSet) -> str:
    """Return the revision that a Deployment or StatefulSet rolls out or runs."""
    if isinstance(workload, Deployment):
        return workload.metadata.annotations.get(REVISION, "")
    return workload.status.updateRevision


def is_rolling_out(workload: Deployment | StatefulSet) -> bool:
    """Return whether a Deployment or StatefulSet is replacing the pods of an older revision."""
    if isinstance(workload, StatefulSet):
        strategy = workload.spec.updateStrategy
        if strategy.type == "OnDelete" or strategy.rollingUpdate.partition:
            return False  # Its revisions may stay mixed for good.
    if workload.status.updatedReplicas >= workload.status.replicas:
        return False
    # The old pods stay indefinitely after a rollback, and while the new revision waits.
    is_rolled_back = rollouts.true_condition(workload, rollouts.ROLLED_BACK) is not None
    return not is_rolled_back and not dependencies.is_waiting(workload)


def _workload_of(owner: CacheEntry) -> Key:
    """Return the Deployment of a ReplicaSet, or else the pods' owner itself."""
    for reference in owner.message.metadata.ownerReferences:
        if reference.controller and reference.kind == "Deployment":
            return Key(_RESOURCES["Deployment"], owner.key.namespace, reference.name)
    return owner.key


def _target_of(autoscaler: CacheEntry[HorizontalPodAutoscaler] | None) -> Key | None:
    if autoscaler is None:
        return None
    reference = autoscaler.message.spec.scaleTargetRef
    resource = _RESOURCES.get(reference.kind, "")
    if resource not in slo.SCALABLE or not reference.apiVersion.startswith("apps/"):
        return None
    return Key(resource, autoscaler.key.namespace, reference.name)
