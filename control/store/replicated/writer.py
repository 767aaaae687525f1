"""Write batches of Raft log entries to disk, along with the unsaved rows of applied entries.

Each batch is one SQLite transaction. Only the Raft driver's write loop calls this module. The
in-memory log is updated only after the transaction, so it always mirrors the disk. This module also
decides how much of the log to retain for lagging peers. A peer that needs compacted entries gets a
snapshot.

The saved state is the copy of all objects in the SQLite database, which trails memory. The anchor
is the last compacted log entry.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from operator import attrgetter
from typing import NamedTuple

from holdfast.control.raft.messages import HardState, RaftSnapshot
from holdfast.control.raft.shell.interfaces import LogBatch, LogFullError
from holdfast.control.store.engine import DiskFullError
from holdfast.control.store.replicated import log_rows
from holdfast.control.store.replicated.loader import OpenStore
from holdfast.control.store.replicated.log_rows import LogTransaction
from holdfast.control.store.replicated.tail import ChainedEntry
from holdfast.control.store.write_behind import UnsavedRows
from holdfast.system.metrics.histogram import BucketCounts, doubling_bounds

_value = attrgetter("value")
Install = Callable[[RaftSnapshot, HardState], Awaitable[None]]
"""A function that replaces the store's whole state with a received snapshot."""


@dataclass(frozen=True, slots=True)
class LogRetention:
    """How much of the log to retain below the last entry that the saved state contains."""

    entries: int = 1_000
    """The number of entries that are normally retained. More are kept for a lagging peer."""
    entries_max: int = 20_000
    """The upper limit in entries."""
    bytes: int = 64 << 20
    """The upper limit in bytes of data."""
    usual_bytes: int = 8 << 20
    """The limit in bytes while no peer lags."""


class LogNeeds(NamedTuple):
    """The Raft core and the peers still need the log entries after these indexes."""

    core: int
    """The applied index as known to the Raft core."""
    peers: int | None
    """The match index of the slowest peer, or None if there are no peers."""


class StoreWriter:
    """The Raft log writer of an open store.

    `wrote` is called after each transaction, with the estimated bytes written. `install` replaces
    the state with a received snapshot, and `switched` is called afterwards. `needs` returns how
    much of the log the Raft core and the peers still read.
    """

    def __init__(
        self,
        store: OpenStore,
        retention: LogRetention,
        wrote: Callable[[int], None],
        switched: Callable[[], None],
        needs: Callable[[], LogNeeds],
        install: Install,
    ) -> None:
        self._store = store
        self._retention = retention
        self._wrote = wrote
        self._switched = switched
        self._needs = needs
        self._install = install
        self._hard_state = store.log.initial_state()[0]
        self.durations_s = BucketCounts(doubling_bounds(0.001, 14))
        """How long the transactions took, each with its fsync."""

    @property
    def lagging(self) -> bool:
        """Whether the rows of applied entries are waiting to be written."""
        return self._store.write_behind.unsaved() is not None

    async def write(self, batch: LogBatch) -> None:
        """Write a batch and the unsaved rows in one transaction. Raises LogFullError."""
        if batch.snapshot:
            await self._switch(batch.snapshot, batch.hard_state or self._hard_state)
        store = self._store
        unsaved = store.write_behind.unsaved()
        linked = store.log.link(batch.entries)  # the entries with their chained checksums
        hard_state = self._hard_state_to_save(batch, unsaved)
        if not linked and unsaved is None and hard_state == self._hard_state:
            return
        applied = unsaved.meta.applied if unsaved else store.write_behind.saved_meta.applied
        anchor = self._anchor(applied)
        transaction = LogTransaction(
            linked,
            hard_state if hard_state != self._hard_state else None,
            unsaved,
            anchor if anchor > store.log.anchor else None,
        )
        clock = asyncio.get_running_loop().time
        started_at = clock()
        try:
            await store.writer.transact(log_rows.save, transaction)
        except DiskFullError as error:
            raise LogFullError(str(error)) from error
        self.durations_s.observe(clock() - started_at)
        self._hard_state = hard_state
        store.log.set_hard_state(hard_state)
        store.log.extend(linked)
        if unsaved:
            store.write_behind.saved(unsaved)
        store.log.rebase(anchor)
        self._wrote(_bytes(linked, unsaved))

    async def _switch(self, snapshot: RaftSnapshot, state: HardState) -> None:
        """Install a snapshot, discarding the old state's unsaved rows."""
        try:
            await self._install(snapshot, state)
        except DiskFullError as error:
            raise LogFullError(str(error)) from error
        self._hard_state = self._store.log.initial_state()[0]
        self._switched()

    def _hard_state_to_save(self, batch: LogBatch, unsaved: UnsavedRows | None) -> HardState:
        """Return the hard state to persist.

        Its commit index is never below the saved state's position.
        """
        state = batch.hard_state or self._hard_state
        applied = unsaved.meta.applied if unsaved else 0
        return state._replace(commit=max(state.commit, applied))

    def _anchor(self, applied: int) -> int:
        """Return the index to which the log can be compacted once `applied` is durable."""
        log, retention, needs = self._store.log, self._retention, self._needs()
        anchor_max = max(log.anchor, min(applied, needs.core, log.last_index()))
        if needs.peers is None:
            return anchor_max
        usual = applied - retention.entries
        if log.bytes > retention.usual_bytes:
            usual = max(usual, (log.anchor + applied) // 2)
        wanted = max(min(usual, needs.peers), applied - retention.entries_max)
        # `anchor_within` returns `wanted`, or a later index if too many bytes would be retained.
        return min(log.anchor_within(wanted, retention.bytes), anchor_max)


def _bytes(linked: list[ChainedEntry], unsaved: UnsavedRows | None) -> int:
    """Estimate the bytes that a transaction wrote, allowing 128 bytes of overhead per change."""
    changes = unsaved.changes if unsaved else ()
    row_bytes = 128 * len(changes) + sum(map(len, filter(None, map(_value, changes))))
    return row_bytes + sum(len(chained.entry.data) for chained in linked)
