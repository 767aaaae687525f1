"""An in-memory cluster with a Deployment and its autoscaler."""

from __future__ import annotations

from typing import Any

from holdfast.api.autoscaling.v1 import autoscaling_pb2 as scales
from holdfast.api.objects.conditions import condition
from holdfast.api.rpc.v1 import usage_pb2 as wire
from holdfast.control.controllers.hpa import HpaController
from holdfast.control.controllers.reconcile import ClusterView, Decision, ReconcileKey
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.sessions.metric_subscriptions import CustomMetric, MetricSubscription
from holdfast.control.sessions.pod_metrics import PodMetricsSample
from tests.support.world import World

RESOURCE = "horizontalpodautoscalers.autoscaling"
KEY = ReconcileKey("default", "web")


class ScaledDeployment:
    """An in-memory cluster with a Deployment `web`, whose pods request 100m of CPU, and an HPA.

    `milli` is each pod's CPU usage in millicores, or None if no metrics are reported. `values`
    holds the custom metrics that the pods expose.
    """

    def __init__(self, world: World) -> None:
        self.world = world
        self.milli: int | None = 80
        self.values: dict[CustomMetric, float] = {}
        self.subscription: MetricSubscription | None = None

    def pod_metrics(self, _node: str, uid: str, now: float) -> PodMetricsSample | None:
        if self.milli is None:
            return None
        used = wire.PodUsage(uid=uid)
        used.containers.add(name="main").amounts.cpu_micros = self.milli * 1000
        return PodMetricsSample(now, used, self.values)

    async def advance(self, seconds: float = 2.0, times: int = 1) -> int:
        """Advance the clock by `seconds`, `times` times, and return the desired replica count."""
        for _ in range(times):
            await self.world.wait(seconds)
        return self.replicas

    @property
    def replicas(self) -> int:
        return int(self.world.get("deployments.apps", "web").spec.replicas)

    def hpa_condition(self, kind: str = "ScalingActive") -> tuple[str, str]:
        """Return the status and reason of an HPA condition, or two empty strings if it is unset."""
        current = condition(self.world.get(RESOURCE, "web").status.conditions, kind)
        return (current.status, current.reason) if current else ("", "")

    async def scale(self, replicas: int) -> None:
        """Scale the Deployment manually."""
        message = scales.Scale(spec=scales.ScaleSpec(replicas=replicas))
        await self.world.do(
            Intent(IntentVerb.UPDATE, "deployments.apps", "default", "web", message, "scale")
        )


class RecordingHpaController(HpaController):
    """An HPA controller that records its latest metric subscription."""

    def __init__(self, cluster: ScaledDeployment) -> None:
        super().__init__(cluster.pod_metrics)
        self._cluster = cluster

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        decision = super().reconcile(view, key, now)
        self._cluster.subscription = decision.subscription
        return decision


def autoscaler(name: str = "web", **spec: Any) -> dict[str, Any]:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    return {
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"scaleTargetRef": target, "maxReplicas": 6, **spec},
    }
