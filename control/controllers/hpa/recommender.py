"""Computes an HPA's desired replica count and its status.

This follows `reconcileAutoscaler` in Kubernetes' pkg/controller/podautoscaler/horizontal.go.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.autoscaling.v2 import autoscaling_pb2 as autoscaling
from holdfast.api.messages import copy_of
from holdfast.api.objects.conditions import is_true, set_condition, set_count
from holdfast.api.values import quantity
from holdfast.control.controllers.hpa import metrics, normalization, request_rate
from holdfast.control.controllers.hpa.metrics import HpaContext, MetricFailedError, ReplicaProposal
from holdfast.control.controllers.hpa.normalization import ReplicaBounds, ScaleHistory
from holdfast.control.controllers.hpa.replica_calculator import HpaTolerance

if TYPE_CHECKING:
    Autoscaler = autoscaling.HorizontalPodAutoscaler
    Status = autoscaling.HorizontalPodAutoscalerStatus

ABLE, ACTIVE, LIMITED = "AbleToScale", "ScalingActive", "ScalingLimited"
ZERO = request_rate.SCALED_TO_ZERO
"""The condition types of an HPA."""
TOO_MANY = "Current number of replicas above Spec.MaxReplicas"
TOO_FEW = "Current number of replicas below Spec.MinReplicas"
WOKEN = "Requests are waiting at the gateway"
PODLESS_METRIC_TYPES = ("Object", "External")
"""The metric types that have values when the target has no pods. Scaling to zero needs one."""


class HpaEvaluation(NamedTuple):
    """The result of evaluating an HPA once."""

    status: Status
    replicas: int | None = None
    """The new replica count, or None to leave it unchanged."""
    why: str = ""
    """The reason for the change, as reported in the Event."""
    failures: Sequence[tuple[str, str]] = ()
    """The reason and message for each metric that could not be read."""


class _Proposals(NamedTuple):
    """The proposals of all metrics of an HPA."""

    best: ReplicaProposal | None
    """The proposal with the most replicas, or None if every metric failed."""
    statuses: Sequence[autoscaling.MetricStatus]
    failures: Sequence[MetricFailedError]


def copy_status(hpa: Autoscaler) -> Status:
    """Return a copy of the HPA's status that may be modified."""
    return copy_of(hpa.status)


def set_hpa_condition(
    status: Status, kind: str, now: float, words: tuple[str, str], *, holds: bool = True
) -> None:
    """Set the condition of type `kind` to the truth value `holds`.

    `words` is the condition's reason and message.
    """
    set_condition(status.conditions, kind, "True" if holds else "False", now, *words)


def evaluate(
    hpa: Autoscaler, context: HpaContext, overlapping: Sequence[str], history: ScaleHistory
) -> HpaEvaluation:
    """Evaluate an HPA whose target exists, and add the recommendation to `history`.

    `overlapping` names all HPAs that select the target's pods, or is empty if this is the only one.
    """
    spec, status, now = hpa.spec, copy_status(hpa), context.now
    scale_message = "the HPA controller was able to get the target's current scale"
    set_hpa_condition(status, ABLE, now, ("SucceededGetScale", scale_message))
    bounds = ReplicaBounds(spec.minReplicas, spec.maxReplicas, context.target.replicas)
    scaled_by_hpa = is_true(status.conditions, ZERO)  # and not by a user
    if not bounds.current and not (scaled_by_hpa and (bounds.minimum or _may_scale_to_zero(spec))):
        message = "scaling is disabled since the replica count of the target is zero"
        set_hpa_condition(status, ACTIVE, now, ("ScalingDisabled", message), holds=False)
        return _set_counts(status, bounds.current, bounds.current, ())
    if not bounds.current and context.is_awaited:
        history.recommended[1] = now
        return _record_rescale(hpa, context, HpaEvaluation(status, 1, WOKEN))
    if bounds.current > bounds.maximum:
        return _record_rescale(hpa, context, HpaEvaluation(status, bounds.maximum, TOO_MANY))
    if 0 < bounds.current < bounds.minimum:
        return _record_rescale(hpa, context, HpaEvaluation(status, bounds.minimum, TOO_FEW))
    if overlapping:
        names = ", ".join(overlapping)
        message = (
            f"pods by selector {context.target.selector} are controlled by multiple HPAs: {names}"
        )
        set_hpa_condition(status, ACTIVE, now, ("AmbiguousSelector", message), holds=False)
        evaluation = _set_counts(status, bounds.current, status.desiredReplicas, ())
        return evaluation._replace(failures=[("AmbiguousSelector", message)])
    return _evaluate_metrics(hpa, status, context, bounds, history)


