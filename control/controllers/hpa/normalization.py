"""Limits an HPA's recommendation by its bounds, scaling policies and stabilization windows.

This follows `normalizeDesiredReplicas` in Kubernetes' pkg/controller/podautoscaler/horizontal.go.
Kubernetes runs every 15 s and limits the change per run. Holdfast runs more often, and allows the
same change per 15 s.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from holdfast.api.autoscaling.v2 import autoscaling_pb2 as autoscaling

PERIOD_S = 15.0
"""The period of the default scale-up limit, for an HPA without `behavior`."""
STEP_FACTOR, STEP_MIN = 2, 4
"""The default scale-up limit for each period: twice the replicas, or four if that is more."""
DOWNSCALE_WINDOW_S = 300
"""The default scale-down stabilization window, in which the highest recommendation wins."""
DISABLED, LEAST = "Disabled", "Min"
"""The values of `selectPolicy` that forbid scaling and that choose the smallest change."""

IN_RANGE = ("DesiredWithinRange", "the desired count is within the acceptable range")
TOO_FAST = (
    "ScaleUpLimit",
    "the desired replica count is increasing faster than the maximum scale rate",
)
TOO_FAST_DOWN = (
    "ScaleDownLimit",
    "the desired replica count is decreasing faster than the maximum scale rate",
)
TOO_MANY = ("TooManyReplicas", "the desired replica count is more than the maximum replica count")
TOO_FEW = ("TooFewReplicas", "the desired replica count is less than the minimum replica count")
READY = ("ReadyForNewScale", "recommended size matches current size")
STABLE_UP = (
    "ScaleUpStabilized",
    "recent recommendations were lower than current one, applying the lowest recent recommendation",
)
STABLE_DOWN = (
    "ScaleDownStabilized",
    "recent recommendations were higher than current one, applying the highest recent"
    " recommendation",
)

ReasonAndMessage = tuple[str, str]
"""The reason and message of a condition."""


class ScaleEvent(NamedTuple):
    """A completed change of the replica count."""

    at: float
    """Unix seconds."""
    change: int
    """The number of replicas added. It is negative for a scale-down."""


@dataclass(slots=True)
class ScaleHistory:
    """An HPA's recent recommendations and rescales, kept as long as any window or policy needs."""

    recommended: dict[int, float] = field(default_factory=dict)
    """Each recommended replica count, with the time when it was last recommended."""
    scale_events: list[ScaleEvent] = field(default_factory=list)

    def recommend(self, replicas: int, now: float, kept_s: float) -> None:
        """Record a recommendation, and forget those older than `kept_s`."""
        for old_count in [n for n, made_at in self.recommended.items() if made_at < now - kept_s]:
            del self.recommended[old_count]
        self.recommended[replicas] = now

    def record_scale_event(self, change: int, timestamp: float, kept_s: float) -> None:
        """Record a rescale, and forget those older than `kept_s`."""
        self.scale_events = [step for step in self.scale_events if step.at >= timestamp - kept_s]
        self.scale_events.append(ScaleEvent(timestamp, change))

    def replicas_at_period_start(self, current: int, period_s: float, now: float) -> int:
        """Return the replica count `period_s` seconds ago."""
        return current - sum(step.change for step in self.scale_events if step.at > now - period_s)


class ReplicaBounds(NamedTuple):
    """An HPA's minimum and maximum, and the current replica count of its target."""

    minimum: int
    maximum: int
    current: int


class NormalizedReplicas(NamedTuple):
    """A recommendation after stabilization and limits have been applied."""

    replicas: int
    able: ReasonAndMessage
    """The reason and message of the AbleToScale condition."""
    limited: ReasonAndMessage
    """The reason and message of the ScalingLimited condition."""
    is_limited: bool
    """Whether ScalingLimited is true."""


def retention_s(behavior: autoscaling.HorizontalPodAutoscalerBehavior | None) -> float:
    """Return how long an HPA with this behavior must keep its history."""
    if behavior is None:
        return max(PERIOD_S, DOWNSCALE_WINDOW_S)
    periods = [p.periodSeconds for r in (behavior.scaleUp, behavior.scaleDown) for p in r.policies]
    windows = (behavior.scaleUp.stabilizationWindowSeconds, down_window_s(behavior))
    return max(*periods, *windows, PERIOD_S)


