"""Makes `holdfast down` stop pods in waves, across its nodes.

Features supply the waves in their part `stop_order`. The supervisor tells the agents to hold back
all waves but the first, and releases each when the one before it has stopped or is out of time.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from typing import NamedTuple

from holdfast.api.feature_table import register_features
from holdfast.cli.cluster.settings import LocalClusterSettings

KILL_S = 10.0
"""The time that a wave gets beyond its longest grace period."""


class StopWave(NamedTuple):
    """Pods that stop together."""

    pods: frozenset[str]
    """The pods, as NAMESPACE/NAME."""
    grace_s: int
    """The longest of their grace periods."""


class StopSequence:
    """Decides when each wave may stop."""

    def __init__(self, waves: list[StopWave], limit_s: int | None, now: float) -> None:
        self._waves = waves
        self._limit_s = limit_s
        self._released_at = now

    def held(self) -> frozenset[str]:
        """Return the pods of the waves that have not been released."""
        return frozenset(pod for wave in self._waves[1:] for pod in wave.pods)

    def advance(self, running: Collection[str], now: float) -> bool:
        """Release the waves whose turn has come, and return whether there were any."""
        count = len(self._waves)
        while len(self._waves) > 1:
            pods, grace_s = self._waves[0]
            grace_s = grace_s if self._limit_s is None else min(grace_s, self._limit_s)
            if not pods.isdisjoint(running) and now < self._released_at + grace_s + KILL_S:
                break
            self._waves, self._released_at = self._waves[1:], now
        return len(self._waves) < count


WaveSource = Callable[[LocalClusterSettings], Awaitable[list[StopWave]]]


async def all_waves(settings: LocalClusterSettings) -> list[StopWave]:
    """Return the waves of this machine's pods, in the order of stopping."""
    sources = register_features("cli", "stop_order", list[WaveSource]())
    return [wave for source in sources for wave in await source(settings)]
