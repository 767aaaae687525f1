"""Finds the pods that an autoscaler can start from zero, so that their requests can be held.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import kinds, multimaps
from holdfast.control.controllers.hpa import request_rate, targets

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from holdfast.control.controllers.reconcile import ClusterView

AUTOSCALERS = "horizontalpodautoscalers.autoscaling"
WORKLOADS = (
    "deployments.apps",
    "statefulsets.apps",
    "replicasets.apps",
    "replicationcontrollers",
    kinds.CUSTOM,
)
"""The resources that an autoscaler can scale."""


class ZeroScaledWorkloads:
    """The pod labels of one namespace's workloads that a held request can wake."""

    def __init__(self, view: ClusterView, namespace: str) -> None:
        self._view = view
        self._namespace = namespace
        self._target_names: dict[str, str] = {}  # by autoscaler
        self._autoscalers_by_target: dict[str, set[str]] = {}
        self._labels: dict[str, dict[str, str]] = {}  # by autoscaler, if its target exists
        for entry in view.list(AUTOSCALERS, namespace):
            self.reload(entry.key.name)

    def autoscalers_of(self, workload: str) -> Iterable[str]:
        """Return the names of the autoscalers whose target has this name, of whatever kind."""
        return self._autoscalers_by_target.get(workload, ())

    def any_selected_by(self, selector: Mapping[str, str]) -> bool:
        """Return whether a Service's selector matches the pods of one of the workloads."""
        wanted = dict(selector)
        return any(targets.selects(wanted, labels) for labels in self._labels.values())

    def reload(self, autoscaler: str) -> list[dict[str, str]]:
        """Read an autoscaler and its target. If their labels changed, return the old and new."""
        if target_name := self._target_names.pop(autoscaler, ""):
            multimaps.discard(self._autoscalers_by_target, target_name, autoscaler)
        old, new = self._labels.pop(autoscaler, {}), self._read_labels(autoscaler)
        if new:
            self._labels[autoscaler] = new
        return [] if old == new else [old, new]

    def _read_labels(self, autoscaler: str) -> dict[str, str]:
        entry = self._view.get(AUTOSCALERS, self._namespace, autoscaler)
        if entry is None:
            return {}
        spec = entry.message.spec
        if spec.minReplicas or not spec.HasField("minReplicas"):
            return {}
        self._target_names[autoscaler] = spec.scaleTargetRef.name
        self._autoscalers_by_target.setdefault(spec.scaleTargetRef.name, set()).add(autoscaler)
        try:
            target = targets.find(self._view, self._namespace, spec.scaleTargetRef)
        except targets.TargetMissingError:
            return {}
        if not request_rate.can_wake(entry.message, target.replicas):
            return {}
        return targets.template_labels(target.entry)