def down_window_s(behavior: autoscaling.HorizontalPodAutoscalerBehavior) -> int:
    """Return the scale-down stabilization window."""
    rules = behavior.scaleDown
    return (
        rules.stabilizationWindowSeconds
        if rules.HasField("stabilizationWindowSeconds")
        else DOWNSCALE_WINDOW_S
    )


def normalize(
    bounds: ReplicaBounds, desired: int, history: ScaleHistory, now: float
) -> NormalizedReplicas:
    """Limit the `desired` count for an HPA without `behavior`."""
    recent = [
        replicas
        for replicas, made_at in history.recommended.items()
        if made_at >= now - DOWNSCALE_WINDOW_S
    ]
    stabilized = max((desired, *recent))
    able_to_scale = READY if stabilized == desired else STABLE_DOWN
    at_period_start = history.replicas_at_period_start(bounds.current, PERIOD_S, now)
    rate_limit = max(STEP_FACTOR * at_period_start, STEP_MIN, bounds.current)
    if stabilized < bounds.minimum:
        return NormalizedReplicas(bounds.minimum, able_to_scale, TOO_FEW, is_limited=True)
    if stabilized > min(rate_limit, bounds.maximum):
        limit_reason = TOO_FAST if bounds.maximum > rate_limit else TOO_MANY
        return NormalizedReplicas(
            min(rate_limit, bounds.maximum), able_to_scale, limit_reason, is_limited=True
        )
    return NormalizedReplicas(stabilized, able_to_scale, IN_RANGE, is_limited=False)


def normalize_with_behavior(
    behavior: autoscaling.HorizontalPodAutoscalerBehavior,
    bounds: ReplicaBounds,
    desired: int,
    history: ScaleHistory,
    now: float,
) -> NormalizedReplicas:
    """Limit the `desired` count for an HPA with `behavior`, which must have its defaults set."""
    current = bounds.current
    up_s, down_s = behavior.scaleUp.stabilizationWindowSeconds, down_window_s(behavior)
    lowest = min(
        (desired, *(n for n, made_at in history.recommended.items() if made_at > now - up_s))
    )
    highest = max(
        (desired, *(n for n, made_at in history.recommended.items() if made_at > now - down_s))
    )
    stabilized = min(max(current, lowest), highest)
    able_to_scale = (
        READY if stabilized == desired else STABLE_UP if desired >= current else STABLE_DOWN
    )
    if stabilized > current:
        rate_limit = max(
            current, _policy_limit(behavior.scaleUp, bounds, history, now, scale_up=True)
        )
        upper_limit = min(bounds.maximum, rate_limit)
        if stabilized > upper_limit:
            limit_reason = TOO_FAST if bounds.maximum > rate_limit else TOO_MANY
            return NormalizedReplicas(upper_limit, able_to_scale, limit_reason, is_limited=True)
    elif stabilized < current:
        rate_limit = min(
            current, _policy_limit(behavior.scaleDown, bounds, history, now, scale_up=False)
        )
        lower_limit = max(bounds.minimum, rate_limit)
        if stabilized < lower_limit:
            limit_reason = TOO_FAST_DOWN if bounds.minimum < rate_limit else TOO_FEW
            return NormalizedReplicas(lower_limit, able_to_scale, limit_reason, is_limited=True)
    return NormalizedReplicas(stabilized, able_to_scale, IN_RANGE, is_limited=False)


def _policy_limit(
    rules: autoscaling.HPAScalingRules,
    bounds: ReplicaBounds,
    history: ScaleHistory,
    now: float,
    *,
    scale_up: bool,
) -> int:
    """Return the furthest replica count that the policies allow in one direction."""
    if rules.selectPolicy == DISABLED:
        return bounds.current
    limits = []
    for policy in rules.policies:
        at_period_start = history.replicas_at_period_start(
            bounds.current, policy.periodSeconds, now
        )
        if policy.type == "Pods":
            limits.append(
                at_period_start + policy.value if scale_up else at_period_start - policy.value
            )
        elif scale_up:  # round up, or a small count would never grow
            limits.append(math.ceil(at_period_start * (1 + policy.value / 100)))
        else:
            limits.append(int(at_period_start * (1 - policy.value / 100)))
    return max(limits) if scale_up != (rules.selectPolicy == LEAST) else min(limits)
