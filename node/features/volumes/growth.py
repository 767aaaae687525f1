"""Warns of each claim whose volume will be full within a day, with an Event about the claim.

The Event repeats while the forecast holds, and readers rely on that. A volume that is only a
directory on the node's disk is left to the forecast for that disk.
"""

from __future__ import annotations

import math
import os
from collections.abc import Mapping

from holdfast.api.features.volumes.forecast import SAMPLE_INTERVAL_S, DiskTrend, FreeSpace
from holdfast.api.objects.fault_events import FILLING_REPEAT_S
from holdfast.node.stats.full_volumes import EVERY_S, ClaimName

MESSAGE = "at the rate at which it grows, its volume will be full within a day"
_TIME_SCALES = (1.0, SAMPLE_INTERVAL_S / EVERY_S)
"""Volumes are small and can fill in minutes, so a second forecast uses every measurement."""


class _VolumeTrend:
    def __init__(self) -> None:
        self._trends = {scale: DiskTrend() for scale in _TIME_SCALES}
        self._is_filling = False
        self._reported_at = -math.inf

    def is_due(self, stats: os.statvfs_result, now: float) -> bool:
        # A volume that is full without a forecast has a VolumeFull Event, and needs no second one.
        total_bytes = stats.f_blocks * stats.f_frsize if self._is_filling else 0
        forecasts = [
            trend.is_filling(FreeSpace(now * scale, stats.f_bavail * stats.f_frsize), total_bytes)
            for scale, trend in self._trends.items()
        ]
        self._is_filling = any(forecasts)
        if is_due := self._is_filling and now >= self._reported_at + FILLING_REPEAT_S:
            self._reported_at = now
        return is_due


class VolumeForecaster:
    """Follows the free space of the claims that a node's pods write to."""

    def __init__(self) -> None:
        self._trends: dict[ClaimName, _VolumeTrend] = {}

    def observe(
        self, volumes: Mapping[ClaimName, os.statvfs_result], disk: os.statvfs_result, now: float
    ) -> list[ClaimName]:
        """Add measurements, and return the claims to warn of. `now` is in monotonic seconds."""
        self._trends = {
            claim: self._trends.get(claim) or _VolumeTrend()
            for claim, stats in volumes.items()
            if (stats.f_fsid, stats.f_blocks) != (disk.f_fsid, disk.f_blocks)
        }
        return [claim for claim, trend in self._trends.items() if trend.is_due(volumes[claim], now)]
