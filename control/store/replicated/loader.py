"""Open a Raft member's store: load its state and log, and reject corrupt or another cluster's data.

The saved state is the copy of all objects in the SQLite database, which trails memory; the `image`
module has its schema. Its position is the last log entry that it contains.

The engine calls this once at startup. Each error names the file and, for the log, the entry.
Corruption is never repaired by guessing. Entries after the saved state's position are verified here
and applied later, in the same way as new entries.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from holdfast.control.migrations import schema
from holdfast.control.raft.messages import ConfState, EntryType, HardState, RaftEntry
from holdfast.control.store import image, records
from holdfast.control.store.commands import Key
from holdfast.control.store.disk import DatabaseConnection, Disk
from holdfast.control.store.engine import CorruptStoreError, FatalStoreError, StoreError
from holdfast.control.store.replicated import log_rows
from holdfast.control.store.replicated.tail import ChainedEntry, LogTail
from holdfast.control.store.retries import RetryTable
from holdfast.control.store.state import StoreState
from holdfast.control.store.write_behind import SavedStateMeta, WriteBehind, conf_text

WRITER_CACHE_BYTES = 512 << 10
"""Most pages are written once and not read again. A cache of 2 MiB would save 4 µs for each row."""
READER_CACHE_BYTES = 2 << 20
LOAD_ROWS = 1_000  # the most objects that one query loads
FIRST_INDEX = 1
"""A new Raft group's log starts after this index, so that members that join later get a snapshot.

