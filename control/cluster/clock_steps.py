"""Notices when the wall clock is set, so that the leader can plan its work again.

Workqueues keep their deadlines in Unix seconds. After a clock that was a year ahead is corrected,
they would otherwise sleep for a year.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import structlog

STEP_S_MIN = 600.0
CHECK_S = 5.0

log = structlog.get_logger()


async def watch(read_offset_s: Callable[[], float], on_step: Callable[[], None]) -> None:
    """Call `on_step` whenever the wall clock's offset from the monotonic clock has jumped."""
    offset_s = read_offset_s()
    while True:
        await asyncio.sleep(CHECK_S)
        before_s, offset_s = offset_s, read_offset_s()
        if abs(offset_s - before_s) >= STEP_S_MIN:
            log.warning("the clock was set", by_s=round(offset_s - before_s))
            on_step()
