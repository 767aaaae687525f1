"""A plain model of the autoscaling rules, for differential tests. It keeps its whole history."""

from __future__ import annotations

import math
from typing import Any, NamedTuple

CPU_START_S, READINESS_S = 300, 30
"""The CPU initialization period and the initial readiness delay, at Kubernetes' defaults."""


class Pod(NamedTuple):
    """A pod and its metric sample. Times are in seconds."""

    name: str
    phase: str
    deleted: bool
    started: float
    """The pod's start time."""
    ready: tuple[bool, float] | None
    """The status and transition time of the Ready condition, or None if the pod has none."""
    value: int | None
    """The metric's value, or None if the pod has no sample."""
    since: float
    """The start of the sample's window."""
    request: int
    """The pod's resource request, in the unit of `value`."""


def _is_warming_up(pod: Pod, now: float) -> bool:
    """Return whether a pod's CPU sample may include its start."""
    if pod.ready is None:
        return True
    is_ready, changed_at = pod.ready
    if now - pod.started < CPU_START_S:
        return not (is_ready and pod.since >= changed_at + 1)  # The time is rounded down.
    return not is_ready and changed_at - pod.started < READINESS_S


def replicas(
    pods: list[Pod], current: int, target: int, now: float, *, percent: bool, cpu: bool
) -> int | None:
    """Return the desired replica count, or None without a usable sample.

    `target` is a percentage of the requests if `percent` is true, and else an average per pod. Pods
    without a usable sample are assumed to speak against the change that the others ask for.
    """

    def load(samples: list[tuple[int, int]]) -> float:
        used, requested = map(sum, zip(*samples, strict=True))
        return (100 * used // requested if percent else used // len(samples)) / target

    alive = [pod for pod in pods if not pod.deleted and pod.phase != "Failed"]
    started = [pod for pod in alive if pod.phase != "Pending"]
    measured = [
        pod for pod in started if pod.value is not None and not (cpu and _is_warming_up(pod, now))
    ]
    samples = [(pod.value or 0, pod.request) for pod in measured]
    if not samples:
        return None
    if load(samples) > 1:
        samples += [(0, pod.request) for pod in alive if pod not in measured]
        needed = math.ceil(load(samples) * len(samples))
        return max(current, needed) if load(samples) > 1.1 else current
    if load(samples) == 1:
        return current
    silent = [pod.request for pod in started if pod.value is None]
    samples += [
        (request * max(100, target) // 100 if percent else target, request) for request in silent
    ]
    needed = math.ceil(load(samples) * len(samples))
    return min(current, needed) if load(samples) < 0.9 else current


class Normalizer:
    """Applies stabilization windows, rate limits and bounds. Call `sync` every 15 s.

    `rules` holds the scale-up and the scale-down rules, each as (stabilization window in s, "Max" |
    "Min" | "Disabled", [(type, value, period in s)]).
    """

    def __init__(self, min_replicas: int, max_replicas: int, rules: Any = None) -> None:
        self.least, self.most, self.rules = min_replicas, max_replicas, rules
        self.recommendations: list[tuple[float, int]] = []
        self.changes: list[tuple[float, int]] = []

    def sync(self, current: int, desired: int, now: float) -> int:
        """Return the replica count to set."""
        earlier = self.recommendations or [(current, now)]
        self.recommendations = [*earlier, (desired, now)]
        if not self.rules:
            peak = max(count for count, at in self.recommendations if now - at <= 300)
            return self.least if peak < self.least else min(peak, self.most, max(4, 2 * current))
        sign = 1 if desired > current else -1
        window_s, select, policies = self.rules[sign < 0]
        # The step ends at the nearest of all the counts that limit it.
        limits = [desired, self.most if sign > 0 else self.least]
        limits += [count for count, at in earlier if now - at < window_s]
        reaches = [
            sign * (self._reach(current, sign, now, *policy) - current) for policy in policies
        ]
        allowed = 0 if select == "Disabled" else (min if select == "Min" else max)(reaches)
        change = sign * max(0, min(allowed, *(sign * (limit - current) for limit in limits)))
        self.changes.append((now, change))
        return current + change

    def _reach(
        self, current: int, sign: int, now: float, kind: str, value: int, period_s: int
    ) -> int:
        """Return the furthest count that one policy allows."""
        before = current - sum(change for at, change in self.changes if now - at < period_s)
        if kind == "Pods":
            return before + sign * value
        scaled = before * (1 + sign * value / 100)
        return math.ceil(scaled) if sign > 0 else int(scaled)
