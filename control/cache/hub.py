"""Serves all watches of a control node from one ring buffer, with a cursor for each watcher.

A topic is the set of changes to one resource, optionally narrowed to a namespace, node or name. A
commit adds its records to the ring and wakes the watchers that are waiting on its topics, a few in
each event loop iteration. A commit never waits for a watcher.

If a watcher is still waiting, no commit has touched its topic, so it has missed nothing. When it is
woken, its cursor therefore skips the commits that happened while it waited. This keeps an idle
watcher from falling behind the ring's oldest record. Create the hub after the engine has started.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from functools import partial
from weakref import WeakValueDictionary

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError, Reason
from holdfast.api.selectors import FieldSelector, LabelSelector
from holdfast.control.cache.cache import Cache
from holdfast.control.cache.entries import CacheEntry, CacheUpdate
from holdfast.control.cache.events import ChangeRecord
from holdfast.control.cache.indexes import NAME, NODE_AT, ON_NODES
from holdfast.control.cache.ring import BYTES_MAX, RECORDS_MAX, ChangeRing
from holdfast.control.cache.selections import ANY_COMMIT, Topic, WatchFilter, WatchSelection
from holdfast.control.cache.watcher import AsyncFilter, CacheWatcher, SharedDelivery
from holdfast.control.store import epochs
from holdfast.control.store.commands import Change

WAKES_MAX = 32
"""The most watchers woken in one event loop iteration. Each takes about 100 µs with its reply."""
DELIVERIES_PER_WAKE = 4
"""How many watchers can be sent a shared batch directly in the time that waking one takes."""
WAKES_EVERY_S = 0.006
"""The pause between two rounds of a large fan-out while commits keep arriving.

The fan-out then uses half of the event loop instead of all of it, and watchers that are still
queued receive the new changes in the same message. A single commit, such as a heartbeat, causes no
pause.
"""
BOOKMARK_S = 60.0
HISTORY_READERS_MAX = 4
"""The most watchers that read from the store's history at the same time."""


