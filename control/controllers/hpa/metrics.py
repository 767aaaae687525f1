"""Reads each metric of an HPA and computes the replica count that it proposes.

It also determines which pod metrics the node agents must report for the HPA (`build_subscription`).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import selectors
from holdfast.api.autoscaling.v2 import autoscaling_pb2 as autoscaling
from holdfast.api.errors import ApiError
from holdfast.api.objects import requests, scrape_annotations
from holdfast.api.objects.requests import CPU, MEMORY
from holdfast.api.objects.rules.hpa import REQUEST_RATE_METRIC
from holdfast.api.values import quantity
from holdfast.control.controllers.hpa import replica_calculator, request_rate, targets
from holdfast.control.controllers.hpa.replica_calculator import (
    HpaTolerance,
    MetricUnavailableError,
    PodSample,
)
from holdfast.control.sessions.metric_subscriptions import (
    CustomMetric,
    MetricInterest,
    MetricSubscription,
)

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.controllers.hpa.targets import ScaleTarget
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.sessions.pod_metrics import PodMetricsLookup, PodMetricsSample
    from holdfast.control.sessions.request_metrics import RequestMetrics


class ReplicaProposal(NamedTuple):
    """The replica count that one metric proposes."""

    replicas: int
    name: str
    """The metric as it is described in conditions and Events."""
    status: autoscaling.MetricStatus


class MetricFailedError(Exception):
    """A metric could not be evaluated. `reason` is the reason for the HPA's condition."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class HpaContext(NamedTuple):
    """The inputs of one evaluation of an HPA."""

    view: ClusterView
    namespace: str
    target: ScaleTarget
    pods: Sequence[core.Pod]
    """The target's pods."""
    exposing: Sequence[core.Pod]
    """The pods in the namespace that expose custom metrics."""
    pod_metrics: PodMetricsLookup
    now: float
    """Unix seconds."""
    requests: RequestMetrics | None
    """The gateway's measurements, or None if there are none, as in a plan."""
    is_awaited: bool
    """Whether requests are held for the target, or it has yet to serve those that woke it."""
    exposed_rates: set[bytes]
    """The encoded specs of the request rates that pods have exposed themselves. `propose` adds."""

    def metrics_of(self, pod: core.Pod) -> PodMetricsSample | None:
        """Return a pod's usage and custom metrics, or None if its node has reported none."""
        return self.pod_metrics(pod.spec.nodeName, pod.metadata.uid, self.now)


def propose(
    spec: autoscaling.MetricSpec, context: HpaContext, tolerance: HpaTolerance
) -> ReplicaProposal:
    """Evaluate one metric. Raises MetricFailedError if it has no usable value."""
    proposer = _PROPOSERS[spec.type]
    try:
        if request_rate.is_request_rate(spec):
            return _propose_for_request_rate(spec, context, tolerance)
        return proposer(spec, context, tolerance)
    except (MetricUnavailableError, targets.TargetMissingError, ApiError) as error:
        raise MetricFailedError(f"FailedGet{spec.type}Metric", str(error)) from None


def _propose_for_resource(
    spec: autoscaling.MetricSpec, context: HpaContext, tolerance: HpaTolerance
) -> ReplicaProposal:
    """Evaluate a cpu or memory metric, of whole pods or of one container in each."""
    field = "resource" if spec.type == "Resource" else "containerResource"
    source = getattr(spec, field)
    container = "" if spec.type == "Resource" else source.container
    utilization = not source.target.HasField("averageValue")
    samples = [
        _usage_sample(pod, context, source.name, container, utilization=utilization)
        for pod in context.pods
    ]
    if samples and all(sample.value is None for sample in samples):
        raise MetricUnavailableError(f"no node has reported how much {source.name} the pods use")
    grouped = replica_calculator.group_samples(samples, context.now, cpu=source.name == CPU)
    current, status = context.target.replicas, autoscaling.MetricStatus(type=spec.type)
    metric_status = getattr(status, field)
    metric_status.name = source.name
    if container:
        metric_status.container = container
    name = f"{source.name} {'container ' if container else ''}resource"
    if utilization:
        percent = source.target.averageUtilization
        desired, current_utilization, mean = replica_calculator.by_utilization(
            current, grouped, percent, tolerance
        )
        metric_status.current.averageUtilization = current_utilization
        name += " utilization (percentage of request)"
    else:
        target = quantity.to_milli(source.target.averageValue.string)
        desired, mean = replica_calculator.by_mean(current, grouped, target, tolerance)
    metric_status.current.averageValue.string = _format_quantity(mean, source.name)
    return ReplicaProposal(desired, name, status)


