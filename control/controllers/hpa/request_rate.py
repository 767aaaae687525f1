"""The metric `requests-per-second`, which the built-in gateway measures, and waking from zero.

The gateway holds the requests for a Service if it selects the pod template of a workload for which
`can_wake` holds. A held request for such a Service starts one replica of that workload.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api import selectors
from holdfast.api.objects import owners
from holdfast.api.objects.conditions import is_true
from holdfast.api.objects.rules.hpa import REQUEST_RATE_METRIC, ROUTE_RESOURCES
from holdfast.control.controllers.hpa import normalization, targets
from holdfast.control.controllers.hpa.replica_calculator import MetricUnavailableError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from holdfast.api.autoscaling.v2 import autoscaling_pb2 as autoscaling
    from holdfast.control.controllers.hpa.metrics import HpaContext
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.sessions.request_metrics import RequestLoad, RequestMetrics, SeriesLabels

    SeriesFilter = Callable[[SeriesLabels], bool]

SCALED_TO_ZERO = "ScaledToZero"
"""The condition that says that the HPA itself, and not a user, scaled the target to zero."""


def is_request_rate(spec: autoscaling.MetricSpec) -> bool:
    """Return whether a metric has the name of the gateway's metric."""
    sources = (spec.pods, spec.object, spec.external)
    return any(source.metric.name == REQUEST_RATE_METRIC for source in sources)


def can_wake(hpa: autoscaling.HorizontalPodAutoscaler, replicas: int) -> bool:
    """Return whether a held request gets a pod from an HPA whose target has these replicas."""
    spec = hpa.spec
    return (
        not spec.minReplicas
        and any(map(is_request_rate, spec.metrics))
        and spec.behavior.scaleUp.selectPolicy != normalization.DISABLED
        and (replicas > 0 or is_true(hpa.status.conditions, SCALED_TO_ZERO))
    )


def selecting_services(
    view: ClusterView, target: targets.ScaleTarget, services: Iterable[str]
) -> set[str]:
    """Return those of the Services that select the pods of a target's template."""
    labels, namespace = targets.template_labels(target.entry), target.entry.key.namespace
    entries = (view.get("services", namespace, name) for name in services)
    return {
        entry.key.name
        for entry in entries
        if entry is not None and targets.selects(dict(entry.message.spec.selector), labels)
    }


def measure(
    spec: autoscaling.MetricSpec, context: HpaContext, requests: RequestMetrics
) -> RequestLoad:
    """Return the load that a metric stands for.

    Raises MetricUnavailableError, or ApiError for an invalid selector. A metric that the gateway
    cannot observe has no value, because a rate of 0 would stop the pods.
    """
    routed = requests.routed_services(context.namespace)
    in_scope, is_routed = _scope(spec, context, routed)
    identifier = getattr(spec, spec.type.lower()).metric
    selector = selectors.EVERYTHING
    if identifier.HasField("selector"):
        selector = selectors.from_message(identifier.selector)

    def wanted(labels: SeriesLabels) -> bool:
        names = {"service": labels.service, labels.route_kind.lower(): labels.route}
        return in_scope(labels) and selector.matches(names)

    load = requests.load(context.namespace, wanted, context.now)
    if not load.is_active and not is_routed():
        raise MetricUnavailableError("no route of the built-in gateway leads there")
    return load


def _scope(
    spec: autoscaling.MetricSpec, context: HpaContext, routed: Iterable[str]
) -> tuple[SeriesFilter, Callable[[], bool]]:
    """Return the filter for a metric's series, and a check that requests could arrive in them."""
    namespace, described = context.namespace, spec.object.describedObject
    kind, name = described.kind, described.name
    if spec.type == "External" or kind == "Namespace":
        return lambda labels: labels.service_namespace == namespace, lambda: any(routed)
    if kind == "Service":
        return (
            lambda labels: (labels.service_namespace, labels.service) == (namespace, name),
            lambda: name in routed,
        )
    if kind in ROUTE_RESOURCES:
        if context.view.get(ROUTE_RESOURCES[kind], namespace, name) is None:
            raise MetricUnavailableError(f'{kind} "{name}" not found')
        route = (namespace, kind, name)
        return (
            lambda labels: (labels.namespace, labels.route_kind, labels.route) == route,
            lambda: any(routed),
        )
    target = context.target
    if (
        spec.type == "Object"
        and targets.find(context.view, namespace, described).entry is not target.entry
    ):
        raise MetricUnavailableError(
            "the described object must be a Service, a route or the autoscaler's own target"
        )
    return _target_filter(context), lambda: bool(selecting_services(context.view, target, routed))


def _target_filter(context: HpaContext) -> SeriesFilter:
    """Return the filter for the requests to the target's pods, and those that found no pod."""
    view, target = context.view, context.target
    metadata = target.entry.message.metadata
    controllers = {
        f"{owner.kind}/{owner.name}"
        for pod in context.pods
        if (owner := owners.controller_of(pod.metadata)) is not None
    }
    # The requests to the pods that a rollout has just replaced still count.
    replica_sets = view.by_index("replicasets.apps", "owner", metadata.uid)
    controllers.update(f"ReplicaSet/{entry.key.name}" for entry in replica_sets)

    def in_scope(labels: SeriesLabels) -> bool:
        if labels.service_namespace != context.namespace:
            return False
        if labels.controller:
            return labels.controller in controllers
        return bool(selecting_services(view, target, [labels.service]))

    return in_scope