class WatchHub:
    """Creates and wakes the watchers of one cache."""

    def __init__(
        self,
        cache: Cache,
        *,
        bookmark_s: float = BOOKMARK_S,
        records_max: int = RECORDS_MAX,
        bytes_max: int = BYTES_MAX,
    ) -> None:
        """Start serving watches.

        An idle watch sends a bookmark about every `bookmark_s`. `records_max` and `bytes_max` limit
        the ring buffer.
        """
        self.cache = cache
        self.bookmark_s = bookmark_s
        self._new_ring: Callable[[], ChangeRing] = lambda: ChangeRing(
            cache.revision, records_max, bytes_max
        )
        self.ring = self._new_ring()
        self.history_readers = asyncio.Semaphore(HISTORY_READERS_MAX)
        self._waiting = defaultdict[Topic, dict[CacheWatcher, None]](dict)
        self._due: deque[CacheWatcher] = deque()  # `_publish` appends, `_wake_some` pops
        self._last_round_revision = 0  # the revision at the fan-out's start or latest round
        self._busy_rounds = 0  # the rounds of this fan-out that were preceded by a new commit
        self._watchers: dict[CacheWatcher, None] = {}
        self._closed = False
        # The filters of the open watchers, by selection and `latest_only`.
        self._filters = WeakValueDictionary[tuple[WatchSelection, bool], WatchFilter]()
        cache.subscribe_to_commits(self._publish)
        cache.subscribe(CRD_RESOURCE, self._on_crd_change)
        cache.on_reset(self._reset)
        self._timer = asyncio.get_running_loop().call_later(bookmark_s / 4, self._tick)

    def watch(
        self,
        resource: str,
        *,
        namespace: str = "",
        labels: LabelSelector | None = None,
        fields: FieldSelector | None = None,
        after: int = 0,
        latest_only: bool = False,
        async_filter: AsyncFilter | None = None,
    ) -> CacheWatcher:
        """Start a watch. The caller must close it.

        The watch resumes after the revision `after`. With 0, it starts with the current objects as
        ADDED events, followed by a bookmark. `latest_only` coalesces the events of a batch to one
        for each object. Raises ApiError (BadRequest) if `after` is negative.
        """
        if after < 0:
            raise ApiError(Reason.BAD_REQUEST, f"after_revision: {after} is below 0")
        selection = WatchSelection(
            resource, namespace, labels or LabelSelector(), fields or FieldSelector()
        )
        watch_filter = WatchFilter(selection, self.cache.decode)
        if async_filter is None:
            watch_filter = self._filters.setdefault((selection, latest_only), watch_filter)
        required = selection.fields.required
        initial = None if after else self.cache.candidates(resource, namespace, required)
        watcher = CacheWatcher(
            self, watch_filter, after or self.ring.revision, initial, latest_only, async_filter
        )
        self._watchers[watcher] = None
        if self._closed:
            watcher.close()
        return watcher

    @property
    def watchers(self) -> int:
        """The number of open watches."""
        return len(self._watchers)

    def close(self) -> None:
        """Close every watch, also those that start later, and stop the bookmark timer."""
        self._closed = True
        self._timer.cancel()
        self.end_watches()

    def end_watches(self) -> None:
        """Close every watch, so that its `next` raises."""
        for watcher in list(self._watchers):
            watcher.close()

    def wait(self, watcher: CacheWatcher, topic: Topic) -> None:
        """Wake `watcher` at the next commit that touches `topic`. Only watchers call this."""
        self._waiting[topic][watcher] = None

    def leave(self, watcher: CacheWatcher, topic: Topic) -> bool:
        """Remove `watcher` from the waiters of `topic`, and return whether it was still among them.

        If it was, no commit has touched the topic since it began to wait.
        """
        waiting = self._waiting.get(topic)
        if waiting is None or watcher not in waiting:
            return False
        del waiting[watcher]
        if not waiting:
            del self._waiting[topic]
        return True

    def forget(self, watcher: CacheWatcher) -> None:
        """Drop a closed watcher. Only watchers call this."""
        self._watchers.pop(watcher, None)

    def _on_crd_change(self, updates: list[CacheUpdate]) -> None:
        """End the watches on custom resources whose CRD was deleted or had its spec changed.

        Each watch first delivers all earlier events.
        """
        changed_at = {
            update.old.key.name: update.revision
            for update in updates
            if update.old is not None and _generation(update.new) != _generation(update.old)
        }
        if changed_at:
            for watcher in self._watchers:
                if watcher.resource in changed_at:
                    watcher.end_after(changed_at[watcher.resource])

    def _publish(self, changes: Sequence[Change], updates: Sequence[CacheUpdate]) -> None:
        """Add a commit to the ring, and queue the watchers of its topics to be woken."""
        before = self.ring.revision
        touched = self.ring.add([*map(_record, changes, updates)])
        touched[ANY_COMMIT] = None
        for change in changes:
            touched[change.key.resource, NAME, change.key.name] = None
        queue_was_empty = not self._due
        for topic in touched:
            for watcher in self._waiting.pop(topic, ()):
                watcher.missed_nothing_upto(before)
                self._due.append(watcher)
        if queue_was_empty:
            self._fan_out()

    def _reset(self) -> None:
        """Start a new ring after a snapshot has been installed, and wake every watcher.

        The skipped changes exist only in the store's history, from which the watchers catch up.
        If the snapshot is of another history, the watches end, and are checked when they resume.
        """
        before = self.ring.revision
        if epochs.is_lost(epochs.gaps(self.cache.engine.row), self.cache.revision, before):
            self.end_watches()
        self.ring = self._new_ring()
        queue_was_empty = not self._due
        for waiting in self._waiting.values():
            for watcher in waiting:
                watcher.missed_nothing_upto(before)
                self._due.append(watcher)
        self._waiting.clear()
        if queue_was_empty:
            self._fan_out()

    def _fan_out(self) -> None:
        """Start waking the queued watchers."""
        if self._due:
            self._last_round_revision, self._busy_rounds = self.ring.revision, 0
            asyncio.get_running_loop().call_soon(self._wake_some)

    def _wake_some(self, *, may_wait_for_batch: bool = True) -> None:
        """Run one round of the fan-out."""
        loop, due = asyncio.get_running_loop(), self._due
        shared = SharedDelivery(loop.time())
        deliveries_left = WAKES_MAX * DELIVERIES_PER_WAKE
        if may_wait_for_batch and len(due) > 1 and due[0].builds_batch_for(due[1]):
            # The first watcher's task runs before the round, so that the others need not be woken.
            due.popleft().wake()
            loop.call_soon(partial(self._wake_some, may_wait_for_batch=False))
            return
        while due and deliveries_left > 0:
            watcher = due.popleft()
            if watcher.deliver_shared_batch(shared):
                deliveries_left -= 1
            else:
                watcher.wake()
                deliveries_left -= DELIVERIES_PER_WAKE
        is_busy = self._last_round_revision != self.ring.revision
        self._last_round_revision = self.ring.revision
        self._busy_rounds += is_busy
        if due:
            pause_s = WAKES_EVERY_S if is_busy and self._busy_rounds > 1 else 0
            loop.call_later(pause_s, self._wake_some)

    def _tick(self) -> None:
        """Wake the watchers that have been idle for long enough to send a bookmark."""
        waiters = [watcher for waiting in self._waiting.values() for watcher in waiting]
        queue_was_empty = not self._due
        self._due += [watcher for watcher in waiters if watcher.bookmark_due()]
        if queue_was_empty:
            self._fan_out()
        self._timer = asyncio.get_running_loop().call_later(self.bookmark_s / 4, self._tick)


def _generation(entry: CacheEntry | None) -> int:
    """Return the object's metadata.generation, or 0 if the object has been deleted."""
    return 0 if entry is None else entry.message.metadata.generation


def _record(change: Change, update: CacheUpdate) -> ChangeRecord:
    if change.key.resource not in ON_NODES:
        return ChangeRecord(change)
    return ChangeRecord(change, (_node(update.old), _node(update.new)))


def _node(entry: CacheEntry | None) -> str:
    """Return the name of the object's node, or "" as a placeholder if there is no object."""
    return entry.indexed[NODE_AT] if entry else ""
