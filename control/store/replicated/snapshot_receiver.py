"""Receive a Raft snapshot: stage it on disk, verify it, and switch to it atomically.

`take` stores the chunks and loads them into a new state, while the old state keeps serving stale
reads. Only then does the Raft core get the SNAP message. If the core accepts it, the log writer
calls `install`, which runs one small transaction and swaps the in-memory state.

Objects are saved to the SQLite database some time after they change in memory. Changes to the old
state that were not saved yet are discarded by the swap. If the old state has changes that the
snapshot's history lacks, a copy of the database is kept first, because they may have been
acknowledged (I17).
"""

from __future__ import annotations

import sqlite3
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import dataclass

import structlog
from google.protobuf.message import DecodeError

from holdfast.api.raft.v1 import state_pb2
from holdfast.control.raft.messages import (
    EntryType,
    HardState,
    RaftEntry,
    RaftMessage,
    RaftSnapshot,
)
from holdfast.control.raft.shell.interfaces import SnapshotLostError
from holdfast.control.store import epochs
from holdfast.control.store.commands import StoreRow
from holdfast.control.store.engine import DiskFullError, FatalStoreError, StoreError
from holdfast.control.store.replicated import snapshot_tables
from holdfast.control.store.replicated.loader import OpenStore, load_state
from holdfast.control.store.replicated.tail import ChainedEntry
from holdfast.control.store.state import StoreState
from holdfast.control.store.write_behind import SavedStateMeta, WriteBehind

log = structlog.get_logger()

Prepare = Callable[[Iterable[StoreRow]], Awaitable[Callable[[], None]]]
"""A callback that gets the new state's objects, and returns a function that switches to them."""


@dataclass(frozen=True, slots=True)
class StagedSnapshot:
    """A complete, verified snapshot, staged on disk and loaded in memory."""

    meta: SavedStateMeta
    """The log index, revision and checksum of the snapshot."""
    swept: int
    """The revision up to which the sender had deleted old history."""
    state: StoreState


