"""Evaluate the eviction thresholds: which pressure conditions hold, and whether to evict pods.

As in the kubelet, a condition becomes True as soon as a threshold is met. Evictions start after the
threshold's grace period, and continue until its minimum reclaim is also free.

A condition ends soon after its shortage. If it keeps returning, it stays longer each time, so that
a node at its limit does not alternate between accepting and rejecting pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from holdfast.api.objects import requests
from holdfast.api.objects.taints import SHORTAGE_OVER
from holdfast.api.values import times
from holdfast.node.eviction.thresholds import EvictionSignal, EvictionThreshold

MEMORY, DISK, PROCESSES = "MemoryPressure", "DiskPressure", "PIDPressure"
CONDITIONS: Mapping[EvictionSignal, str] = {
    EvictionSignal.MEMORY: MEMORY,
    EvictionSignal.PODS_MEMORY: MEMORY,
    EvictionSignal.NODE_DISK: DISK,
    EvictionSignal.NODE_INODES: DISK,
    EvictionSignal.IMAGE_DISK: DISK,
    EvictionSignal.IMAGE_INODES: DISK,
    EvictionSignal.PROCESSES: PROCESSES,
}
SCARCE = 3
"""Memory is polled faster once less than this multiple of its threshold is available."""
FILL_BYTES_PER_S = 2 << 30
"""How fast pods are assumed to take memory between two polls."""
PLENTIFUL_S, USUAL_S, SCARCE_S = 5.0, 1.0, 0.2
"""The longest polling interval, the usual one, and the one while memory is scarce."""
SHORTAGE_OVER_S = 10.0
"""How long a shortage must be over before the condition says so. This limits status updates."""
RECURRENCE_S = 600.0
"""A shortage that begins within this time after the last one counts as its return."""


class SignalObservation(NamedTuple):
    """The available amount and the capacity of an eviction signal."""

    available: int
    capacity: int


class MetThreshold(NamedTuple):
    """A threshold that is met, and since when."""

    threshold: EvictionThreshold
    since: float
    """The time from which the threshold has been met without interruption."""


class Shortage(NamedTuple):
    """The latest shortage behind one type of condition."""

    met_at: float
    """When a threshold was last met."""
    transition_s: float
    """How long the condition stays True after that."""


class PressureState(NamedTuple):
    """The result of one evaluation, which is also the input of the next."""

    met: tuple[MetThreshold, ...] = ()
    conditions: Mapping[str, tuple[str, float]] = {}
    """The active conditions by type, each with its message and the time it was last observed."""
    due: tuple[EvictionThreshold, ...] = ()
    """The thresholds that require an eviction, with those for memory first."""
    shortages: Mapping[str, Shortage] = {}
    """The latest shortage by the condition's type, also after the condition has ended."""

    @property
    def messages(self) -> dict[str, str]:
        """Return the message of each active condition, by type."""
        return {kind: message for kind, (message, _) in self.conditions.items()}


def evaluate(
    thresholds: Iterable[EvictionThreshold],
    observed: Mapping[EvictionSignal, SignalObservation],
    before: PressureState,
    transition_s: float,
    now: float,
    first_transition_s: float = math.inf,
) -> PressureState:
    """Evaluate the thresholds against the `observed` signals. `before` is the previous result.

    A condition stays True for `first_transition_s` after its threshold was last met. That time
    doubles whenever the condition returns, up to `transition_s`.
    """
    met_since = {threshold.threshold: threshold.since for threshold in before.met}
    met = tuple(
        MetThreshold(threshold, met_since.get(threshold, now))
        for threshold in thresholds
        if is_met(threshold, observed, with_minimum_reclaim=threshold in before.due)
    )
    shortages = dict(before.shortages)
    conditions = {
        condition_type: (_aged(message, shortages[condition_type], now), met_at)
        for condition_type, (message, met_at) in before.conditions.items()
        if now - met_at < shortages[condition_type].transition_s
    }
    for threshold, _ in met:
        condition_type = CONDITIONS[threshold.signal]
        message, _ = conditions.get(condition_type, ("", now))
        if not message or message.startswith(SHORTAGE_OVER):
            message = condition_message(threshold, observed[threshold.signal])
        conditions[condition_type] = message, now
        last, hold_s = before.shortages.get(condition_type), first_transition_s
        if last is not None and now - last.met_at < RECURRENCE_S + last.transition_s:
            hold_s = last.transition_s * (1 if condition_type in before.conditions else 2)
        shortages[condition_type] = Shortage(now, min(hold_s, transition_s))
    due = [threshold for threshold, met_at in met if now - met_at >= threshold.grace_s]
    due.sort(key=lambda threshold: CONDITIONS[threshold.signal] != MEMORY)
    return PressureState(met, conditions, tuple(due), shortages)


def _aged(message: str, shortage: Shortage, now: float) -> str:
    """Return a condition's message, or else that its shortage is over."""
    if now - shortage.met_at < SHORTAGE_OVER_S:
        return message
    period = times.duration_text(round(shortage.transition_s * 1e9))
    return f"{SHORTAGE_OVER}, and the condition ends within {period}"


def is_met(
    threshold: EvictionThreshold,
    observed: Mapping[EvictionSignal, SignalObservation],
    *,
    with_minimum_reclaim: bool = False,
) -> bool:
    """Return whether less of a resource is available than the threshold requires.

    With `with_minimum_reclaim`, the threshold is raised by its minimum reclaim.
    """
    observation = observed.get(threshold.signal)
    if observation is None:
        return False
    minimum = threshold.minimum.resolve(observation.capacity)
    return observation.available < minimum + with_minimum_reclaim * threshold.reclaim.resolve(
        observation.capacity
    )


def any_is_unresolved(
    due: Iterable[EvictionThreshold], observed: Mapping[EvictionSignal, SignalObservation]
) -> bool:
    """Return whether one of these thresholds, with its minimum reclaim, is still met."""
    return any(is_met(each, observed, with_minimum_reclaim=True) for each in due)


def condition_message(threshold: EvictionThreshold, observed: SignalObservation) -> str:
    """Return a condition's message, such as "memory.available is 80Mi, less than 100Mi"."""
    signal, minimum = threshold.signal, threshold.minimum.resolve(observed.capacity)
    available = format_amount(signal, observed.available)
    return f"{signal} is {available}, less than {format_amount(signal, minimum)}"


def format_amount(signal: EvictionSignal, amount: int) -> str:
    """Format a signal's amount as a count, or as bytes rounded down to whole KiB."""
    return (
        str(amount)
        if is_counted(signal)
        else requests.format_amount(requests.MEMORY, amount & ~1023)
    )


def is_counted(signal: EvictionSignal) -> bool:
    """Return whether the signal is a count rather than a number of bytes."""
    return signal in (
        EvictionSignal.NODE_INODES,
        EvictionSignal.IMAGE_INODES,
        EvictionSignal.PROCESSES,
    )


def next_poll_s(
    thresholds: Iterable[EvictionThreshold], observed: Mapping[EvictionSignal, SignalObservation]
) -> float:
    """Return the delay until the next poll.

    The delay is short while memory is scarce, because memory can run out quickly.
    """
    spare = [
        observation.available - SCARCE * threshold.minimum.resolve(observation.capacity)
        for threshold in thresholds
        if CONDITIONS[threshold.signal] == MEMORY
        and (observation := observed.get(threshold.signal))
    ]
    if (spare_bytes := min(spare, default=0)) < 0:
        return SCARCE_S
    return min(max(spare_bytes / FILL_BYTES_PER_S, USUAL_S), PLENTIFUL_S)
