"""Sends the control process's cache to its API workers: first a snapshot, and then every change.

The changes of one event loop iteration are encoded once for all workers. The feed never waits for a
worker. One that falls too far behind is disconnected, and starts again from a snapshot.

The newest revision is also written to shared memory, inside the commit and so before anyone is told
of the write. A worker that has reached that revision has therefore seen every write that this
control node has acknowledged, and it learns that without asking.
"""

from __future__ import annotations

import asyncio
import mmap
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain

import structlog

from holdfast.control.cache import Cache, CacheEntry, CacheUpdate
from holdfast.control.sequences import sized_chunks
from holdfast.control.store.commands import Change
from holdfast.control.workers.link import WorkerLink, notification_frame
from holdfast.control.workers.messages import REVISION_BYTES, ControlNodeState, FeedRow

BACKLOG_BYTES_MAX = 256 << 20
"""The most changes that a worker may have left to apply. All workers share their memory."""
SNAPSHOT_ROWS_MAX = 512
SNAPSHOT_BYTES_MAX = 512 << 10
"""The limits of the part of a snapshot that is sent in one event loop iteration."""

log = structlog.get_logger()


@dataclass(slots=True)
class _Subscriber:
    applied_bytes: int
    """The position in the feed that the worker last reported to have reached."""
    held: list[bytes] | None = field(default_factory=list)
    """The frames that follow the snapshot, or None once that has been sent."""


class ReplicaFeed:
    """The feed of one control process. `state` returns the control node's role."""

    def __init__(
        self,
        cache: Cache,
        state: Callable[[], ControlNodeState],
        backlog_bytes_max: int = BACKLOG_BYTES_MAX,
    ) -> None:
        self.descriptor = os.memfd_create("revision")
        """The shared memory, for workers to inherit."""
        self.position_bytes = 0
        """The size of all frames so far."""
        os.ftruncate(self.descriptor, REVISION_BYTES)
        self._published = memoryview(mmap.mmap(self.descriptor, REVISION_BYTES)).cast("q")
        self._published[0] = cache.revision
        self._cache = cache
        self._state = state
        self._backlog_bytes_max = backlog_bytes_max
        self._subscribers: dict[WorkerLink, _Subscriber] = {}
        self._commits: list[Sequence[Change]] = []
        self._is_state_due = False
        self._flushing: asyncio.Handle | None = None
        cache.subscribe_to_commits(self._on_commit)
        cache.on_reset(self._on_reset)

    async def subscribe(self, link: WorkerLink) -> None:
        """Send a snapshot. The changes after it follow until the link closes."""
        self._flush()
        cache, subscriber = self._cache, _Subscriber(self.position_bytes)
        tables = [cache.list(resource) for resource in cache.resources()]
        start = notification_frame("changes", [], cache.revision, self._state())
        self._subscribers[link] = subscriber
        link.closed.add_done_callback(lambda _: self._subscribers.pop(link, None))
        for rows in _parts(chain.from_iterable(tables)):
            link.send_frame(notification_frame("snapshot", rows))
            await link.drain()
            await asyncio.sleep(0)
        for frame in (start, *(subscriber.held or ())):
            link.send_frame(frame)
        subscriber.held = None

    def heartbeat_position(self, link: WorkerLink) -> int:
        """Return the position that a worker has reached when it handles the link's next message."""
        subscriber = self._subscribers.get(link)
        return self.position_bytes if subscriber and subscriber.held is None else 0

    def acknowledge(self, link: WorkerLink, position_bytes: int) -> None:
        """Note that a worker has reached a position from `heartbeat_position`."""
        if (subscriber := self._subscribers.get(link)) is not None:
            subscriber.applied_bytes = max(subscriber.applied_bytes, position_bytes)

    def send_state(self) -> None:
        """Send the control node's role and revision, together with the changes so far."""
        self._is_state_due = True
        self._schedule()

    def send_revision(self, revision: int) -> None:
        """Make sure that the workers reach a revision, even if no change has it."""
        if revision > self._published[0]:
            self._schedule()

    def close(self) -> None:
        """Stop sending. The workers must have exited."""
        self._subscribers.clear()
        os.close(self.descriptor)

    def _on_commit(self, changes: Sequence[Change], _updates: list[CacheUpdate]) -> None:
        self._published[0] = changes[-1].revision
        if self._subscribers:
            self._commits.append(changes)
            self._schedule()

    def _on_reset(self) -> None:
        """Disconnect the workers, because a snapshot has skipped changes that they need."""
        self._published[0] = self._cache.revision
        self._commits.clear()
        for link in list(self._subscribers):
            self._disconnect(link, "the control node has received a snapshot")

    def _schedule(self) -> None:
        if self._flushing is None:
            self._flushing = asyncio.get_running_loop().call_soon(self._flush)

    def _flush(self) -> None:
        if self._flushing is None:
            return
        self._flushing.cancel()
        commits, self._commits, self._flushing = self._commits, [], None
        if not self._subscribers:
            return
        rows = [
            [(*key, value, revision, created) for revision, key, value, _, created, _, _ in changes]
            for changes in commits
        ]
        state, self._is_state_due = self._state() if self._is_state_due else None, False
        revision = self._published[0] = self._cache.revision
        frame = notification_frame("changes", rows, revision, state)
        self.position_bytes += len(frame)
        for link, subscriber in list(self._subscribers.items()):
            if self.position_bytes - subscriber.applied_bytes > self._backlog_bytes_max:
                self._disconnect(link, "it has fallen too far behind")
            elif subscriber.held is None:
                link.send_frame(frame)
            else:
                subscriber.held.append(frame)

    def _disconnect(self, link: WorkerLink, reason: str) -> None:
        log.warning("restarting an API worker", why=reason)
        del self._subscribers[link]
        link.abort()


def _parts(entries: Iterable[CacheEntry]) -> Iterator[list[FeedRow]]:
    rows = ((*entry.key, entry.data, entry.revision, entry.created) for entry in entries)
    return sized_chunks(rows, lambda row: len(row[3] or b""), SNAPSHOT_BYTES_MAX, SNAPSHOT_ROWS_MAX)