They need one, because no entry contains the initial configuration.
"""


@dataclass(frozen=True, slots=True)
class InitialState:
    """The initial state of a new store."""

    cluster_id: str
    member: int
    """The Raft ID of the member that owns the store."""
    voters: tuple[int, ...]
    """The initial voters.

    Empty if the member joins an existing Raft group, which then tells it who the voters are.
    """

    def create(self, connection: sqlite3.Connection) -> None:
        """Initialize an empty database."""
        start = FIRST_INDEX if self.voters else 0
        conf = conf_text(ConfState(voters=tuple(sorted(self.voters))))
        meta = SavedStateMeta(self.cluster_id, self.member, conf, term=start, applied=start)
        image.create(connection, meta)
        log_rows.insert(
            connection, [ChainedEntry(RaftEntry(start, start, EntryType.NORMAL, b""), 0)]
        )
        log_rows.save_hard_state(connection, HardState(start, 0, start))


@dataclass(slots=True)
class OpenStore:
    """An open store: its connections, in-memory state, unsaved rows and log."""

    disk: Disk
    writer: DatabaseConnection
    reader: DatabaseConnection
    state: StoreState
    write_behind: WriteBehind
    """The changes that are applied in memory but not yet written to the saved state."""
    log: LogTail
    swept: int
    """The revision up to which old history has been deleted."""

    @property
    def member(self) -> int:
        """The ID of the member that owns the store."""
        return self.write_behind.saved_meta.member


async def open_store(
    disk: Disk,
    initial: InitialState | None,
    cluster_id: str,
    check: Callable[[OpenStore], None] | None = None,
) -> OpenStore:
    """Open the store on a locked disk, creating it if there is none.

    An existing store must belong to the cluster `cluster_id`; an empty string accepts any cluster.
    Raises StoreError if there is no store and no initial state is given, and FatalStoreError if the
    store is corrupt or belongs to another cluster. `check` can reject the loaded store by raising,
    before anything is written to it.
    """
    if not await disk.holds_store():
        if initial is None:
            raise StoreError(
                f"{disk.name} does not exist, and no cluster id is given for a new one"
            )
        await disk.create(initial.create)
    writer = await disk.connect(WRITER_CACHE_BYTES)
    try:
        reader = await disk.connect(READER_CACHE_BYTES, reads=True)
        try:
            opened = await _load(disk, writer, reader, cluster_id)
            if check is not None:
                check(opened)
            await schema.migrate(writer, disk.name)
        except BaseException:
            await reader.close()
            raise
        return opened
    except BaseException:
        await writer.close()
        raise


async def _load(
    disk: Disk, writer: DatabaseConnection, reader: DatabaseConnection, cluster_id: str
) -> OpenStore:
    meta, swept = await load_meta(disk, reader)
    if cluster_id and meta.cluster_id != cluster_id:
        raise FatalStoreError(
            f"{disk.name} belongs to cluster {meta.cluster_id}, not {cluster_id}: "
            "choose another data directory"
        )
    state = await load_state(reader, disk.name, meta)
    hard_state = await reader.run(log_rows.load_hard_state)
    if hard_state is None:
        raise CorruptStoreError(f"{disk.name} is corrupt (Raft hard state)")
    try:
        rows, conf = await reader.run(log_rows.load), meta.conf_state
    except ValueError as error:
        raise CorruptStoreError(f"{disk.name} is corrupt ({error})") from error
    _check(disk.name, meta, hard_state, rows)
    log = LogTail(rows, hard_state, conf)
    return OpenStore(disk, writer, reader, state, WriteBehind(meta, state), log, swept)


async def load_meta(disk: Disk, connection: DatabaseConnection) -> tuple[SavedStateMeta, int]:
    """Return the saved state's metadata, and the revision up to which old history was deleted.

    Raises FatalStoreError.
    """
    meta = await connection.run(image.load_meta)
    if meta is None:
        raise CorruptStoreError(f"{disk.name} is corrupt (meta table)")
    return meta


async def load_state(
    connection: DatabaseConnection,
    name: str,
    meta: SavedStateMeta,
    suffix: str = "",
    old: StoreState | None = None,
) -> StoreState:
    """Load a saved state's objects and retry table, from the tables whose names end in `suffix`.

    `name` identifies the database in errors. Raises FatalStoreError if a commit result is malformed
    or the objects fail their checksum. Objects that `old` has too are shared with it.
    """
    try:
        retries = await connection.run(image.load_retries, f"retries{suffix}")
    except records.RecordError as error:
        raise CorruptStoreError(f"{name}: a result in its retry table {error}") from error
    state = StoreState(RetryTable(retries, meta.last_retry))
    after: Key | None = None
    while rows := await connection.run(image.load_rows, after, LOAD_ROWS, f"changes{suffix}"):
        state.load(
            kept if old is not None and (kept := old.row(row.key)) and kept == row else row
            for row in rows
        )
        after = rows[-1].key
    if state.position.checksum != meta.checksum:
        raise CorruptStoreError(
            f"{name} is corrupt (its {len(state)} objects do not match their checksum)"
        )
    state.position.revision, state.position.floor = meta.revision, meta.floor
    return state


def _check(
    name: str, meta: SavedStateMeta, hard_state: HardState, rows: Sequence[ChainedEntry]
) -> None:
    """Verify the log's checksum chain, and that the log contains the saved state's position.

    Raises FatalStoreError if either check fails.
    """
    if not rows or rows[0].entry.index > meta.applied:
        raise CorruptStoreError(f"{name} is corrupt: its log does not reach its saved state")
    previous = rows[0]
    _check_saved_entry(name, meta, previous)
    for row in rows[1:]:
        index, term, kind, data = row.entry
        crc = records.chained_checksum(previous.crc, index, term, data, kind)
        if index != previous.entry.index + 1 or row.crc != crc or term < previous.entry.term:
            raise CorruptStoreError(
                f"{name} is corrupt: log entry {index} does not follow entry "
                f"{previous.entry.index} or fails its checksum"
            )
        if index > meta.applied and kind is EntryType.NORMAL and data:
            try:
                records.decode(data)
            except records.RecordError as error:
                raise CorruptStoreError(f"{name}: log entry {index} {error}") from error
        _check_saved_entry(name, meta, row)
        previous = row
    if not meta.applied <= hard_state.commit <= previous.entry.index:
        raise CorruptStoreError(
            f"{name} is corrupt: its log ends at entry {previous.entry.index}, its saved state at "
            f"{meta.applied}, and entry {hard_state.commit} was acknowledged"
        )


def _check_saved_entry(name: str, meta: SavedStateMeta, chained: ChainedEntry) -> None:
    """If this is the saved state's last entry, check that its term and checksum match `meta`."""
    if chained.entry.index == meta.applied and (chained.entry.term, chained.crc) != (
        meta.term,
        meta.log_crc,
    ):
        raise CorruptStoreError(
            f"{name} is corrupt: log entry {chained.entry.index} does not match its saved state"
        )
