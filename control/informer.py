"""The informer: a queue of cache updates for one consumer, and the run loop that drives it.

The cache calls its listeners inside a commit, where nothing may take long, so updates wait here
until the consumer (the controller runner, the scheduler loop or the simulated node agents) runs.
The consumer first receives every existing object as an ADDED update, then every change exactly
once and in order. The queue is drained before each step of the consumer, so it only ever holds
what was committed during one step. With `warm_up`, the deliveries begin before the first step.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.control.cache import CacheEventType, CacheUpdate
from holdfast.control.timeslice import SLICE_S
from holdfast.system.process.concurrency import cancel_and_wait

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry

BATCH_MAX = 32
"""How many updates of one commit are delivered together: few enough to fit into a time slice, and
enough to share the work that is the same for all of them."""

UpdateHandler = Callable[[str, "Sequence[CacheUpdate]"], None]
"""Receives a resource name and updates of that resource, in order. It must not raise."""
_Batch = tuple[str, "Sequence[CacheUpdate]"]


@contextlib.contextmanager
def subscribed(
    cache: Cache, callback: Callable[[list[CacheUpdate]], None], *resources: str
) -> Iterator[None]:
    """Subscribe to resources during the block. `callback` runs inside commits, so keep it short."""
    with contextlib.ExitStack() as subscriptions:
        for resource in resources:
            subscriptions.callback(cache.subscribe(resource, callback))
        yield


async def wait_until(cache: Cache, holds: Callable[[], object], *resources: str) -> None:
    """Return once a condition holds. It is checked now, and after changes to the resources."""
    changed = asyncio.Event()
    with subscribed(cache, lambda _: changed.set(), *resources):
        while not holds():
            await changed.wait()
            changed.clear()


def _as_added(listed: list[tuple[str, list[CacheEntry]]]) -> Iterator[_Batch]:
    """Yield existing objects as ADDED updates, which are created only when they are needed."""
    added = CacheEventType.ADDED
    for resource, entries in listed:
        for start in range(0, len(entries), BATCH_MAX):
            batch = entries[start : start + BATCH_MAX]
            yield resource, [CacheUpdate(added, None, entry, entry.revision) for entry in batch]


class Informer:
    """Delivers the updates of some resources to one consumer, and runs that consumer's loop."""

    def __init__(self, cache: Cache, resources: Iterable[str], handler: UpdateHandler) -> None:
        self._wake = asyncio.Event()
        self._cache = cache
        self._resources = tuple(resources)
        self._handler = handler
        self.has_synced = False
        """Whether the objects that existed at the start have all been delivered."""
        # The objects that existed at the start. They precede `_waiting`.
        self._existing: Iterator[_Batch] = iter(())
        self._waiting: deque[_Batch] = deque()
        self._unsubscribes: list[Callable[[], None]] = []  # empty until a loop starts
        self._is_warm = False  # whether `run` continues where `warm_up` has stopped
        self._tasks: dict[asyncio.Task[None], None] = {}

    @property
    def backlog(self) -> int:
        """The number of changes that wait to be delivered."""
        return sum(len(updates) for _, updates in self._waiting)

    async def warm_up(self) -> None:
        """Deliver updates until cancelled. Later ones queue up, so then call `run` or `close`."""
        self._subscribe()
        self._is_warm = True
        while True:
            self._wake.clear()
            await self._drain()
            await self._wake.wait()

    def close(self) -> None:
        """Deliver nothing more, and drop the handler, which forms a cycle with its consumer."""
        self._unsubscribe()
        self._resources, self._handler = (), lambda _resource, _updates: None

    async def run(
        self,
        step: Callable[[], Awaitable[bool]] | None = None,
        timeout_s: Callable[[], float | None] = lambda: None,
    ) -> None:
        """Alternate between delivering updates and calling `step`, until cancelled.

        Every update has been delivered when `step` is called. If `step` returns False, it has
        nothing left to do, and the loop sleeps until an update arrives, a spawned task ends or
        `timeout_s()` seconds have passed (None means no timeout). Spawned tasks are cancelled when
        the loop ends.
        """
        if not self._is_warm:
            self._subscribe()
        self._is_warm = False
        try:
            while True:
                self._wake.clear()
                await self._drain()
                if step is None or not await step():
                    await self._sleep(timeout_s())
                await asyncio.sleep(0)
        finally:
            self._unsubscribe()
            await cancel_and_wait(*self._tasks)

    def spawn(
        self, in_flight: dict[asyncio.Task[None], None], work: Coroutine[Any, Any, None]
    ) -> None:
        """Run `work` as a task that stays in `in_flight` until it ends, and wake the loop then.

        The loop is woken only after the task has been removed. If it were woken earlier, the
        consumer would still count the task and might sleep forever.
        """

        def on_done(_: object) -> None:
            in_flight.pop(task, None)
            self._tasks.pop(task, None)
            self._wake.set()

        task = asyncio.create_task(work)
        in_flight[task] = self._tasks[task] = None
        task.add_done_callback(on_done)

    def wake(self) -> None:
        """Make the loop call `step`, because the consumer has work that no update has caused."""
        self._wake.set()

    def _subscribe(self) -> None:
        """Queue the existing objects and subscribe to changes, with no await in between."""
        assert not self._unsubscribes, "the informer is already running"
        self._existing = _as_added([(name, self._cache.list(name)) for name in self._resources])
        for resource in self._resources:
            self._unsubscribes.append(self._cache.subscribe(resource, self._listener(resource)))

    def _unsubscribe(self) -> None:
        for unsubscribe in self._unsubscribes:
            unsubscribe()
        self._unsubscribes.clear()
        self._existing = iter(())
        self._waiting.clear()

    async def _drain(self) -> None:
        """Deliver all queued updates in time slices. On return the consumer has caught up."""
        time = asyncio.get_running_loop().time
        until = time() + SLICE_S
        for batch in self._queued_batches():
            self._handler(*batch)
            if time() >= until:
                await asyncio.sleep(0)
                until = time() + SLICE_S

    def _queued_batches(self) -> Iterator[_Batch]:
        # `yield from` would close `_existing` when a warmup is cancelled.
        while batch := next(self._existing, None):
            yield batch
        self.has_synced = True
        while self._waiting:
            yield self._waiting.popleft()

    async def _sleep(self, timeout_s: float | None) -> None:
        if timeout_s is None:
            await self._wake.wait()
            return
        timer = asyncio.get_running_loop().call_later(max(0.0, timeout_s), self._wake.set)
        try:
            await self._wake.wait()
        finally:
            timer.cancel()

    def _listener(self, resource: str) -> Callable[[list[CacheUpdate]], None]:
        def changed(updates: list[CacheUpdate]) -> None:
            for start in range(0, len(updates), BATCH_MAX):
                self._waiting.append((resource, updates[start : start + BATCH_MAX]))
            self._wake.set()

        return changed
