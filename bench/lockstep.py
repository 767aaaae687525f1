"""Run Holdfast's programs in turns on a virtual clock, so that their work is the same in each run.

On a real clock, the machine's speed decides how often timers fire and how large batches are. Here
only one program runs at a time, until all its threads sleep, and its clock advances in steps
between its turns. Results from its threads, such as a finished disk write, arrive in the next turn.
Time slices never end, because no time passes within a turn.

`python -m bench.lockstep EPOCH MODULE ARGUMENT…` is the program's side. Bytes on its standard input
alternately begin a turn, with the number of steps that have passed, and end it.
"""

from __future__ import annotations

import asyncio
import contextlib
import heapq
import itertools
import os
import runpy
import subprocess
import sys
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

import uvloop

Result = TypeVar("Result")

STEP_S = 1 / 128
"""A power of two, so that sums of steps are exact."""
WAIT_MAX_S = 120
"""The most virtual time that one wait may take."""
TURN_MAX_S = 900
"""The most real time that one turn may take."""
_IDLE_STEPS = 8
_POLL_S = 0.003
_CLIENT_ITERATIONS = 8
"""Enough iterations of the caller's event loop to read a response and send the next request."""


class Lockstep:
    """Gives turns to the caller's tasks and to `processes`, whose standard input must be a pipe."""

    def __init__(self) -> None:
        self.processes: list[subprocess.Popen[bytes]] = []
        self._now = float(int(time.time()) + 1)

    def command(self, module: str, arguments: Sequence[str]) -> list[str]:
        """Return the command line that runs a module, from the present virtual time on."""
        return [sys.executable, "-m", "bench.lockstep", str(self._now), module, *arguments]

    async def complete(self, work: Awaitable[Result]) -> Result:
        """Give turns until `work` is done, and return its result."""
        task, deadline = asyncio.ensure_future(work), self._now + WAIT_MAX_S
        while not task.done():
            if self._now > deadline:
                raise TimeoutError(f"no result after {WAIT_MAX_S} s of virtual time")
            await self._give_turns(1)
        return task.result()

    async def advance(self, duration_s: float) -> None:
        """Let this much virtual time pass, in fewer and longer steps."""
        for _ in range(round(duration_s / STEP_S / _IDLE_STEPS)):
            await self._give_turns(_IDLE_STEPS)

    async def _give_turns(self, steps: int) -> None:
        self._now += steps * STEP_S
        for process in self.processes:
            _signal(process, steps)
            _signal(process, 0)
        for _ in range(_CLIENT_ITERATIONS):
            await asyncio.sleep(0)


def _signal(process: subprocess.Popen[bytes], steps: int) -> None:
    """Begin a turn, or end it with 0 steps, and wait until all threads of the process sleep."""
    assert process.stdin is not None
    os.write(process.stdin.fileno(), bytes((steps,)))
    deadline = time.monotonic() + TURN_MAX_S
    while not (seen := _sleeping_threads(process.pid)) or seen != _sleeping_threads(process.pid):
        if process.poll() is not None or time.monotonic() > deadline:
            raise RuntimeError(f"this program has exited or never rests: {process.args!r}")
        time.sleep(_POLL_S)


def _sleeping_threads(pid: int) -> list[bytes]:
    """Return each thread's counts of context switches, or nothing unless all threads sleep."""
    switches = []
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            status = (thread / "status").read_bytes()
            if b"State:\tS" not in status:
                return []
            switches.append(status.partition(b"voluntary_ctxt_switches")[2])
        return switches
    return []


class _SteppedLoop(uvloop.Loop):
    """An event loop that runs only during its turns."""

    def __init__(self) -> None:
        super().__init__()
        self._now = 1024.0
        self._timers: list[tuple[float, int, asyncio.TimerHandle]] = []
        self._numbers = itertools.count()
        self._from_threads: deque[Callable[[], object]] = deque()
        self.call_soon(self._begin_turn)
        self.add_reader(0, self._end_turn)
        os.set_blocking(0, True)  # `add_reader` has changed that.

    def time(self) -> float:
        return self._now

    def call_later(self, delay: float, callback: Any, *args: Any, context: Any = None) -> Any:
        return self.call_at(self._now + delay, callback, *args, context=context)

    def call_at(self, when: float, callback: Any, *args: Any, context: Any = None) -> Any:
        timer = asyncio.TimerHandle(when, callback, args, self, context)
        heapq.heappush(self._timers, (when, next(self._numbers), timer))
        return timer

    def call_soon_threadsafe(self, callback: Any, *args: Any, context: Any = None) -> Any:
        self._from_threads.append(partial(self.call_soon, callback, *args, context=context))

    def _timer_handle_cancelled(self, _timer: asyncio.TimerHandle) -> None:
        """Leave a cancelled timer in the heap. `TimerHandle` calls this."""

    def _end_turn(self) -> None:
        os.read(0, 1)
        self._begin_turn()

    def _begin_turn(self) -> None:
        if not (steps := os.read(0, 1)):
            os._exit(1)  # The benchmark is gone.
        self._now += steps[0] * STEP_S
        while self._from_threads:
            self._from_threads.popleft()()
        while self._timers and self._timers[0][0] <= self._now:
            self.call_soon(_fire, heapq.heappop(self._timers)[2])


def _fire(timer: asyncio.TimerHandle) -> None:
    if not timer.cancelled():
        timer._run()  # noqa: SLF001 - as asyncio's own loop does


def _run_program(epoch: str, module: str, *arguments: str) -> None:
    from holdfast.control.loop_lag import LoopLag

    loop = _SteppedLoop()
    offset_s = float(epoch) - loop.time()
    # Threads switch only where they block, instead of after an interval of real time.
    sys.setswitchinterval(TURN_MAX_S)
    for owner, name, replacement in (
        (time, "time", lambda: offset_s + loop.time()),
        (time, "monotonic", loop.time),
        (time, "thread_time", loop.time),
        (sys, "setswitchinterval", lambda _: None),
        (uvloop, "run", loop.run_until_complete),
        (LoopLag, "start", lambda _: None),  # Its watchdog thread wakes in real time.
    ):
        setattr(owner, name, replacement)
    sys.argv[1:] = arguments
    runpy.run_module(module, run_name="__main__")


if __name__ == "__main__":
    # A program with another name would get the wrappers for the arguments of earlier releases.
    sys.argv[0] = "holdfast"
    _run_program(*sys.argv[1:])
