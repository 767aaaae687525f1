"""A single watch: its cursor, and how it produces its next batch of events.

The cursor is the last revision that the watch has covered. It moves only when a batch is returned,
so a cancelled `next` loses nothing. A bookmark reports the cursor, so it never overtakes an event.

A watcher first sends the initial state, if that was requested. It then sends whole commits from the
ring buffer, which holds the newest changes for all watchers. While its cursor is older than the
ring, it reads pages of the store's history instead. Once it has caught up, it waits for a commit on
its topic. A topic is the set of changes to one resource, optionally narrowed to a namespace, node
or name.

Watchers with equal selections share a `WatchFilter`. Its `newest` is the last batch built with it,
with the revision after which that batch starts. Its `passed` holds the stored objects that the
asynchronous pre-filter accepted.

Waking a task costs more than sending it a small event. So if the next batch of a waiting watcher
has already been built, the hub first offers it to the watcher's `DirectOutput`. If that takes it,
the task keeps waiting. The same goes for a few changes to the objects of one node. A large fan-out
is limited by CPU cache misses, so this path touches as few objects of each watcher as it can.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, CauseReason, Reason
from holdfast.control.cache.coalescing import BYTES_MAX, EVENTS_MAX, BatchBuilder
from holdfast.control.cache.entries import CacheEntry, CacheEventType
from holdfast.control.cache.events import CacheEvent, ChangeRecord, EventBatch, bookmark
from holdfast.control.cache.selections import ANY_COMMIT, Topic, WatchFilter
from holdfast.control.store import epochs
from holdfast.control.store.commands import Change
from holdfast.control.store.engine import ExpiredError, StoreError
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.control.cache.hub import WatchHub

SLICE_RECORDS = 256
"""The records processed before yielding to the event loop (about 6 µs each if decoded)."""
NODE_RECORDS_MAX = 8
"""The most records that are sent to a watch on one node without waking its task."""
HISTORY_RECORDS = 512
"""The page size for reading the store's history."""
REVISION_WAIT_S = 3.0
"""How long a watch waits for a start revision that this node has not reached yet."""
AsyncFilter = Callable[[Sequence[bytes]], Awaitable[set[bytes]]]
"""An asynchronous pre-filter. Returns those stored objects that match, and may raise ApiError."""
EncodeBatch = Callable[[EventBatch], bytes | None]
"""Encodes a batch, or returns None to leave it to the watcher's task. It must not raise."""
WriteEncoded = Callable[[bytes], bool]
"""Writes the bytes and returns True, or does nothing and returns False. It must not raise."""


@dataclass(slots=True)
class DirectOutput:
    """A way to send a watcher's batches without waking its task."""

    encode: EncodeBatch
    """Watchers that have the same function object share its result."""
    write: WriteEncoded | None = None
    """None if the client's connection cannot be written to directly."""

    def attach(self, write: WriteEncoded) -> None:
        """Set `write`. Call this before the watch starts."""
        self.write = write


@dataclass(slots=True)
class SharedDelivery:
    """The batch that was last encoded for a `DirectOutput`, which the next watcher may reuse.

    It is valid only within one event loop callback, because a commit outdates it.
    """

    now: float
    """The event loop's time."""
    watch_filter: WatchFilter | None = None
    """The filter that selected the events, or None before the first batch."""
    after: int = 0
    """The revision after which the batch starts."""
    revision: int = 0
    """The revision that the batch reaches."""
    encode: EncodeBatch | None = None
    """The function that encoded it."""
    has_events: bool = False
    """Whether the filter selected any event."""
    encoded: bytes | None = None
    """None if the batch has to be left to the watchers' tasks."""


