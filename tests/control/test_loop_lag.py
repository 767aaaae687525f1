"""Test that the lag monitor sees a stall although its timer has slowed down."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator

import pytest

from holdfast.control.loop_lag import IDLE_INTERVALS, INTERVAL_S, LoopLag


@pytest.fixture
async def lag() -> AsyncIterator[LoopLag]:
    monitor = LoopLag(time.thread_time)
    monitor.start()
    yield monitor
    monitor.stop()


async def test_stall_of_an_idle_loop_is_measured(lag: LoopLag) -> None:
    while sum(lag.counts) < 3 * IDLE_INTERVALS:  # noqa: ASYNC110
        await asyncio.sleep(0.05)
    stall_s = 0.35
    time.sleep(stall_s)  # noqa: ASYNC251
    samples = sum(lag.counts)
    while sum(lag.counts) == samples:  # noqa: ASYNC110
        await asyncio.sleep(0)
    assert lag.take_max_s() >= stall_s - (IDLE_INTERVALS + 1) * INTERVAL_S
