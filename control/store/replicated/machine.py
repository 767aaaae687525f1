"""Apply committed Raft entries to a member's in-memory state, in order.

For the member's own proposals, the commands are still in memory and their callers get the results
here. Other entries are decoded. Listeners see a commit's changes before its caller gets the result,
so the caller finds them in the cache. While a long entry is applied, the event loop gets to run
between its commits. A member whose checksum differs from the leader's at the same index must exit.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from collections.abc import Callable, Sequence

from holdfast.control.raft.messages import ConfState, RaftEntry, decode_conf_change
from holdfast.control.store import records
from holdfast.control.store.commands import Change, Commit, CommitResult, Compact, Epoch, HashCheck
from holdfast.control.store.engine import CorruptStoreError, UnknownOutcomeError
from holdfast.control.store.group_commit import PendingCommand
from holdfast.control.store.replicated.loader import OpenStore
from holdfast.control.store.write_behind import conf_text
from holdfast.control.timeslice import STORE_SLICE_S

CHECKSUMS_MAX = 4_096
"""The number of recent entries whose checksum is kept for comparison with the leader's."""
RESULT_PRUNED = "this commit id is too old: the outcome of its commit is no longer known"

PendingLookup = Callable[[int, int], Sequence[PendingCommand]]
"""A function that returns the local commands waiting for the entry at (index, term), if any."""


class StoreMachine:
    """The Raft state machine of an open store.

    It calls `notify` with each commit's changes, and `configured` after each membership change.
    `waiting` finds the local callers that wait for an entry.
    """

    def __init__(
        self,
        store: OpenStore,
        notify: Callable[[Sequence[Change]], None],
        waiting: PendingLookup,
        configured: Callable[[], None],
    ) -> None:
        self._store = store
        self._notify = notify
        self._waiting = waiting
        self._configured = configured
        self._checksums: OrderedDict[int, tuple[int, int]] = (
            OrderedDict()
        )  # index → (revision, checksum), oldest first
        store.log.applied = store.write_behind.saved_meta.applied

    @property
    def applied(self) -> int:
        """The index of the last applied entry."""
        return self._store.log.applied

    async def apply(self, entry: RaftEntry) -> None:
        """Apply a committed normal entry."""
        group = self._waiting(entry.index, entry.term)
        if group:
            await self._apply_own(entry.term, group)
        elif entry.data:
            await self._apply_foreign(entry)
        self._finish_entry(entry)

    def configure(self, entry: RaftEntry, conf: ConfState) -> None:
        """Apply the membership change in `entry`, which results in the configuration `conf`.

        The change's `context` field holds a commit that updates the affected member's stored row.
        """
        self._waiting(entry.index, entry.term)  # fails any own proposal that this entry displaced
        change = decode_conf_change(entry)
        if change is not None and change.context:
            for command in self._decode(entry.index, change.context):
                self._apply_command(entry.term, command)
        store = self._store
        store.log.conf = conf
        store.write_behind.conf = conf_text(conf)
        self._finish_entry(entry)
        self._configured()

    def _finish_entry(self, entry: RaftEntry) -> None:
        store = self._store
        store.write_behind.finish_entry(entry.index, entry.term, store.log.crc(entry.index))
        store.log.applied = entry.index
        position = store.state.position
        self._checksums[entry.index] = (position.revision, position.checksum)
        if len(self._checksums) > CHECKSUMS_MAX:
            self._checksums.popitem(last=False)

    def check(self) -> HashCheck:
        """Return the revision and checksum after the last applied entry, for peers to compare."""
        index = self.applied
        position = self._store.state.position
        revision, checksum = self._checksums.get(index, (position.revision, position.checksum))
        return HashCheck(index, revision, checksum)

    def forget_checksums(self) -> None:
        """Forget the earlier states, because a snapshot has replaced them."""
        self._checksums.clear()

    def _compare(self, check: HashCheck) -> None:
        """Raise FatalStoreError if this member's state differed from the leader's."""
        own_state = self._checksums.get(check.index)
        if own_state is not None and own_state != (check.revision, check.checksum):
            raise CorruptStoreError(
                f"{self._store.disk.name}: after log entry {check.index} the objects differ from "
                "the leader's"
            )

    async def _apply_own(self, term: int, group: Sequence[PendingCommand]) -> None:
        """Apply an entry that this member proposed, and give each caller its result."""
        clock = asyncio.get_running_loop().time
        slice_end = clock() + STORE_SLICE_S
        try:
            for queued in group:
                queued.resolve(
                    self._apply_command(term, queued.command) or UnknownOutcomeError(RESULT_PRUNED)
                )
                if clock() > slice_end:
                    await asyncio.sleep(0)
                    slice_end = clock() + STORE_SLICE_S
        except BaseException as error:
            fail_as_unknown(group, error)
            raise

    async def _apply_foreign(self, entry: RaftEntry) -> None:
        """Decode and apply an entry that no local caller waits for."""
        clock = asyncio.get_running_loop().time
        slice_end = clock() + STORE_SLICE_S
        for command in self._decode(entry.index, entry.data):
            self._apply_command(entry.term, command)
            if clock() > slice_end:
                await asyncio.sleep(0)
                slice_end = clock() + STORE_SLICE_S

    def _decode(self, index: int, data: bytes) -> list[records.Command]:
        try:
            return records.decode(data)
        except records.RecordError as error:
            raise CorruptStoreError(
                f"{self._store.disk.name}: log entry {index} {error}"
            ) from error

    def _apply_command(self, term: int, command: records.Command) -> CommitResult | None:
        """Apply a command, and return its result.

        Returns None if the commit is a retry whose result has been pruned, or if an earlier commit
        with a different number of writes used the same ID.
        """
        store = self._store
        if isinstance(command, Compact):
            store.state.compact(command.floor)
            return CommitResult((), store.state.position.revision)
        if isinstance(command, HashCheck):
            self._compare(command)
            return CommitResult((), store.state.position.revision)
        if isinstance(command, Epoch):
            result, changes, retry_row = store.state.begin_epoch(command)
        else:
            result, changes, retry_row = store.state.apply(term, command)
        store.write_behind.record(changes, retry_row)
        if changes:
            self._notify(changes)
        if isinstance(command, Commit) and result and len(result.outcomes) != len(command.writes):
            return None
        return result


def fail_as_unknown(group: Sequence[PendingCommand], cause: BaseException) -> None:
    """Fail these commands with UnknownOutcomeError. `cause` goes into the error message."""
    for queued in group:
        queued.resolve(UnknownOutcomeError(f"the commit may or may not have happened: {cause}"))
