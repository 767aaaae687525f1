"""Finds the services of applications whose old pod stops before its replacement starts.

Their backends hold requests, so that visitors wait for the new pod instead of getting an error. A
backend already holds them while the old pod serves, and so never lags behind its endpoints. If a
pod fails outside a rollout, requests fail at once.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects import conditions, rollouts
from holdfast.api.objects.application_labels import application_in
from holdfast.control.controllers.deployment import progress
from holdfast.control.controllers.hpa.targets import selects

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.control.controllers.reconcile import ClusterView

DEPLOYMENTS = "deployments.apps"


class StopFirstWorkloads:
    """The pod labels of one namespace's Deployments for which requests may wait."""

    def __init__(self, view: ClusterView, namespace: str) -> None:
        self._labels: dict[str, dict[str, str]] = {}  # by the Deployment's name
        for entry in view.list(DEPLOYMENTS, namespace):
            self.update(entry.key.name, entry.message)

    def any_selected_by(self, selector: Mapping[str, str]) -> bool:
        """Return whether a Service's selector matches the pods of one of the Deployments."""
        wanted = dict(selector)
        return any(selects(wanted, labels) for labels in self._labels.values())

    def update(self, name: str, deployment: Deployment | None) -> bool:
        """Note a Deployment, or with None its deletion. Return whether any backend may change."""
        before = self._labels.pop(name, None)
        if deployment is not None and _holds_requests(deployment):
            self._labels[name] = dict(deployment.spec.template.metadata.labels)
        return self._labels.get(name) != before


def _holds_requests(deployment: Deployment) -> bool:
    spec, status = deployment.spec, deployment.status
    is_stop_first = spec.strategy.type == "Recreate" and application_in(deployment.metadata.labels)
    if not is_stop_first or not spec.replicas or spec.paused:
        return False
    if status.availableReplicas or status.observedGeneration < deployment.metadata.generation:
        return True
    analysis = conditions.condition(status.conditions, rollouts.ANALYSIS)
    if analysis is not None and analysis.status != "False":
        return True
    progressing = conditions.condition(status.conditions, progress.PROGRESSING)
    if progressing is not None and progressing.status == "False":
        return False
    is_finished = progressing is not None and progressing.reason == progress.FINISHED
    return not is_finished or status.updatedReplicas < spec.replicas
