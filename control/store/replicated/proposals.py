"""Group commit on the Raft leader: propose all queued commands as one log entry.

A group is the commands that share one entry. The `run` task proposes a group as soon as this member
is the leader and the previous group is on its disk. Callers get their results when the entry is
applied. If the member loses leadership, the next leader may still commit a proposed entry, so its
outcome is unknown. Commands that were not yet proposed have definitely failed.
"""

from __future__ import annotations

import asyncio
from asyncio import Future
from collections.abc import Callable, Sequence

from holdfast.control.raft.errors import ProposalDroppedError
from holdfast.control.store import records
from holdfast.control.store.commands import CommitResult
from holdfast.control.store.engine import StoreError, UnknownOutcomeError
from holdfast.control.store.group_commit import CommitQueue, PendingCommand, QueuedCommand
from holdfast.control.store.replicated.machine import fail_as_unknown
from holdfast.system.process.concurrency import wait_for_event

GATHER_S = 0.005
"""After a group with several commands, the minimum time before the next group is proposed.

A transaction costs the same for one command as for twenty, so concurrent commands are given time to
gather. A lone client, whose groups have one command each, never waits.
"""
DROPPED_RETRY_S = 0.02
"""The delay before a dropped proposal is retried.

Raft drops proposals while too much of the log is uncommitted, or leadership is being transferred.
"""
COMMAND_BYTES_MAX = 3 << 20
"""The size limit of a command. It must fit into one peer message (4 MiB) to be replicated."""

Propose = Callable[[bytes], tuple[int, int]]
"""A function that proposes data and returns the entry's index and term."""


class ProposalQueue:
    """The queued and proposed commands of one member."""

    def __init__(self, propose: Propose, stored: Callable[[], int]) -> None:
        """Create the queue. `stored` returns the last index on this member's disk."""
        self._propose = propose
        self._stored = stored
        self._queue = CommitQueue()
        self._proposed: dict[int, tuple[int, list[PendingCommand]]] = {}  # index → (term, group)
        self._wake = asyncio.Event()  # wakes `run`
        self._settled = asyncio.Event()  # wakes `finish`
        self._open = False
        self._last_proposed_index = 0  # the index of the last proposed entry
        self._gather_until = 0.0  # on the event loop's clock
        self._rejection: StoreError | None = None
        self.failed = 0
        """The number of commands that failed because this member stopped leading."""

    @property
    def waiting(self) -> int:
        """The number of commands that have not been proposed yet."""
        return len(self._queue)

    @property
    def pending(self) -> int:
        """The number of commands that have no result yet. Any thread may read this."""
        return self.waiting + sum(len(group) for _, group in self._proposed.copy().values())

    def add(self, command: QueuedCommand, writes: int, size: int) -> Future[CommitResult]:
        """Queue a command, given its write count and size in bytes.

        Raises StoreError if the command is too large, if the queue is full, or after `reject_new`.
        """
        if self._rejection:
            raise self._rejection
        if size > COMMAND_BYTES_MAX:
            raise StoreError(
                f"a write of {size} bytes is too large: at most {COMMAND_BYTES_MAX >> 20} MiB"
            )
        pending = PendingCommand(command, writes, size, asyncio.get_running_loop().create_future())
        self._queue.add(pending)
        self._wake.set()
        return pending.done

    def open(self) -> None:
        """Start proposing, because this member is the leader."""
        self._open = True
        self._wake.set()

    def close(self, why: StoreError, *, undone: bool) -> None:
        """Stop proposing and fail all commands, because this member is no longer the leader.

        Queued commands fail with `why`. Set `undone` if the proposed entries can never be
        committed: their commands then fail with `why` too. Otherwise their outcome is unknown.
        """
        self.failed += self.pending
        self._open = False
        self._last_proposed_index = 0
        while self._queue:
            for queued in self._queue.take():
                queued.resolve(why)
        proposed, self._proposed = self._proposed, {}
        self._settled.set()
        for _, group in proposed.values():
            if undone:
                for queued in group:
                    queued.resolve(why)
            else:
                fail_as_unknown(group, why)

    def reject_new(self, error: StoreError) -> None:
        """Reject new commands with `error`, because the store is stopping or has failed.

        Queued commands fail with UnknownOutcomeError. Commands that are already proposed continue.
        """
        self._rejection = error
        while self._queue:
            for queued in self._queue.take():
                queued.resolve(UnknownOutcomeError(str(error)))
        self._wake.set()

    async def finish(self) -> None:
        """Wait until every proposed command has its result."""
        while self._proposed:  # includes entries whose callers were cancelled
            self._settled.clear()
            await self._settled.wait()

    def wake(self) -> None:
        """Wake `run` after the Raft log was written to disk, so it can propose the next group."""
        self._wake.set()

    def take(self, index: int, term: int) -> Sequence[PendingCommand]:
        """Remove and return the commands that wait for the entry being applied.

        Returns an empty sequence if the entry came from another leader. Any commands that this
        member had proposed at the same index then fail.
        """
        proposal = self._proposed.pop(index, None)
        if proposal is None:
            return ()
        self._settled.set()
        own_term, group = proposal
        if own_term == term:
            return group
        self.failed += len(group)
        for queued in group:
            queued.resolve(StoreError("another leader took over before this was done: try again"))
        return ()

    async def run(self) -> None:
        """Propose until cancelled."""
        while True:
            group = await self._next_group()
            data = records.encode([queued.command for queued in group])
            while not self._try_propose(group, data):
                await self._pause()

    async def _pause(self) -> None:
        self._wake.clear()
        await wait_for_event(self._wake, DROPPED_RETRY_S)

    def _try_propose(self, group: list[PendingCommand], data: bytes) -> bool:
        """Propose a group. Return False if it was dropped and must be retried."""
        if not self._open:  # closed since the group was dequeued
            self.failed += len(group)
            for queued in group:
                queued.resolve(StoreError("this member lost its leadership: try again"))
            return True
        try:
            index, term = self._propose(data)
        except ProposalDroppedError:
            return False
        except BaseException as error:
            fail_as_unknown(group, error)
            raise
        self._proposed[index] = (term, group)
        self._last_proposed_index = index
        return True

    async def _next_group(self) -> list[PendingCommand]:
        """Wait until the previous group is on disk, then dequeue the next one."""
        while not (self._queue and self._open and self._stored() >= self._last_proposed_index):
            self._wake.clear()
            await self._wake.wait()
        now = asyncio.get_running_loop().time()
        if now < self._gather_until:
            await asyncio.sleep(self._gather_until - now)
            now = self._gather_until
        group = self._queue.take()
        self._gather_until = now + GATHER_S if len(group) > 1 else 0.0
        return group or await self._next_group()
