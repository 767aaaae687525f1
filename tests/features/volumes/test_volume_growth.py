"""Tests for the forecast of when a claim's volume is full."""

from __future__ import annotations

import os
from collections.abc import Callable

import pytest

from holdfast.node.features.volumes.growth import VolumeForecaster

BLOCKS = 1_000_000
HOUR_S = 3600


def file_system(free_share: float, blocks: int = BLOCKS) -> os.statvfs_result:
    free = max(0, int(free_share * blocks))
    return os.statvfs_result((4096, 4096, blocks, free, free, 0, 0, 0, 0, 255))


def warnings(free_share: Callable[[int], float], disk_blocks: int = 2 * BLOCKS) -> list[int]:
    """Return the times of the warnings within three hours."""
    forecaster, disk = VolumeForecaster(), file_system(1, disk_blocks)
    return [
        at_s
        for at_s in range(0, 3 * HOUR_S, 15)
        if forecaster.observe({("shop", "db"): file_system(free_share(at_s))}, disk, at_s)
    ]


@pytest.mark.parametrize(("full_s", "first_s"), [(600, 60), (20 * HOUR_S, 2 * HOUR_S)])
def test_steady_growth_is_reported_each_minute_even_once_full(full_s: int, first_s: int) -> None:
    assert warnings(lambda at_s: 1 - at_s / full_s) == [*range(first_s, 3 * HOUR_S, 60)]


def test_slow_growth_one_large_write_and_the_disk_of_the_node_are_not_reported() -> None:
    assert not warnings(lambda at_s: 1 - at_s / (100 * HOUR_S))
    assert not warnings(lambda at_s: at_s < HOUR_S)
    assert not warnings(lambda at_s: 1 - at_s / 600, disk_blocks=BLOCKS)


def test_the_warning_ends_when_space_is_freed() -> None:
    assert warnings(lambda at_s: 1 - at_s / 600 if at_s < 500 else 1)[-1] < 500
