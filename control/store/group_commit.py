"""Group commit: queue commands, split large batches, and gather commands into log entries.

The engine's `commit` adds to the queue and its writer takes from it. Large batches are split so
that applying one part never blocks the event loop for long. A group is all queued commands, up to
GROUP_WRITES_MAX and GROUP_BYTES_MAX, and becomes one log entry.
"""

from __future__ import annotations

import asyncio
from asyncio import Future
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace

from holdfast.control.store.batches import columns
from holdfast.control.store.commands import (
    WRITE_BYTES,
    Commit,
    CommitResult,
    Compact,
    Epoch,
    StoreWriteOutcome,
    size,
)
from holdfast.control.store.engine import (
    PART_BYTES_MAX,
    PART_WRITES_MAX,
    StoreError,
    UnknownOutcomeError,
)

GROUP_WRITES_MAX = 1_024
GROUP_BYTES_MAX = 2 << 20
WAITING_WRITES_MAX = 200_000
"""The limit on writes in the queue. Beyond it, new commands are rejected."""
WAITING_BYTES_MAX = 256 << 20

PARTS_AT_ONCE = 16
"""The number of parts of one batch that can be queued at the same time."""

QueuedCommand = Commit | Compact | Epoch
"""A command whose result a caller awaits."""
Add = Callable[[Commit, int, int], Future[CommitResult]]
"""A function that queues a commit, given its write count and size in bytes.

If it raises StoreError, the command was not queued.
"""


@dataclass(slots=True)
class PendingCommand:
    """A queued command and the future for its result."""

    command: QueuedCommand
    writes: int
    """The number of writes in the command."""
    bytes: int
    done: Future[CommitResult]

    def resolve(self, answer: CommitResult | StoreError) -> None:
        """Resolve the future with a result or an error, unless it was cancelled."""
        if self.done.done():
            return
        if isinstance(answer, CommitResult):
            self.done.set_result(answer)
        else:
            self.done.set_exception(answer)


class CommitQueue:
    """A FIFO queue of commands for the writer, bounded in writes and bytes."""

    def __init__(self) -> None:
        self._waiting: deque[PendingCommand] = deque()
        self._writes = 0
        self._bytes = 0

    def __len__(self) -> int:
        return len(self._waiting)

    def add(self, waiting: PendingCommand) -> None:
        """Queue a command, or raise StoreError if full. An empty queue accepts any size."""
        writes, total = self._writes + waiting.writes, self._bytes + waiting.bytes
        if self._waiting and (writes > WAITING_WRITES_MAX or total > WAITING_BYTES_MAX):
            raise StoreError(f"{self._writes} writes are waiting for the disk: try again later")
        self._waiting.append(waiting)
        self._writes, self._bytes = writes, total

    def take(self) -> list[PendingCommand]:
        """Remove and return the next group.

        It has at least one command unless the queue is empty.
        """
        group: list[PendingCommand] = []
        writes = total = 0
        while self._waiting:
            queued = self._waiting[0]
            is_full = (
                writes + queued.writes > GROUP_WRITES_MAX or total + queued.bytes > GROUP_BYTES_MAX
            )
            if group and is_full:
                break
            group.append(self._waiting.popleft())
            writes, total = writes + queued.writes, total + queued.bytes
        self._writes -= writes
        self._bytes -= total
        return group


def split(commit: Commit) -> Iterator[tuple[Commit, int, int]]:
    """Split a batch at PART_WRITES_MAX and PART_BYTES_MAX, yielding (part, writes, bytes).

    Atomic and small commits are yielded unchanged. A part's ID is the commit's ID plus the part
    number. A retried batch is split at the same points, so each part is deduplicated separately.
    """
    count = len(commit.writes)
    if commit.atomic or count <= PART_WRITES_MAX:
        total = columns.size(commit.writes)
        if commit.atomic or total <= PART_BYTES_MAX:
            yield commit, count, total + WRITE_BYTES
            return
    start = total = number = 0
    for index, write in enumerate(commit.writes):
        write_bytes = size(write)
        if index > start and (
            index - start == PART_WRITES_MAX or total + write_bytes > PART_BYTES_MAX
        ):
            yield _part(commit, number, start, index), index - start, total
            start, total, number = index, 0, number + 1
        total += write_bytes
    yield _part(commit, number, start, count), count - start, total


def _part(commit: Commit, number: int, start: int, end: int) -> Commit:
    own_id = part_id(commit.id, number) if commit.id else b""
    return replace(commit, id=own_id, writes=commit.writes[start:end])


def part_id(commit_id: bytes, number: int) -> bytes:
    """Return the commit ID of a batch's part. Parts are numbered from 0."""
    return commit_id + number.to_bytes(4, "big")


def join(results: list[CommitResult]) -> CommitResult:
    """Combine the results of a batch's parts."""
    if len(results) == 1:
        return results[0]
    outcomes: list[StoreWriteOutcome] = []
    for result in results:
        outcomes += result.outcomes
    return CommitResult(tuple(outcomes), results[-1].revision)


async def add_all(add: Add, parts: Iterable[tuple[Commit, int, int]]) -> list[CommitResult]:
    """Queue the parts of a batch in order, PARTS_AT_ONCE at a time, and return their results.

    Raises StoreError if no part was applied, and UnknownOutcomeError if some may have been.
    """
    results: list[CommitResult] = []
    waiting: deque[Future[CommitResult]] = deque()
    try:
        for part in parts:
            waiting.append(add(*part))
            if len(waiting) == PARTS_AT_ONCE:
                results.append(await waiting.popleft())
        while waiting:
            results.append(await waiting.popleft())
    except StoreError as error:
        other_outcomes = await asyncio.gather(*waiting, return_exceptions=True)
        if results or any(isinstance(queued, CommitResult) for queued in other_outcomes):
            raise UnknownOutcomeError(
                f"part of the batch was applied before this error: {error}"
            ) from error
        raise
    finally:
        for queued in waiting:
            queued.cancel()  # the caller is gone, but the commands stay queued
    return results
