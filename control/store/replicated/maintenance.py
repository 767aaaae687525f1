"""Background maintenance of a member's database: checkpoints, compaction and format migrations.

The saved state is the copy of all objects in the SQLite database, which trails memory; the `image`
module has its SQL. The history floor is the oldest revision that can still be read, and moves only
through a command in the Raft log. Sweeping deletes the history below the floor.

One task runs next to the log writer. Each step is a short call on the writer's thread between two
transactions, so a commit waits for at most one step (about 5 ms, or 50 ms for a checkpoint).
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Awaitable, Callable

import structlog

from holdfast.control.migrations import schema
from holdfast.control.store import epochs, formats, image
from holdfast.control.store.engine import FatalStoreError, StoreError
from holdfast.control.store.history import SAMPLE_S, RevisionSamples
from holdfast.control.store.replicated import snapshot_tables
from holdfast.control.store.replicated.loader import OpenStore
from holdfast.system.process import concurrency

log = structlog.get_logger()

CHECKPOINT_BYTES = 4 << 20
"""The write-ahead log growth that triggers a checkpoint.

A commit may wait 50 ms for one on a busy disk. Smaller checkpoints cost more overall, because each
syncs the file.
"""
TRANSACTION_BYTES = 32 << 10
"""The write-ahead log overhead of a transaction.

It is about eight pages in all, because every table and index that it touches adds a page or more.
"""
SWEEP_REVISIONS = 256
"""The number of changes that one transaction sweeps."""
VACUUM_BYTES = 2 * 4096 * image.VACUUM_PAGES
"""The most that one incremental vacuum adds to the write-ahead log: old and new pages."""
SHRINK_PAUSE_S = 0.005


class DatabaseMaintenance:
    """The maintenance loop. Run `run` as a task, and call `wrote` after each transaction."""

    def __init__(
        self,
        store: OpenStore,
        compact: Callable[[int], Awaitable[None]],
        is_leader: Callable[[], bool],
        verify: Callable[[], None],
    ) -> None:
        """Create the loop.

        `compact` proposes a new floor and waits until it is applied. `verify` has the peers compare
        their state with this member's. Both are called only while `is_leader` reports that this
        member is the leader.
        """
        self._store = store
        self._compact = compact
        self._leads = is_leader
        self._verify = verify
        self._samples = RevisionSamples()
        self._written_bytes = 0  # added to the write-ahead log since the last checkpoint
        self._format = 0  # the database's format when it was last checked
        # Whether rows that a snapshot replaced may still have to be deleted. It starts as true,
        # because an earlier run of the process may have left some.
        self._discarding = True
        self._due = asyncio.Event()  # wakes `run`

    def wrote(self, total: int) -> None:
        """Record that a transaction with `total` bytes of rows is durable."""
        self._written_bytes += total + TRANSACTION_BYTES
        due = self._written_bytes >= CHECKPOINT_BYTES or self._needs_sweep or self._discarding
        if due or self._is_format_raised:
            self._due.set()

    def switched(self) -> None:
        """Record that a snapshot has replaced the saved state."""
        self._discarding = True
        self._samples.discard_above(self._store.state.position.revision)
        self._due.set()

    @property
    def _needs_sweep(self) -> bool:
        """Whether history below the durable floor is still waiting to be swept."""
        return self._store.swept < self._store.write_behind.saved_meta.floor

    @property
    def _is_format_raised(self) -> bool:
        """Whether the cluster's data format is newer than the one the database was migrated to.

        The cluster's format is stored as a row, which reaches the database one transaction after it
        is applied in memory.
        """
        return self._format < formats.current(self._store.state.row)

    async def run(self) -> None:
        """Maintain the database until cancelled. Raises FatalStoreError."""
        sampled_at = float("-inf")
        clock = asyncio.get_running_loop().time
        while True:
            self._due.clear()  # clear first, so that writes during the work wake the loop again
            try:
                if clock() >= sampled_at + SAMPLE_S:
                    sampled_at = clock()
                    await self._sample(sampled_at)
                if self._is_format_raised:
                    self._format = await schema.migrate(self._store.writer, self._store.disk.name)
                if self._written_bytes >= CHECKPOINT_BYTES:
                    await self._checkpoint()
                await self._sweep()
                if self._discarding:
                    await self._discard()
                await self._shrink()
            except FatalStoreError:
                raise
            except StoreError as error:  # the disk or queue is full; retried in the next round
                log.warning("store maintenance postponed", error=str(error))
            try:
                async with concurrency.timeout(max(0.0, sampled_at + SAMPLE_S - clock())):
                    await self._due.wait()
            except TimeoutError:
                continue

    async def _sample(self, now: float) -> None:
        """Sample the revision. On the leader, also raise the floor and compare checksums."""
        position = self._store.state.position
        self._samples.add(now, position.revision)
        gaps = epochs.gaps(self._store.state.row)
        desired_floor = self._samples.desired_floor(now, position.revision, position.floor, gaps)
        if not self._leads():
            return
        if desired_floor > position.floor:
            await self._compact(desired_floor)
        self._verify()

    async def _checkpoint(self) -> None:
        """Checkpoint on the writer's connection.

        SQLite before 3.51.3 can lose pages if another connection checkpoints while a commit
        restarts the write-ahead log (the "WAL-reset bug").
        """
        self._written_bytes = 0
        await self._store.writer.run(image.checkpoint)

    async def _sweep(self) -> None:
        """Delete old history up to the floor that is durable in the saved state."""
        store = self._store
        while self._needs_sweep:
            after, up_to = store.swept, store.write_behind.saved_meta.floor
            if up_to - after > SWEEP_REVISIONS:  # Rows are counted, because revisions have gaps.
                end = await store.writer.run(image.revision_after, after, SWEEP_REVISIONS)
                up_to = min(up_to, end)
            await store.writer.transact(_sweep_slice, store, up_to)
            if store.swept == after:  # Otherwise a snapshot was installed meanwhile.
                store.swept = up_to

    async def _discard(self) -> None:
        """Delete the rows that a snapshot replaced."""
        self._discarding = False  # cleared first, because another snapshot may arrive meanwhile
        try:
            while await self._store.writer.run(snapshot_tables.discard_replaced_rows):
                pass
        except StoreError:
            self._discarding = True
            raise

    async def _shrink(self) -> None:
        """Release free pages until few are left, letting commits run in between."""
        shrunk = False
        while await self._store.writer.run(image.shrink):
            shrunk = True
            self._written_bytes += VACUUM_BYTES
            if self._written_bytes >= CHECKPOINT_BYTES:
                await self._checkpoint()
            await asyncio.sleep(SHRINK_PAUSE_S)
        if shrunk:
            await self._checkpoint()  # the file shrinks only at a checkpoint


def _sweep_slice(connection: sqlite3.Connection, store: OpenStore, up_to: int) -> None:
    """Sweep on the writer's thread, so that no snapshot is installed between check and sweep.

    The slice starts where the database says that the last one ended, because a commit can fail.
    """
    (after,) = connection.execute("SELECT swept FROM meta").fetchone()
    if after < up_to <= store.write_behind.saved_meta.floor:
        image.sweep(connection, after, up_to)