def _usage_sample(
    pod: core.Pod, context: HpaContext, resource: str, container: str, *, utilization: bool
) -> PodSample:
    """Return a pod's usage of a resource.

    The usage is in milli-units. Raises MetricUnavailableError if `utilization` is set and the pod
    has no request for the resource.
    """
    request = _pod_request(pod, resource, container) if utilization else 0
    pod_metrics = context.metrics_of(pod)
    if pod_metrics is None:
        return PodSample(pod, None, request=request)
    amounts = [
        usage.amounts
        for usage in pod_metrics.usage.containers
        if usage.name == container or not container
    ]
    if not amounts or resource not in (CPU, MEMORY):
        return PodSample(pod, None, request=request)
    if resource == CPU:
        used = sum(-(-usage.cpu_micros // 1000) for usage in amounts)
    else:
        used = sum(usage.memory_bytes for usage in amounts) * 1000
    return PodSample(pod, used, pod_metrics.since, request)


def _pod_request(pod: core.Pod, resource: str, container: str) -> int:
    """Return a pod's request in milli-units.

    Pod-level requests take precedence over containers'.
    """
    name, spec = pod.metadata.name, pod.spec
    if not container and spec.resources.requests:
        total = requests.of_pod(pod).get(resource)
        if total is None:
            raise MetricUnavailableError(f"missing pod-level request for {resource} in Pod {name}")
        return total if resource == CPU else total * 1000
    running = (*spec.containers, *filter(requests.is_sidecar, spec.initContainers))
    chosen = [item for item in running if item.name == container or not container]
    if not chosen:
        raise MetricUnavailableError(f"container {container} not found in Pod {name}")
    total = 0
    for item in chosen:
        request = item.resources.requests.get(resource)
        if request is None:
            location = f"container {item.name} of Pod {name}"
            raise MetricUnavailableError(f"missing request for {resource} in {location}")
        total += quantity.to_milli(request.string)
    return total


def _propose_for_pods(
    spec: autoscaling.MetricSpec, context: HpaContext, tolerance: HpaTolerance
) -> ReplicaProposal:
    """Evaluate a Pods metric, which each of the target's pods exposes."""
    metric = to_metric(spec.pods.metric)
    samples = [PodSample(pod, _custom_value(pod, context, metric)) for pod in context.pods]
    if samples and all(sample.value is None for sample in samples):
        raise MetricUnavailableError(_explain_missing(metric, context.pods, context))
    target = quantity.to_milli(spec.pods.target.averageValue.string)
    grouped = replica_calculator.group_samples(samples, context.now)
    desired, mean = replica_calculator.by_mean(context.target.replicas, grouped, target, tolerance)
    status = autoscaling.MetricStatus(type=spec.type)
    status.pods.metric.CopyFrom(spec.pods.metric)
    status.pods.current.averageValue.string = _format_quantity(mean)
    return ReplicaProposal(desired, f"pods metric {metric.name}", status)


def _propose_for_object(
    spec: autoscaling.MetricSpec, context: HpaContext, tolerance: HpaTolerance
) -> ReplicaProposal:
    """Evaluate an Object metric: the sum over the pods that belong to the described object."""
    source, metric = spec.object, to_metric(spec.object.metric)
    pod_selector = targets.pod_selector(context.view, context.namespace, source.describedObject)
    pods = [pod for pod in context.exposing if pod_selector.matches(pod.metadata.labels)]
    total = _total(metric, pods, context)
    status = autoscaling.MetricStatus(type=spec.type)
    status.object.metric.CopyFrom(source.metric)
    status.object.describedObject.CopyFrom(source.describedObject)
    desired = _replicas_for_value(source.target, total, context, tolerance, status.object.current)
    return ReplicaProposal(desired, f"{source.describedObject.kind} metric {metric.name}", status)


def _propose_for_external(
    spec: autoscaling.MetricSpec, context: HpaContext, tolerance: HpaTolerance
) -> ReplicaProposal:
    """Evaluate an External metric, such as a queue length: the sum over the namespace's pods."""
    metric = to_metric(spec.external.metric)
    total = _total(metric, context.exposing, context)
    status = autoscaling.MetricStatus(type=spec.type)
    status.external.metric.CopyFrom(spec.external.metric)
    desired = _replicas_for_value(
        spec.external.target, total, context, tolerance, status.external.current
    )
    selector = f"({metric.selector})" if metric.selector else ""
    return ReplicaProposal(desired, f"external metric {metric.name}{selector}", status)


def _propose_for_request_rate(
    spec: autoscaling.MetricSpec, context: HpaContext, tolerance: HpaTolerance
) -> ReplicaProposal:
    """Evaluate `requests-per-second`: the pods' own metric if they have one, or the gateway's.

    Once pods have exposed it, a gap in their values is a failure like that of any other metric.
    """
    encoded = spec.SerializeToString(deterministic=True)
    try:
        proposal = _PROPOSERS[spec.type](spec, context, tolerance)
    except (MetricUnavailableError, targets.TargetMissingError):
        if encoded in context.exposed_rates:
            raise
    else:
        context.exposed_rates.add(encoded)
        return proposal
    try:
        return _propose_from_gateway(spec, context, tolerance)
    except MetricUnavailableError as error:
        message = f"metric {REQUEST_RATE_METRIC} is unknown: {error}"
        raise MetricUnavailableError(message) from None


def _propose_from_gateway(
    spec: autoscaling.MetricSpec, context: HpaContext, tolerance: HpaTolerance
) -> ReplicaProposal:
    """Evaluate the gateway's rate. An incomplete rate can add replicas, but never remove any."""
    if context.requests is None:
        raise MetricUnavailableError("no gateway is connected")
    load = request_rate.measure(spec, context, context.requests)
    status = autoscaling.MetricStatus(type=spec.type)
    source, source_status = getattr(spec, spec.type.lower()), getattr(status, spec.type.lower())
    source_status.metric.CopyFrom(source.metric)
    subject = spec.type.lower()
    if spec.type == "Object":
        status.object.describedObject.CopyFrom(source.describedObject)
        subject = source.describedObject.kind
    total = round(load.per_second * 1000)
    desired = _replicas_for_value(source.target, total, context, tolerance, source_status.current)
    desired = max(desired, int(load.is_active))
    if desired < context.target.replicas and (reason := context.requests.incomplete(context.now)):
        raise MetricUnavailableError(reason)
    return ReplicaProposal(desired, f"{subject} metric {source.metric.name}", status)


def _replicas_for_value(
    target: autoscaling.MetricTarget,
    total: int,
    context: HpaContext,
    tolerance: HpaTolerance,
    current_status: autoscaling.MetricValueStatus,
) -> int:
    """Return the replicas for a metric's total, given an AverageValue or Value target.

    The metric's value is written to `current_status`, the `current` field of the metric's status.
    """
    if target.HasField("averageValue") and (target.type != "Value" or not target.HasField("value")):
        target_per_pod = quantity.to_milli(target.averageValue.string)
        # Use the target's spec.replicas. Its status.replicas includes the surge pods of a rollout.
        desired, per_pod = replica_calculator.by_share(
            context.target.replicas, total, target_per_pod, tolerance
        )
        current_status.averageValue.string = _format_quantity(per_pod)
        return desired
    ratio = total / quantity.to_milli(target.value.string)
    current_status.value.string = _format_quantity(total)
    return replica_calculator.by_total(context.target.replicas, context.pods, ratio, tolerance)


def _total(metric: CustomMetric, pods: Sequence[core.Pod], context: HpaContext) -> int:
    values = [value for pod in pods if (value := _custom_value(pod, context, metric)) is not None]
    if not values:
        raise MetricUnavailableError(_explain_missing(metric, pods, context))
    return sum(values)


def _custom_value(pod: core.Pod, context: HpaContext, metric: CustomMetric) -> int | None:
    """Return a pod's value of a custom metric in milli-units, or None if it has none."""
    pod_metrics = context.metrics_of(pod)
    value = None if pod_metrics is None else pod_metrics.values.get(metric)
    return None if value is None else math.ceil(value * 1000)


def _explain_missing(metric: CustomMetric, pods: Sequence[core.Pod], context: HpaContext) -> str:
    """Explain why a metric has no value, using the first scrape error if there is one."""
    errors = (
        pod_metrics.scrape_error
        for pod in pods
        if (pod_metrics := context.metrics_of(pod)) is not None
    )
    first_error = next(filter(None, errors), "")
    if first_error:
        return f"metric {metric.name} was not read: {first_error}"
    annotated = f'running pod with the annotation {scrape_annotations.SCRAPE}: "true"'
    return f"metric {metric.name} is exposed by no {annotated}"


def to_metric(identifier: autoscaling.MetricIdentifier) -> CustomMetric:
    """Return the metric to request from node agents. Raises ApiError for an invalid selector."""
    if not identifier.HasField("selector"):
        return CustomMetric(identifier.name)
    return CustomMetric(identifier.name, str(selectors.from_message(identifier.selector)))


def _format_quantity(milli: int, resource: str = "") -> str:
    if resource == MEMORY:
        return requests.format_amount(MEMORY, milli // 1000)
    return quantity.canonical(f"{milli}m")


_PROPOSERS: dict[
    str, Callable[[autoscaling.MetricSpec, HpaContext, HpaTolerance], ReplicaProposal]
] = {
    "Resource": _propose_for_resource,
    "ContainerResource": _propose_for_resource,
    "Pods": _propose_for_pods,
    "Object": _propose_for_object,
    "External": _propose_for_external,
}


def build_subscription(
    specs: Sequence[autoscaling.MetricSpec], context: HpaContext
) -> MetricSubscription:
    """Return the subscription to the pods and metrics that these metric specs need."""
    custom: list[CustomMetric] = []
    interests: list[MetricInterest] = []
    nodes: set[str] = set()
    for spec in specs:
        with contextlib.suppress(targets.TargetMissingError, ApiError):
            if spec.type == "Pods":
                custom.append(to_metric(spec.pods.metric))
            elif spec.type in ("Object", "External"):
                pod_selector, metric = selectors.EVERYTHING, spec.external.metric
                if spec.type == "Object":
                    pod_selector = targets.pod_selector(
                        context.view, context.namespace, spec.object.describedObject
                    )
                    metric = spec.object.metric
                interests.append(
                    MetricInterest(context.namespace, str(pod_selector), (to_metric(metric),))
                )
                exposing = (
                    pod for pod in context.exposing if pod_selector.matches(pod.metadata.labels)
                )
                nodes.update(pod.spec.nodeName for pod in exposing)
    needs_usage = any(spec.type in ("Resource", "ContainerResource") for spec in specs)
    if custom or needs_usage:
        target_selector = str(context.target.selector)
        interests.append(
            MetricInterest(context.namespace, target_selector, tuple(custom), needs_usage)
        )
        nodes.update(pod.spec.nodeName for pod in context.pods)
    return MetricSubscription(tuple(interests), frozenset(nodes - {""}))
