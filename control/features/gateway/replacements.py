"""Finds the services of applications whose old pod stops before its replacement starts.

Their backends hold requests, so that visitors wait for the new pod instead of getting an error. A
backend already holds them while the old pod serves, and so never lags behind its endpoints. If a
pod fails outside a rollout, requests fail at once. Other replacements, such as a drain's, reach the
backends through the mark on their EndpointSlices.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects.application_labels import application_in
from holdfast.control.controllers.hpa.targets import selects
from holdfast.control.controllers.replacements import DEPLOYMENTS, is_rolling_out

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.control.controllers.reconcile import ClusterView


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
    spec = deployment.spec
    is_stop_first = spec.strategy.type == "Recreate" and application_in(deployment.metadata.labels)
    if not is_stop_first or not spec.replicas or spec.paused:
        return False
    return bool(deployment.status.availableReplicas) or is_rolling_out(deployment)