def _evaluate_metrics(
    hpa: Autoscaler,
    status: Status,
    context: HpaContext,
    bounds: ReplicaBounds,
    history: ScaleHistory,
) -> HpaEvaluation:
    spec, now = hpa.spec, context.now
    proposals = _collect_proposals(hpa, context)
    failures = [(error.reason, str(error)) for error in proposals.failures]
    best = proposals.best
    if best is None or (failures and best.replicas < bounds.current):
        reason, message = failures[0]
        reason_and_message = (reason, f"the HPA was unable to compute the replica count: {message}")
        set_hpa_condition(status, ACTIVE, now, reason_and_message, holds=False)
        invalid_summary = f"{len(failures)} invalid out of {len(spec.metrics)}"
        failures.append(
            (
                "FailedComputeMetricsReplicas",
                f"invalid metrics ({invalid_summary}), first error is: {message}",
            )
        )
        evaluation = _set_counts(status, bounds.current, status.desiredReplicas, proposals.statuses)
        return evaluation._replace(failures=failures)
    active_message = f"the HPA was able to successfully calculate a replica count from {best.name}"
    set_hpa_condition(status, ACTIVE, now, ("ValidMetricFound", active_message))
    behavior = spec.behavior if spec.HasField("behavior") else None
    if behavior is None:
        normalized = normalization.normalize(bounds, best.replicas, history, now)
    else:
        normalized = normalization.normalize_with_behavior(
            behavior, bounds, best.replicas, history, now
        )
    history.recommend(best.replicas, now, normalization.retention_s(behavior))
    set_hpa_condition(status, ABLE, now, normalized.able)
    set_hpa_condition(status, LIMITED, now, normalized.limited, holds=normalized.is_limited)
    scales_up = best.replicas > bounds.current
    message = f"{best.name} above target" if scales_up else "All metrics below target"
    replicas = max(normalized.replicas, int(context.is_awaited))
    if not bounds.current and replicas < bounds.minimum:
        replicas, message = bounds.minimum, message if best.replicas else TOO_FEW
    _set_counts(status, bounds.current, bounds.current, proposals.statuses)
    if replicas == bounds.current:
        return HpaEvaluation(status, failures=failures)
    return _record_rescale(hpa, context, HpaEvaluation(status, replicas, message, failures))


def _collect_proposals(hpa: Autoscaler, context: HpaContext) -> _Proposals:
    """Evaluate every metric, and pick the proposal with the most replicas."""
    best: ReplicaProposal | None = None
    statuses, failures = [], []
    tolerance = _tolerance(hpa.spec.behavior)
    for spec in hpa.spec.metrics:
        try:
            proposal = metrics.propose(spec, context, tolerance)
        except MetricFailedError as error:
            failures.append(error)
            statuses.append(autoscaling.MetricStatus(type=spec.type))
            continue
        statuses.append(proposal.status)
        if best is None or proposal.replicas > best.replicas:
            best = proposal
    return _Proposals(best, statuses, failures)


def _tolerance(behavior: autoscaling.HorizontalPodAutoscalerBehavior) -> HpaTolerance:
    tolerance = HpaTolerance()
    if behavior.scaleDown.HasField("tolerance"):
        tolerance = tolerance._replace(
            down=float(quantity.parse(behavior.scaleDown.tolerance.string))
        )
    if behavior.scaleUp.HasField("tolerance"):
        tolerance = tolerance._replace(up=float(quantity.parse(behavior.scaleUp.tolerance.string)))
    return tolerance


def _record_rescale(
    hpa: Autoscaler, context: HpaContext, evaluation: HpaEvaluation
) -> HpaEvaluation:
    """Update the status as it should be once the rescale has been committed."""
    status, replicas, now = evaluation.status, evaluation.replicas or 0, context.now
    message = f"the HPA controller was able to update the target scale to {replicas}"
    set_hpa_condition(status, ABLE, now, ("SucceededRescale", message))
    if not replicas and _may_scale_to_zero(hpa.spec):
        reason_and_message = ("ScaledToZero", "the HPA controller scaled the workload to zero")
        set_hpa_condition(status, ZERO, now, reason_and_message)
    else:
        reason_and_message = (
            "NotScaledToZero",
            "the HPA controller did not scale the workload to zero",
        )
        set_hpa_condition(status, ZERO, now, reason_and_message, holds=False)
    _set_counts(status, context.target.replicas, replicas, status.currentMetrics)
    status.lastScaleTime.seconds = int(now)
    return evaluation


def _set_counts(
    status: Status, current: int, desired: int, metric_statuses: Sequence[autoscaling.MetricStatus]
) -> HpaEvaluation:
    """Set the replica counts and metric values in the status, and request no rescale."""
    statuses = list(metric_statuses)
    set_count(status, "currentReplicas", current)
    set_count(status, "desiredReplicas", desired)
    del status.currentMetrics[:]
    status.currentMetrics.extend(statuses)
    return HpaEvaluation(status)


def _may_scale_to_zero(spec: autoscaling.HorizontalPodAutoscalerSpec) -> bool:
    return any(metric.type in PODLESS_METRIC_TYPES for metric in spec.metrics)
