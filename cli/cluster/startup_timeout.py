"""A timeout for the start-up steps of `holdfast up` that is extended while the cluster is busy.

A fixed timeout is too short for a slow machine and too long for a fast one. Only idle time counts:
time in which no process of the cluster runs, waits for a CPU or waits for the disk.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterable
from pathlib import Path

from holdfast.cli.cluster.console import print_line
from holdfast.system.process import concurrency

IDLE_MAX_S = 60.0
"""A step fails after this much idle time without progress."""
BUSY_FACTOR = 30
"""A step also fails when its total time without progress reaches this multiple of the idle limit.

This catches a process that stays busy without making progress.
"""
SAMPLES_PER_LIMIT = 120
"""How many times the processes are checked for activity within one idle limit."""
REPORT_EVERY_S = 30.0


class StartupTimer:
    """Counts the total time and the idle time since the last progress."""

    def __init__(self, idle_max_s: float) -> None:
        self._idle_max_s = idle_max_s
        self.waited_s = self._idle_s = 0.0

    def progress(self) -> None:
        """Start counting again, because part of the step has completed."""
        self.waited_s = self._idle_s = 0.0

    def add(self, elapsed_s: float, *, busy: bool) -> None:
        """Count time that has passed."""
        self.waited_s += elapsed_s
        if not busy:
            self._idle_s += elapsed_s

    @property
    def expired(self) -> bool:
        """Return whether the step should fail."""
        return self._idle_s >= self._idle_max_s or self.waited_s >= self._idle_max_s * BUSY_FACTOR


@contextlib.asynccontextmanager
async def while_progressing(
    pids: Callable[[], Iterable[int]], awaited: Callable[[], str], idle_max_s: float = IDLE_MAX_S
) -> AsyncIterator[StartupTimer]:
    """Act like a timeout, but raise TimeoutError only when the yielded timer has expired.

    `pids` returns the cluster's processes. `awaited` returns what the step is waiting for, which is
    printed every 30 s.
    """
    timer, step_s = StartupTimer(idle_max_s), idle_max_s / SAMPLES_PER_LIMIT

    async def count(timeout: asyncio.Timeout) -> None:
        while not timer.expired:
            await asyncio.sleep(step_s)
            reports = timer.waited_s // REPORT_EVERY_S
            timer.add(step_s, busy=any(map(_is_busy, pids())))
            if timer.waited_s // REPORT_EVERY_S > reports and not timer.expired:
                print_line(f"still waiting for {awaited()}")
        timeout.reschedule(0)

    async with concurrency.timeout(None) as timeout:
        counting = asyncio.create_task(count(timeout))
        try:
            yield timer
        finally:
            counting.cancel()


def _is_busy(pid: int) -> bool:
    """Return whether a thread of the process is runnable (R) or in disk wait (D); see proc(5)."""
    with contextlib.suppress(OSError):  # The process or one of its threads has just ended.
        for thread in Path(f"/proc/{pid}/task").iterdir():
            if (thread / "stat").read_bytes().rpartition(b") ")[2][:1] in (b"R", b"D"):
                return True
    return False
