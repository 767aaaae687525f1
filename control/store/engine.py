"""The interface of a storage engine, which the Raft and etcd engines implement, and its errors.

Every engine keeps this order: a commit becomes durable, is applied in memory, is passed to the
listeners (synchronously, completely and in revision order), and only then does `commit` return. A
caller that has awaited a commit therefore finds it in the cache.

The history floor is the oldest revision that can still be read.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import NamedTuple, Protocol

from holdfast.control.store.commands import Change, Commit, CommitResult, Key, StoreRow

Listener = Callable[[Sequence[Change]], None]
"""A callback that gets the changes of one commit, or of one part of a large batch, during apply.

It must not await or raise. It blocks the event loop, so its budget is about 10 µs per change.
"""

Reset = Callable[[Sequence[StoreRow]], Awaitable[Callable[[], None]]]
"""A callback that gets all objects of a snapshot that is about to replace the store's state.

It may be slow. The function that it returns is called at the moment when the engine switches to the
new revision and objects. That function must not raise, and has a budget of about 1 ms.
"""

PART_WRITES_MAX = 256
"""The most writes in one part of a split batch. The etcd engine has a lower limit of its own.

A batch with more writes than this, or more bytes than PART_BYTES_MAX, is split into consecutive
commits. Atomic commits are never split.
"""
PART_BYTES_MAX = 512 << 10
"""The size limit of one part of a split batch."""
READ_BYTES = 4 << 20
"""About how much one read of a page or of the history brings into memory."""


def rows_per_read(largest_bytes: int) -> int:
    """Return the highest `limit` for `Engine.page` if no object is larger than this."""
    return 1 + READ_BYTES // max(1, largest_bytes)


class EngineStatus(NamedTuple):
    """The engine's statistics, for Cluster.Status and /metrics."""

    cluster_id: str
    revision: int
    floor: int
    """The history floor: the oldest revision that can still be read."""
    term: int
    leader: bool
    objects: int
    database_bytes: int


class Engine(Protocol):
    """A revisioned key-value store. All methods are safe to call concurrently."""

    async def start(self) -> None:
        """Load the saved state and replay the log.

        Raise StoreError if the store is corrupt, or is not this cluster's store.
        """

    async def stop(self) -> None:
        """Flush queued work and close. Commits that still wait fail with an unknown outcome."""

    def listen(self, listener: Listener) -> None:
        """Add a listener. If added before `start`, it gets every loaded object as a change."""

    def on_reset(self, reset: Reset) -> None:
        """Add a callback for when a snapshot replaces the whole state."""

    async def commit(self, commit: Commit) -> CommitResult:
        """Check the commit's preconditions and apply it.

        A rejected write is reported in the result. StoreError means that the store cannot serve,
        for example because the disk is full or it is stopping.
        """

    async def barrier(self) -> int:
        """Return a revision that covers every commit acknowledged on any node before this call."""

    def rows(self, resource: str) -> list[StoreRow]:
        """Return the current objects of a resource, sorted by namespace and name."""

    def row(self, key: Key) -> StoreRow | None:
        """Return the current object at `key`, or None."""

    async def page(
        self, resource: str, namespace: str, revision: int, after: Key | None, limit: int
    ) -> list[StoreRow]:
        """Return up to `limit` objects as of `revision`, in key order, starting after `after`.

        An empty `namespace` means all namespaces. Raises ExpiredError if the revision is below the
        history floor.
        """

    async def history(self, after: int, limit: int) -> list[Change]:
        """Return up to `limit` changes after revision `after` in order, or fewer large ones.

        Raises ExpiredError if `after` is below the history floor.
        """

    async def compact(self, floor: int) -> None:
        """Raise the history floor, so that older history can be discarded."""

    @property
    def revision(self) -> int:
        """The revision of the in-memory state. All listeners have seen it."""

    @property
    def term(self) -> int:
        """The current leader term as this node knows it.

        A commit whose `term` is set to this value is rejected if it is applied in another term.
        """

    def status(self) -> EngineStatus:
        """Return the current statistics."""


class StoreError(Exception):
    """The store cannot serve the request. The message says why and what to do."""


class NotLeaderError(StoreError):
    """This node is not the leader, and nothing was written.

    `endpoints` are the leader's API endpoints, or empty if there is no leader.
    """

    def __init__(self, message: str, endpoints: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.endpoints = tuple(endpoints)


class UnknownOutcomeError(StoreError):
    """The commit may or may not have been applied, as after a shutdown or a very late retry."""


class ExpiredError(StoreError):
    """The requested revision is below the history floor."""


class DiskFullError(StoreError):
    """The disk is full and nothing was written. Commits succeed again once there is space."""


class FatalStoreError(StoreError):
    """The data on disk is corrupt, not this cluster's, or in an unknown state.

    The process must exit.
    """


class CorruptStoreError(FatalStoreError):
    """The member's data is damaged, so a restart does not help. The message proposes no cure."""
