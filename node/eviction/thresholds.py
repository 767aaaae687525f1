"""Parse the eviction thresholds, which use the syntax of the kubelet's flags.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from fractions import Fraction
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.values import quantity, times

if TYPE_CHECKING:
    from collections.abc import Mapping


class EvictionSignal(StrEnum):
    """A resource that is monitored for eviction."""

    MEMORY = "memory.available"
    PODS_MEMORY = "allocatableMemory.available"  # The memory available to all pods together.
    NODE_DISK = "nodefs.available"
    NODE_INODES = "nodefs.inodesFree"
    IMAGE_DISK = "imagefs.available"
    IMAGE_INODES = "imagefs.inodesFree"
    PROCESSES = "pid.available"


CONFIGURABLE = tuple(
    signal for signal in EvictionSignal if signal is not EvictionSignal.PODS_MEMORY
)
"""The signals that flags can name. PODS_MEMORY gets a copy of the hard threshold of MEMORY."""
HARD = ",".join(
    (
        "memory.available<100Mi",
        "nodefs.available<10%",
        "nodefs.inodesFree<5%",
        "imagefs.available<15%",
        "imagefs.inodesFree<5%",
        "pid.available<2%",
    )
)
"""The default for --eviction-hard, which is the kubelet's and a threshold for processes."""


class ThresholdValue(NamedTuple):
    """An absolute number of bytes or items, or a fraction of the capacity."""

    number: int = 0
    """The absolute amount, or 0 if `share` applies."""
    share: Fraction = Fraction(0)
    """The fraction of the capacity, from 0 to 1."""

    def resolve(self, capacity: int) -> int:
        """Return the absolute value for this capacity."""
        return self.number or capacity * self.share.numerator // self.share.denominator


class EvictionThreshold(NamedTuple):
    """An eviction threshold."""

    signal: EvictionSignal
    minimum: ThresholdValue
    """The node is under pressure when less than this is available."""
    grace_s: float = 0.0
    """How long the threshold must be met before pods are evicted. It is 0 for a hard threshold."""
    reclaim: ThresholdValue = ThresholdValue()
    """How much must be available beyond the minimum before evictions stop."""


class EvictionSettings(NamedTuple):
    """The eviction settings from the flags."""

    thresholds: tuple[EvictionThreshold, ...]
    transition_s: float = 240.0
    """The longest that a pressure condition stays True after its threshold was last met."""
    grace_s_max: int = 0
    """The maximum grace period for pods that are evicted by a soft threshold.

    A negative value gives each pod its own full grace period.
    """
    first_transition_s: float = 10.0
    """How long the condition stays the first time. That doubles whenever it soon returns."""

    def hard_minimum(self, signal: EvictionSignal, capacity: int) -> int:
        """Return a signal's hard threshold, below which pods are evicted at once, or 0 if unset."""
        hard = [
            threshold
            for threshold in self.thresholds
            if threshold.signal is signal and not threshold.grace_s
        ]
        return max((threshold.minimum.resolve(capacity) for threshold in hard), default=0)


def default_settings() -> EvictionSettings:
    """Return the default settings."""
    return EvictionSettings(parse(HARD))


def parse(
    hard: str, soft: str = "", graces: str = "", reclaims: str = ""
) -> tuple[EvictionThreshold, ...]:
    """Parse the values of the eviction flags into thresholds.

    `hard` is --eviction-hard, `soft` is --eviction-soft, `graces` is --eviction-soft-grace-period
    and `reclaims` is --eviction-minimum-reclaim. Raises ValueError that names the flag.
    """
    grace = {
        signal: parse_duration_s(text, "--eviction-soft-grace-period")
        for signal, text in _pairs(graces, "=", "--eviction-soft-grace-period").items()
    }
    reclaim = {
        signal: _amount(text, "--eviction-minimum-reclaim")
        for signal, text in _pairs(reclaims, "=", "--eviction-minimum-reclaim").items()
    }
    thresholds = [
        EvictionThreshold(signal, minimum, 0.0, reclaim.get(signal, ThresholdValue()))
        for signal, minimum in _minimums(hard, "--eviction-hard").items()
    ]
    for signal, minimum in _minimums(soft, "--eviction-soft").items():
        if not grace.get(signal):
            raise ValueError(
                f'--eviction-soft "{signal}": set its grace period in --eviction-soft-grace-period,'
                f" such as {signal}=1m30s"
            )
        thresholds.append(
            EvictionThreshold(signal, minimum, grace[signal], reclaim.get(signal, ThresholdValue()))
        )
    pod_memory_thresholds = [
        threshold._replace(signal=EvictionSignal.PODS_MEMORY)
        for threshold in thresholds
        if threshold.signal is EvictionSignal.MEMORY and not threshold.grace_s
    ]
    return (*thresholds, *pod_memory_thresholds)


def _minimums(text: str, flag: str) -> dict[EvictionSignal, ThresholdValue]:
    """Parse a list of thresholds. As in the kubelet, 0% and 100% disable one."""
    return {
        signal: _amount(value, flag, positive=True)
        for signal, value in _pairs(text, "<", flag).items()
        if value not in ("0%", "100%")
    }


def _pairs(text: str, operator: str, flag: str) -> Mapping[EvictionSignal, str]:
    pairs = {}
    for item in filter(None, text.split(",")):
        name, separator, value = (part.strip() for part in item.partition(operator))
        if not separator or not value:
            raise ValueError(f'{flag} "{item}": write SIGNAL{operator}VALUE')
        if name not in CONFIGURABLE:
            raise ValueError(
                f'{flag} "{name}": there is no such signal, only {", ".join(CONFIGURABLE)}'
            )
        pairs[EvictionSignal(name)] = value
    return pairs


def _amount(text: str, flag: str, *, positive: bool = False) -> ThresholdValue:
    percent = text.endswith("%")
    try:
        value = quantity.parse(text.removesuffix("%"))
    except quantity.QuantityError as error:
        raise ValueError(f'{flag} "{text}": {error}, nor a percentage') from None
    if value < 0 or (positive and not value) or (percent and value > 100):
        raise ValueError(f'{flag} "{text}": must be positive, and at most 100%')
    return ThresholdValue(share=value / 100) if percent else ThresholdValue(quantity.to_int(text))


def parse_duration_s(text: str, flag: str) -> float:
    """Parse a duration such as "1m30s". Raises ValueError that names the flag."""
    try:
        duration_s = times.parse_field_duration_s(text)
    except ValueError as error:
        raise ValueError(f'{flag} "{text}": {error}') from None
    if duration_s < 0:
        raise ValueError(f'{flag} "{text}": must not be negative')
    return duration_s
