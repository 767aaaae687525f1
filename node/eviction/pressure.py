"""Evaluate the eviction thresholds: which pressure conditions hold, and whether to evict pods.

As in the kubelet, a condition becomes True as soon as a threshold is met. Evictions start after the
threshold's grace period, and continue until its minimum reclaim is also free.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from holdfast.api import times
from holdfast.api.objects import requests
from holdfast.api.objects.taints import SHORTAGE_OVER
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


class SignalObservation(NamedTuple):
    """The available amount and the capacity of an eviction signal."""

    available: int
    capacity: int


class MetThreshold(NamedTuple):
    """A threshold that is met, and since when."""

    threshold: EvictionThreshold
    since: float
    """The time from which the threshold has been met without interruption."""


class PressureState(NamedTuple):
    """The result of one evaluation, which is also the input of the next."""

    met: tuple[MetThreshold, ...] = ()
    conditions: Mapping[str, tuple[str, float]] = {}
    """The active conditions by type, each with its message and the time it was last observed."""
    due: tuple[EvictionThreshold, ...] = ()
    """The thresholds that require an eviction, with those for memory first."""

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
) -> PressureState:
    """Evaluate the thresholds against the `observed` signals. `before` is the previous result.

    A condition stays True for `transition_s` after its threshold was last met.
    """
    met_since = {threshold.threshold: threshold.since for threshold in before.met}
    met = tuple(
        MetThreshold(threshold, met_since.get(threshold, now))
        for threshold in thresholds
        if is_met(threshold, observed, with_minimum_reclaim=threshold in before.due)
    )
    period = times.duration_text(round(transition_s * 1e9))
    over = f"{SHORTAGE_OVER}, and the condition ends within {period}"
    conditions = {
        condition_type: (message if now - met_at < SHORTAGE_OVER_S else over, met_at)
        for condition_type, (message, met_at) in before.conditions.items()
        if now - met_at < transition_s
    }
    for threshold, _ in met:
        condition_type = CONDITIONS[threshold.signal]
        message = (
            conditions[condition_type][0]
            if condition_type in conditions and conditions[condition_type][0] != over
            else condition_message(threshold, observed[threshold.signal])
        )
        conditions[condition_type] = message, now
    due = [threshold for threshold, met_at in met if now - met_at >= threshold.grace_s]
    due.sort(key=lambda threshold: CONDITIONS[threshold.signal] != MEMORY)
    return PressureState(met, conditions, tuple(due))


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
