"""Store the Raft log and hard state in SQLite.

The first row of `log` is the anchor: the last compacted entry, kept for its term and for the
checksum that the next entry is chained to. The functions take a connection and run on its thread.
In one transaction, `save` deletes the overwritten tail, writes the new entries, the hard state and
the applied rows, and then deletes the entries below the new anchor.

The saved state is the copy of all objects in the SQLite database, which trails memory. The `image`
module writes it.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Sequence
from dataclasses import dataclass
from zlib import crc32

from holdfast.control.raft.messages import EntryType, HardState, RaftEntry
from holdfast.control.store import image
from holdfast.control.store.batches import insertions
from holdfast.control.store.replicated.tail import ChainedEntry
from holdfast.control.store.write_behind import UnsavedRows


@dataclass(frozen=True, slots=True)
class LogTransaction:
    """The contents of one log transaction."""

    entries: Sequence[ChainedEntry]
    """Consecutive entries, which overwrite the log from their first index on."""
    hard_state: HardState | None
    """None if it is unchanged."""
    unsaved: UnsavedRows | None
    """The applied rows to add to the saved state, if any."""
    anchor: int | None
    """If set, delete the entries below this index.

    It must not exceed the applied index that is durable after this transaction.
    """


def save(connection: sqlite3.Connection, saving: LogTransaction) -> None:
    """Write the contents of the log transaction `saving`. Call this in a SQLite transaction."""
    if saving.entries:
        connection.execute("DELETE FROM log WHERE position >= ?", (saving.entries[0].entry.index,))
        insert(connection, saving.entries)
    if saving.hard_state:
        save_hard_state(connection, saving.hard_state)
    if saving.unsaved:
        image.save_rows(connection, saving.unsaved)
    if saving.anchor is not None:
        connection.execute("DELETE FROM log WHERE position < ?", (saving.anchor,))


def insert(connection: sqlite3.Connection, entries: Sequence[ChainedEntry]) -> None:
    """Insert entries into the log. The first row of a log is its anchor."""
    for start, end in insertions.sized_ranges([chained.entry.data for chained in entries]):
        values: list[object] = []
        for (index, term, kind, data), crc in entries[start:end]:
            values += (index, term, int(kind), crc, data)
        connection.execute(insertions.insert_statement("log", 5, end - start), values)


def load(connection: sqlite3.Connection) -> list[ChainedEntry]:
    """Return all entries, starting with the anchor. Raise ValueError for an unknown entry type."""
    rows = connection.execute("SELECT position, term, kind, crc, data FROM log ORDER BY position")
    return [
        ChainedEntry(RaftEntry(position, term, EntryType(kind), data), crc)
        for position, term, kind, crc, data in rows
    ]


def save_hard_state(connection: sqlite3.Connection, state: HardState) -> None:
    """Replace the hard state."""
    connection.execute(
        "INSERT OR REPLACE INTO hard_state VALUES (1, ?, ?, ?, ?)", (*state, _crc(state))
    )


def load_hard_state(connection: sqlite3.Connection) -> HardState | None:
    """Return the hard state, or None if it is missing or fails its checksum."""
    row = connection.execute("SELECT term, vote, committed, crc FROM hard_state").fetchone()
    if row is None:
        return None
    state = HardState(*row[:3])
    return state if _crc(state) == row[3] else None


def _crc(state: HardState) -> int:
    return crc32(repr(tuple(state)).encode())