class SnapshotReceiver:
    """Receives this member's snapshots, one at a time."""

    def __init__(
        self,
        store: OpenStore,
        deliver: Callable[[RaftMessage], bool],
        failed: Callable[[BaseException], None],
        is_diverged: Callable[[RaftMessage], bool] = lambda _message: False,
        lost: Callable[[int], None] = lambda _revision: None,
    ) -> None:
        """Create the receiver.

        `deliver` passes the SNAP message to the core and returns whether to install it. `failed` is
        called on a fatal disk error. `is_diverged` returns whether the log contradicts that of a
        message's sender. `lost` gets the revision of a diverged state once it is replaced.
        """
        self._store = store
        self._deliver = deliver
        self._failed = failed
        self._is_diverged = is_diverged
        self._lost = lost
        self._copied_revision: int | None = None  # of the diverged state, once its copy is kept
        self._busy = False
        self._staged: StagedSnapshot | None = None

    async def take(
        self, message: RaftMessage, pieces: AsyncIterator[bytes], installing: Callable[[], bool]
    ) -> None:
        """Store and verify a snapshot, then pass it to the core.

        `installing` returns whether an accepted snapshot is still waiting to be installed. Raises
        SnapshotLostError if the snapshot is not accepted.
        """
        assert message.snapshot
        if message.snapshot.index <= self._store.log.applied and not self._is_diverged(message):
            self._deliver(message)  # already applied: the leader resent it after a lost response
            return
        if self._busy or installing():
            raise SnapshotLostError("another snapshot is being received")
        self._busy, self._staged = True, None
        try:
            self._staged = await self._receive(message.snapshot, pieces)
            await self._keep_diverged_state(message, self._staged.state)
            if not self._deliver(message):
                self._staged = None
        except DiskFullError as error:
            raise SnapshotLostError(str(error)) from error
        except (DecodeError, ValueError) as error:
            raise SnapshotLostError(f"received a damaged snapshot ({error})") from error
        except FatalStoreError as error:
            if isinstance(error.__cause__, sqlite3.IntegrityError):
                raise SnapshotLostError("received a snapshot with conflicting rows") from error
            self._failed(error)
            raise SnapshotLostError(str(error)) from error
        finally:
            self._busy = False

    async def _keep_diverged_state(self, message: RaftMessage, new: StoreState) -> None:
        """Copy the database if it has changes that the new state's history lacks."""
        revision = self._store.state.position.revision
        assert message.snapshot
        # A new leader may send its snapshot before it has begun the epoch that shows the gap.
        is_later = message.snapshot.index > self._store.log.applied
        is_lost = (
            self._is_diverged(message)
            or epochs.gap_with(epochs.gaps(new.row), revision)
            or (is_later and new.position.revision < revision)
        )
        if is_lost and self._copied_revision != revision:
            path = await self._store.disk.keep_copy(revision)
            self._copied_revision = revision
            log.warning("kept a copy of the diverged store", path=path, revision=revision)

    async def _receive(
        self, snapshot: RaftSnapshot, pieces: AsyncIterator[bytes]
    ) -> StagedSnapshot:
        writer = self._store.writer
        position: state_pb2.Position | None = None
        async for data in pieces:
            piece = state_pb2.StatePiece.FromString(data)
            if position is None:
                position = piece.position
                self._check(snapshot, position)
                await writer.transact(snapshot_tables.begin)
            await writer.transact(snapshot_tables.add, *_values(piece))
        if position is None:
            raise SnapshotLostError("received a snapshot without its state")
        meta = _meta(position, self._store.member)
        try:
            state = await load_state(
                writer, "the snapshot", meta, snapshot_tables.SUFFIX, self._store.state
            )
        except FatalStoreError as error:
            raise SnapshotLostError(f"received an incomplete snapshot: {error}") from error
        return StagedSnapshot(meta, position.swept, state)

    def _check(self, snapshot: RaftSnapshot, position: state_pb2.Position) -> None:
        if (position.applied, position.term) != (snapshot.index, snapshot.term):
            raise SnapshotLostError("received a snapshot whose state is for another log position")
        cluster_id = self._store.write_behind.saved_meta.cluster_id
        if position.cluster_id != cluster_id:
            raise SnapshotLostError(f"received a snapshot of cluster {position.cluster_id}")

    async def install(
        self, snapshot: RaftSnapshot, hard_state: HardState, prepare: Prepare
    ) -> None:
        """Switch to the staged snapshot. If this raises DiskFullError, nothing has changed."""
        staged, store = self._staged, self._store
        self._staged = None
        if staged is None or staged.meta.applied != snapshot.index:
            raise StoreError(f"the snapshot at {snapshot.index} was accepted, but never received")
        switch = await prepare(staged.state.all_rows())
        new_hard_state = hard_state._replace(commit=max(hard_state.commit, snapshot.index))
        await store.writer.transact(
            snapshot_tables.install, staged.meta, staged.swept, new_hard_state
        )
        store.state, store.swept = staged.state, staged.swept
        store.write_behind = WriteBehind(staged.meta, staged.state)
        store.log.conf = staged.meta.conf_state
        store.log.applied = snapshot.index
        anchor = RaftEntry(snapshot.index, snapshot.term, EntryType.NORMAL, b"")
        store.log.restart(ChainedEntry(anchor, staged.meta.log_crc), new_hard_state)
        switch()
        lost_revision, self._copied_revision = self._copied_revision, None
        if lost_revision is not None:
            self._lost(lost_revision)


def _meta(position: state_pb2.Position, member: int) -> SavedStateMeta:
    meta = SavedStateMeta(
        position.cluster_id,
        member,
        position.conf,
        position.term,
        position.applied,
        position.log_crc,
        position.revision,
        position.floor,
        position.checksum,
        position.last_retry,
    )
    _ = meta.conf_state  # raises ValueError if the configuration is malformed
    return meta


def _values(
    chunk: state_pb2.StatePiece,
) -> tuple[list[snapshot_tables.ChangeValues], list[snapshot_tables.RetryValues]]:
    changes = [
        (
            row.revision,
            row.resource,
            row.namespace,
            row.name,
            row.created,
            row.replaced,
            row.last,
            row.value if row.HasField("value") else None,
        )
        for row in chunk.changes
    ]
    retries = [
        (row.position, row.id, row.result if row.HasField("result") else None)
        for row in chunk.retries
    ]
    return changes, retries
