"""The simulation's global virtual clock, with the processes and callbacks scheduled on it.

`VirtualClock.run` runs whatever is due next. A host's local clock may run fast or slow. A
paused host does not run, and when it resumes its clock has jumped and all its timers are late.
"""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Callable, Coroutine
from typing import Any

from tests.sim.streams import Streams, Trace
from tests.sim.whole.loop import NEVER, SimLoop

TURN_S = 1e-6
"""The virtual time that one loop iteration takes, so that code that polls sees time pass."""
BUSY_TURNS_MAX = 100_000
"""The number of iterations that indicates a busy loop, in one `Host.turn` or one clock `run`."""


class Host:
    """A simulated process with its event loop. `rate` is local seconds per global second."""

    def __init__(self, world: VirtualClock, name: str, rate: float) -> None:
        self.name = name
        self.paused = False
        self._world = world
        self._rate = rate
        self._started_at = world.now
        # The latest timer deadline reached. The local clock never reads less, despite rounding.
        self._reached = 0.0
        self._due = 0.0  # the local time at which the loop must next run
        self.due = 0.0  # the same on the global clock
        self.loop = SimLoop(self.time)
        self.ready = self.loop.ready  # the loop's queue of callbacks that are ready to run

    def time(self) -> float:
        """Return the local time since the process started."""
        return max(self._reached, (self._world.now - self._started_at) * self._rate)

    def pause(self, paused: bool) -> None:
        """Pause or resume the process."""
        self.paused = paused
        self.update_due()

    def turn(self) -> None:
        """Run the loop until no callback is ready. Rounding never makes a timer fire early."""
        due, loop, world, iterations = self._due, self.loop, self._world, 0
        if self._reached < due <= self.time() + 1e-6:
            self._reached = due
        loop.enter()
        try:
            while not iterations or self.ready:
                loop.once()
                world.now += TURN_S
                iterations += 1
                if iterations > BUSY_TURNS_MAX:
                    raise RuntimeError(f"{self.name} is in a busy loop at {world.now:.3f}")
        finally:
            loop.leave()
        self.update_due()

    def update_due(self) -> None:
        """Recompute `due`, after the loop has run or may have been woken."""
        self._due = local = NEVER if self.paused else self.loop.due()
        self.due = local if local == NEVER else self._started_at + local / self._rate


class VirtualClock:
    """The simulation's clock and what is scheduled on it."""

    def __init__(self, streams: Streams) -> None:
        self.now = 0.0
        self.streams = streams
        self.trace = Trace()
        self.hosts: list[Host] = []
        self._dead_hosts: list[Host] = []  # kept so that garbage collection runs no `finally` block
        self._later: list[tuple[float, int, Callable[[], None]]] = []
        self._scheduled_count = 0  # a counter that orders callbacks that are due at the same time
        self.error: BaseException | None = None  # an unhandled exception in a spawned task

    def note(self, line: str) -> None:
        """Add a line to the trace, with the current time."""
        self.trace.note(f"{self.now:.6f} {line}")

    def host(self, name: str, rate: float = 1.0) -> Host:
        """Create a process."""
        host = Host(self, name, rate)
        self.hosts.append(host)
        return host

    def spawn(self, host: Host, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a coroutine in a process. An exception in it ends the run."""
        task = host.loop.create_task(work)
        task.add_done_callback(self._check_task)
        return task

    def _check_task(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled():
            self.error = self.error or task.exception()

    def kill(self, host: Host) -> None:
        """Kill a process, so that its loop never runs again."""
        self.hosts.remove(host)
        self._dead_hosts.append(host)

    def after(self, delay_s: float, action: Callable[[], None]) -> None:
        """Schedule a callback after `delay_s` seconds of global time."""
        self._scheduled_count += 1
        heapq.heappush(self._later, (self.now + delay_s, self._scheduled_count, action))

    def run(self, until: float) -> None:
        """Advance the clock to `until`, running everything that is due.

        A host can be woken or paused from outside only by a callback scheduled with `after`.
        """
        iterations = 0
        for host in self.hosts:
            host.update_due()
        while True:
            if self.error:
                raise self.error
            earliest, next_host = (self._later[0][0] if self._later else NEVER), None
            for host in self.hosts:
                if host.due < earliest:
                    earliest, next_host = host.due, host
            if earliest > until:
                self.now = until
                return
            self.now = max(self.now, earliest)
            if next_host is None:
                heapq.heappop(self._later)[2]()
                for host in self.hosts:
                    if host.ready:  # the callback may have woken it
                        host.update_due()
                continue
            iterations += 1
            if iterations > BUSY_TURNS_MAX:
                raise RuntimeError(f"{next_host.name} is in a busy loop at {self.now:.3f}")
            next_host.turn()

    def close(self) -> None:
        """Cancel all tasks and close the loops. This runs the `finally` blocks of crashed hosts."""
        for host in (*self.hosts, *self._dead_hosts):
            for task in asyncio.all_tasks(host.loop):
                task.cancel()
            for _ in range(3):
                host.turn()
            host.loop.close()