class CacheWatcher:
    """One open watch, created by `WatchHub.watch`. Only one task at a time may await `next`."""

    __slots__ = (
        "_async_filter",
        "_awaited",
        "_closed",
        "_cursor",
        "_direct_until",
        "_encode",
        "_end_revision",
        "_filter",
        "_hub",
        "_initial",
        "_initial_index",
        "_is_start_checked",
        "_latest_only",
        "_quiet_since",
        "_woken",
        "_write",
    )

    def __init__(
        self,
        hub: WatchHub,
        watch_filter: WatchFilter,
        after: int,
        initial: Sequence[CacheEntry] | None,
        latest_only: bool,
        async_filter: AsyncFilter | None = None,
    ) -> None:
        """Create a watcher that resumes after the revision `after`.

        `initial` holds the objects to send first as ADDED events, or is None to send none.
        `latest_only` coalesces the events of a batch to one for each object.
        """
        self._encode: EncodeBatch | None = None  # these three are set by `deliver_to`
        self._write: WriteEncoded | None = None
        self._direct_until = 0.0
        self._async_filter = async_filter
        self._hub = hub
        self._filter = watch_filter
        self._cursor = after
        self._initial = initial
        self._initial_index = 0
        self._is_start_checked = initial is not None
        self._latest_only = latest_only
        self._woken: asyncio.Future[None] | None = None  # resolved by `wake`, awaited by `next`
        self._awaited = ANY_COMMIT  # the topic that `_woken` waits for
        self._quiet_since = asyncio.get_running_loop().time()
        self._closed = False
        self._end_revision = math.inf  # the watch ends once it has delivered this revision

    @property
    def resource(self) -> str:
        """The resource that is being watched."""
        return self._filter.resource

    async def next(self) -> EventBatch:
        """Return the next batch of at least one event, which is a bookmark if the watch was idle.

        Raises ApiError Expired if the client must list again, Timeout if this node has not reached
        the start revision, and ServiceUnavailable if the watch is closed or the store has failed.
        """
        batch = await self._next()
        self._quiet_since = asyncio.get_running_loop().time()
        return batch

    def deliver_to(self, output: DirectOutput, until: float = math.inf) -> None:
        """Offer batches to `output` while `next` waits, up to the event loop's time `until`.

        `next` does not return a batch that `output` has taken.
        """
        self._encode, self._write, self._direct_until = output.encode, output.write, until

    def close(self) -> None:
        """End the watch. A pending `next` raises."""
        self._closed = True
        self._hub.forget(self)
        self.wake()

    def end_after(self, revision: int) -> None:
        """End the watch once it has delivered all events up to `revision`.

        Only `WatchHub` calls this.
        """
        self._end_revision = min(self._end_revision, revision)
        self.wake()

    def wake(self) -> None:
        """Resume a pending `next`. Only `WatchHub` and the watcher itself call this."""
        if self._woken is not None and not self._woken.done():
            self._woken.set_result(None)

    def deliver_shared_batch(self, shared: SharedDelivery) -> bool:
        """Write a batch that another watcher has built, and wait for the next commit.

        Returns False if the watcher must be woken instead. Only `WatchHub` calls this.
        """
        woken, write, topic = self._woken, self._write, self._filter.wake_topic
        if write is None or woken is None or woken.done() or self._awaited is not topic:
            return False
        if shared.now >= self._direct_until:
            return False
        is_encoded = (
            shared.watch_filter is self._filter
            and shared.after == self._cursor
            and shared.encode is self._encode
        )
        if not (is_encoded or self._encode_shared_batch(shared)):
            return False
        if shared.encoded is None or shared.revision >= self._end_revision:
            return False
        if shared.has_events:
            if not write(shared.encoded):
                return False
            self._quiet_since = shared.now
        self._cursor = shared.revision
        self._hub.wait(self, topic)
        return True

    def builds_batch_for(self, other: CacheWatcher) -> bool:
        """Return whether this watcher's task will build a batch that can be written to `other`.

        Only `WatchHub` calls this.
        """
        is_same = other._filter is self._filter and other._cursor == self._cursor
        return is_same and other._write is not None and self._shared_batch() is None

    def missed_nothing_upto(self, revision: int) -> None:
        """Advance the cursor to `revision`, up to which no commit touched the watcher's topic.

        Only `WatchHub` calls this.
        """
        if self._cursor < revision:  # faster than `max`, and a commit waits for every call
            self._cursor = revision

    def bookmark_due(self) -> bool:
        """Return whether the watch has been idle for the bookmark interval."""
        now = asyncio.get_running_loop().time()
        return now >= self._quiet_since + self._hub.bookmark_s

    async def _next(self) -> EventBatch:
        if self._initial is not None and not self._closed:
            return await self._initial_batch(self._initial)
        if not self._is_start_checked and not self._closed:
            await self._check_start_revision()
        if self._cursor > self._hub.ring.revision:
            await self._wait_for_start_revision()
        while not self._closed:
            if self._cursor < self._hub.ring.revision:
                batch = self._shared_batch() or await self._gather()
                self._cursor = batch.revision
                if batch.events:
                    return batch
            if self._cursor >= self._end_revision:
                break
            woken = await self._wait(self._filter.wake_topic)
            if not woken and not self._closed and self.bookmark_due():
                return EventBatch((bookmark(self._cursor),), self._cursor)
        raise _closed()

    async def _initial_batch(self, entries: Sequence[CacheEntry]) -> EventBatch:
        """Return the next part of the initial state. The last part ends with a bookmark."""
        events: list[CacheEvent] = []
        index, size = self._initial_index, 0
        if self._async_filter is not None and not index:
            self._filter.passed = await self._async_filter([entry.data for entry in entries])
        while index < len(entries) and len(events) < EVENTS_MAX and size < BYTES_MAX:
            entry = entries[index]
            index += 1
            if self._filter.selects(entry):
                type_ = CacheEventType.ADDED
                events.append(
                    CacheEvent(type_, entry.revision, entry.key, entry.data, entry.created)
                )
                size += entry.size
            if index % SLICE_RECORDS == 0:
                await asyncio.sleep(0)
        self._initial_index = index
        if index < len(entries):
            return EventBatch(tuple(events), 0)
        self._initial = None
        return EventBatch((*events, bookmark(self._cursor)), self._cursor)

    async def _check_start_revision(self) -> None:
        """Raise ApiError unless the watch resumes at a revision of this history.

        One that no control node has reached belongs to a history that was lost in a rewind. Waiting
        for it would skip the changes until then.
        """
        engine = self._hub.cache.engine
        is_current = False
        if self._cursor > engine.revision:
            with contextlib.suppress(TimeoutError, StoreError):
                async with concurrency.timeout(REVISION_WAIT_S):
                    await engine.barrier()
                is_current = True
            if self._closed:  # The store may have been closed too.
                raise _closed()
        if self._cursor > engine.revision and not is_current:
            raise _not_reached(self._cursor, engine.revision)
        if epochs.is_lost(epochs.gaps(engine.row), engine.revision, self._cursor):
            message = f"revision {self._cursor} is no part of this cluster's history; list again"
            cause = Cause(CauseReason.TOO_NEW, "", "Too large resource version")
            raise ApiError(Reason.EXPIRED, message, causes=(cause,))
        self._is_start_checked = True

    async def _wait_for_start_revision(self) -> None:
        """Wait until this node has reached the revision after which the watch resumes."""
        hub, loop = self._hub, asyncio.get_running_loop()
        deadline = loop.time() + REVISION_WAIT_S
        # Installing a snapshot replaces the hub's ring, so do not keep it across an await.
        while self._cursor > (latest := hub.ring.revision) and not self._closed:
            if loop.time() >= deadline:
                raise _not_reached(self._cursor, latest)
            timer = loop.call_at(deadline, self.wake)
            try:
                await self._wait(ANY_COMMIT)
            finally:
                timer.cancel()

    def _shared_batch(self) -> EventBatch | None:
        """Return the batch that another watcher just built for the same revisions, if any."""
        if self._filter.newest is None:
            return None
        (after, batch), ring = self._filter.newest, self._hub.ring
        if after != self._cursor:
            return None
        if batch.revision != ring.revision:
            # While a snapshot is installed, a batch from the history can be ahead of the ring.
            is_in_ring = ring.base <= batch.revision < ring.revision
            if not is_in_ring or ring.read(self._filter.topic, batch.revision, 1)[0]:
                return None
            batch = EventBatch(batch.events, ring.revision)  # later commits were on other topics
            self._filter.newest = after, batch
        return batch

    def _node_batch(self) -> EventBatch | None:
        """Build the next batch of a watch on one node, which no other watcher builds for it.

        Returns None unless there are a few events that need no decoding, and no more after them.
        """
        ring = self._hub.ring
        if not self._filter.is_whole_node or self._async_filter or self._cursor < ring.base:
            return None
        records, revision = ring.read(self._filter.topic, self._cursor, NODE_RECORDS_MAX)
        if revision != ring.revision or len(records) > NODE_RECORDS_MAX:
            return None
        builder = BatchBuilder(self._latest_only)
        revision = self._collect(records, builder, revision)
        if revision != ring.revision or not builder:
            return None
        return EventBatch(builder.events(), revision)

    def _encode_shared_batch(self, shared: SharedDelivery) -> bool:
        """Put this watcher's next batch into `shared`. Return False if it has not been built."""
        batch, encode = self._shared_batch() or self._node_batch(), self._encode
        if batch is None or encode is None or batch.revision <= self._cursor:
            return False
        shared.watch_filter, shared.after, shared.encode = self._filter, self._cursor, encode
        shared.revision, shared.has_events = batch.revision, bool(batch.events)
        shared.encoded = encode(batch) if batch.events else b""
        return True

    async def _gather(self) -> EventBatch:
        """Return a batch, possibly empty, that ends when it is full or the watch has caught up."""
        builder = BatchBuilder(self._latest_only)
        after = cursor = self._cursor
        while not self._closed:
            records, cursor = await self._read(cursor)
            if self._async_filter is not None:
                relevant = [record for record in records if record.key.resource == self.resource]
                states = [data for record in relevant for data in (record.old, record.new) if data]
                self._filter.passed = await self._async_filter(states)
            cursor = self._collect(records, builder, cursor)
            is_batch_ready = builder.full or (len(builder) > 0 and not self._latest_only)
            if is_batch_ready or cursor >= self._hub.ring.revision:
                batch = EventBatch(builder.events(), cursor)
                if not self._filter.is_whole_node:  # Only the node's own agent watches that.
                    self._filter.newest = after, batch
                return batch
            await asyncio.sleep(0)
        raise _closed()

    def _collect(
        self, records: Sequence[ChangeRecord], builder: BatchBuilder, last_revision: int
    ) -> int:
        """Add whole commits to the batch until it is full, and return the revision reached.

        That is `last_revision` if all records were added.
        """
        commit_end = 0
        for record in records:
            if record.end != commit_end and builder.full:
                return commit_end
            commit_end = record.end
            event = self._filter.event(record)
            if event is not None:
                builder.add(event, record)
        return last_revision

    async def _read(self, cursor: int) -> tuple[Sequence[ChangeRecord], int]:
        """Return the records of whole commits above `cursor`, and the revision that they reach."""
        ring = self._hub.ring
        if ring.covers(self._filter.topic, cursor):
            return ring.read(self._filter.topic, cursor, SLICE_RECORDS)
        try:
            async with self._hub.history_readers:
                changes = await self._old_changes(cursor)
        except ExpiredError as error:
            raise ApiError(Reason.EXPIRED, f"too old: {error}; list again") from error
        except StoreError as error:
            raise ApiError(Reason.UNAVAILABLE, str(error)) from error
        end = changes[-1].end if changes else max(cursor, ring.base)
        return [ChangeRecord(change) for change in changes], end

    async def _old_changes(self, cursor: int) -> list[Change]:
        """Read a page of the store's history after `cursor`, extended to a commit boundary."""
        history = self._hub.cache.engine.history
        changes = await history(cursor, HISTORY_RECORDS)
        while changes and changes[-1].revision < changes[-1].end:
            last = changes[-1]
            changes += await history(last.revision, last.end - last.revision)
        return changes

    async def _wait(self, topic: Topic) -> bool:
        """Wait for a commit that touches `topic`, and return whether there was one.

        Otherwise the watcher was woken for a bookmark or by `close`, and its cursor has caught up.
        """
        hub = self._hub
        hub.wait(self, topic)
        self._woken, self._awaited = asyncio.get_running_loop().create_future(), topic
        try:
            await self._woken
        finally:
            self._woken = None
            untouched = hub.leave(self, topic)
            if untouched:
                self._cursor = max(self._cursor, hub.ring.revision)
        return not untouched


def _not_reached(revision: int, latest: int) -> ApiError:
    message = f"revision {revision} has not been reached; the latest is {latest}"
    return ApiError(Reason.TIMEOUT, message)


def _closed() -> ApiError:
    return ApiError(Reason.UNAVAILABLE, "the watch was closed: watch again")
