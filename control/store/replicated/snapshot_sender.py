"""Stream Raft snapshots to peers, in chunks, while writes continue.

The Raft core is offered a snapshot only once a read transaction is open at its index, so the
streamed data matches the offer. Each snapshot has its own connection, and transfers are
rate-limited. SQLite cannot reset its write-ahead log while that transaction is open, so a transfer
is aborted if the log grows too much.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass

import structlog

from holdfast.api.raft.v1 import state_pb2
from holdfast.control.raft.messages import RaftMessage, RaftSnapshot
from holdfast.control.raft.shell.interfaces import SnapshotLostError
from holdfast.control.store.disk import DatabaseConnection
from holdfast.control.store.engine import DiskFullError, StoreError
from holdfast.control.store.replicated.loader import OpenStore, load_meta
from holdfast.control.store.write_behind import SavedStateMeta

log = structlog.get_logger()

WAL_BYTES_MAX = 256 << 20
"""How much the write-ahead log may grow during a transfer."""
PIECE_ROWS = 128
"""The limit on rows in one chunk."""
PIECE_BYTES = 256 << 10  # a chunk of changes ends once its values reach this size
BYTES_PER_S = 48 << 20  # the rate limit of one transfer
UNUSED_S = 10.0
"""A prepared snapshot that no transfer uses is closed after this time."""


@dataclass(slots=True)
class PinnedSnapshot:
    """A read transaction that pins the state at one log index."""

    connection: DatabaseConnection
    meta: SavedStateMeta
    """The log index, revision and checksum of the pinned state."""
    swept: int
    """The revision up to which old history has been deleted."""
    wal_bytes: int
    """The size of the write-ahead log when the transaction began."""
    uses: int = 0
    """The number of transfers that use it."""


class SnapshotSender:
    """Sends this member's snapshots. `begin` runs a coroutine as one of the engine's tasks."""

    def __init__(self, store: OpenStore, begin: Callable[..., object]) -> None:
        self._store = store
        self._begin = begin
        self._preparing = False
        self._pinned: dict[int, PinnedSnapshot] = {}
        self._newest = 0  # the log index of the snapshot to offer, or 0 if there is none

    @property
    def oldest(self) -> int | None:
        """The lowest index of an open snapshot. Its receiver needs the entries after it."""
        return min(self._pinned, default=None)

    def offer(self) -> RaftSnapshot | None:
        """Return the metadata of a snapshot that is ready to stream.

        If none is ready, this starts preparing one and returns None.
        """
        pinned = self._pinned.get(self._newest)
        if pinned is None or pinned.meta.conf != self._store.write_behind.conf:
            # Missing, or older than the configuration. A new member must be listed in its snapshot.
            if not self._preparing:
                self._preparing = True
                self._begin(self._prepare)
            return None
        pinned.uses += 1
        meta = pinned.meta
        return RaftSnapshot(meta.applied, meta.term, meta.conf_state)

    def withdraw_offer(self) -> None:
        """Stop offering the prepared snapshot, because this member's state was replaced."""
        self._newest = 0

    async def _prepare(self) -> None:
        try:
            try:
                connection = await self._store.disk.open_snapshot()
            except DiskFullError as error:
                log.warning("failed to open a snapshot", why=str(error))
                return
            try:
                meta, swept = await load_meta(self._store.disk, connection)
            except BaseException:
                await connection.close()
                raise
            if meta.applied in self._pinned:
                await connection.close()
            else:
                wal_bytes = self._store.disk.wal_bytes()
                self._pinned[meta.applied] = PinnedSnapshot(connection, meta, swept, wal_bytes)
            self._newest = meta.applied
        finally:
            self._preparing = False
        await asyncio.sleep(UNUSED_S)
        if self._newest == meta.applied:
            self._newest = 0
        pinned = self._pinned.get(meta.applied)
        if pinned is not None and not pinned.uses:
            await self._close(meta.applied)

    async def release(self, index: int) -> None:
        """Release the snapshot at `index` after a transfer has ended."""
        pinned = self._pinned.get(index)
        if pinned is None:
            return
        pinned.uses -= 1
        if not pinned.uses:
            await self._close(index)

    async def close(self) -> None:
        """Close all open snapshots."""
        for index in list(self._pinned):
            await self._close(index)

    async def _close(self, index: int) -> None:
        pinned = self._pinned.pop(index, None)
        self._newest = 0 if self._newest == index else self._newest
        if pinned:
            await pinned.connection.close()

    async def read(self, message: RaftMessage) -> AsyncIterator[bytes]:
        """Yield the data of a SNAP message in chunks. Raises SnapshotLostError."""
        assert message.snapshot
        pinned = self._pinned.get(message.snapshot.index)
        if pinned is None:
            raise SnapshotLostError(f"the snapshot at {message.snapshot.index} is closed")
        yield _position(pinned.meta, pinned.swept)
        clock = asyncio.get_running_loop().time
        for read_chunk in (_changes, _retries):
            after, has_more = 0, True
            while has_more:
                if self._store.disk.wal_bytes() - pinned.wal_bytes > WAL_BYTES_MAX:
                    raise SnapshotLostError(
                        "the write-ahead log grew too large during a snapshot transfer"
                    )
                started_at = clock()
                try:
                    piece, after, has_more = await pinned.connection.run(read_chunk, after)
                except StoreError as error:
                    raise SnapshotLostError(str(error)) from error
                yield piece
                await asyncio.sleep(max(0.0, len(piece) / BYTES_PER_S - (clock() - started_at)))


def _position(meta: SavedStateMeta, swept: int) -> bytes:
    """Return a snapshot's first chunk, which holds the log index, revision and other metadata."""
    position = state_pb2.Position(
        cluster_id=meta.cluster_id,
        conf=meta.conf,
        term=meta.term,
        applied=meta.applied,
        log_crc=meta.log_crc,
        revision=meta.revision,
        floor=meta.floor,
        checksum=meta.checksum,
        last_retry=meta.last_retry,
        swept=swept,
    )
    return state_pb2.StatePiece(position=position).SerializeToString()


def _changes(connection: sqlite3.Connection, after: int) -> tuple[bytes, int, bool]:
    """Read the next chunk of changes after revision `after`.

    Returns (the chunk, its last revision, whether more may follow).
    """
    rows = connection.execute(
        "SELECT * FROM changes WHERE revision > ? ORDER BY revision LIMIT ?", (after, PIECE_ROWS)
    )
    piece, size, count = state_pb2.StatePiece(), 0, 0
    for revision, resource, namespace, name, created, replaced, last, value in rows:
        piece.changes.add(
            revision=revision,
            resource=resource,
            namespace=namespace,
            name=name,
            created=created,
            replaced=replaced,
            last=last,
            value=value,
        )
        after, count, size = revision, count + 1, size + len(value or b"")
        if size >= PIECE_BYTES:
            return piece.SerializeToString(), after, True
    return piece.SerializeToString(), after, count == PIECE_ROWS


def _retries(connection: sqlite3.Connection, after: int) -> tuple[bytes, int, bool]:
    """Return the next chunk of the table of recent commit results, like `_changes`."""
    rows = connection.execute(
        "SELECT * FROM retries WHERE position > ? ORDER BY position LIMIT ?", (after, PIECE_ROWS)
    )
    piece, count = state_pb2.StatePiece(), 0
    for position, commit_id, result in rows:
        piece.retries.add(position=position, id=commit_id, result=result)
        after, count = position, count + 1
    return piece.SerializeToString(), after, count == PIECE_ROWS
