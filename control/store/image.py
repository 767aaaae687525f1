"""The store's saved state in SQLite: its schema, and the statements that read and write it.

The store's objects live in memory. The saved state is their on-disk image, which trails memory and
gives this module its name. It has nothing to do with container images.

- `log` and `hard_state` hold the Raft state (see `replicated.log_rows`).
- `changes` is one MVCC table for both history and current state.
- `retries` holds recent commit IDs and their results, so that a retried commit applies once.
- `meta` is one row with the saved state's position: the index of the last applied log entry
  (`applied`), and the revision and checksum at that entry. Its `floor` is the oldest revision that
  can still be read, and `swept` is the revision up to which older history has been deleted.

`meta` has three checksums: `log_crc` is the chained checksum of the log entry at `applied`,
`checksum` covers all current objects, and `crc` covers the row's own columns from `cluster_id` to
`last_retry`.

The functions take a connection and run on its thread. One transaction writes new log entries
together with the rows of previously applied ones, so `applied` always matches the rows. An incoming
snapshot is staged in separate tables until one small transaction renames them.

Each object is a row, because reads and compaction need keys, although a blob for each commit would
halve the database's CPU time. Pages have 4 kB, because 8 kB make single writes 50 % larger. A
snapshot does not replace the file, because SQLite would replay the old write-ahead log into it.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Generator, Sequence
from contextlib import closing

from holdfast.api import release
from holdfast.control.sequences import sized_chunks
from holdfast.control.store import formats, records
from holdfast.control.store.batches.insertions import insert_changes, insert_retries, placeholders
from holdfast.control.store.commands import Change, Key, StoreRow
from holdfast.control.store.engine import READ_BYTES
from holdfast.control.store.retries import RetryRow
from holdfast.control.store.write_behind import SavedStateMeta, UnsavedRows

APPLICATION_ID = 0x48464454  # "HFDT", which identifies a Holdfast database

SCHEMA = """
CREATE TABLE meta (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    cluster_id TEXT NOT NULL, member INTEGER NOT NULL, conf TEXT NOT NULL, term INTEGER NOT NULL,
    applied INTEGER NOT NULL, log_crc INTEGER NOT NULL, revision INTEGER NOT NULL,
    floor INTEGER NOT NULL, checksum INTEGER NOT NULL, last_retry INTEGER NOT NULL,
    crc INTEGER NOT NULL,
    swept INTEGER NOT NULL
);
CREATE TABLE hard_state (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    term INTEGER NOT NULL, vote INTEGER NOT NULL, committed INTEGER NOT NULL,
    crc INTEGER NOT NULL
);
CREATE TABLE log (
    position INTEGER PRIMARY KEY, term INTEGER NOT NULL, kind INTEGER NOT NULL,
    crc INTEGER NOT NULL, data BLOB NOT NULL
);
"""
ROWS_SCHEMA = """
CREATE TABLE changes{suffix} (
    revision INTEGER PRIMARY KEY, resource TEXT NOT NULL, namespace TEXT NOT NULL,
    name TEXT NOT NULL, created INTEGER NOT NULL, replaced INTEGER NOT NULL,
    last INTEGER NOT NULL, value BLOB
);
CREATE INDEX changes{suffix}_by_key{n} ON changes{suffix} (resource, namespace, name, revision);
CREATE TABLE retries{suffix} (position INTEGER PRIMARY KEY, id BLOB NOT NULL, result BLOB);
"""
"""The tables that a Raft snapshot replaces.

`suffix` names the staging copies, and `n` keeps the index name unique. In `changes`, `created` is
the key's creation revision, `replaced` is its previous revision, and `last` is the last revision of
the same commit.
"""
META_COLUMNS = (
    "cluster_id, member, conf, term, applied, log_crc, revision, floor, checksum, last_retry, crc"
)
_META_FIELDS = 10  # the number of columns in META_COLUMNS, not counting `crc`
_LAST = (1 << 63) - 1  # higher than any revision
FREE_PAGES_KEPT = 1_024  # `shrink` does nothing while the file has at most this many free pages
VACUUM_PAGES = 128  # the most pages that one call of `shrink` releases


def create(connection: sqlite3.Connection, meta: SavedStateMeta) -> None:
    """Create the tables of a new store in an empty database, at the position `meta`."""
    connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
    connection.execute(f"PRAGMA user_version = {formats.file_version(release.FIRST)}")
    for statement in (SCHEMA + ROWS_SCHEMA.format(suffix="", n="")).strip().split(";")[:-1]:
        connection.execute(statement)
    values = (*meta, meta.crc)
    connection.execute(
        f"INSERT INTO meta VALUES (1, {placeholders(_META_FIELDS + 1)}, 0)",  # noqa: S608
        values,
    )


def save_rows(connection: sqlite3.Connection, unsaved: UnsavedRows) -> None:
    """Write the unsaved rows. Call this in a transaction, after their log entries are written."""
    insert_changes(connection, unsaved.changes)
    _save_retries(connection, unsaved)
    save_meta(connection, unsaved.meta)


def save_meta(connection: sqlite3.Connection, meta: SavedStateMeta) -> None:
    """Write the saved state's position."""
    values = (*meta, meta.crc)
    connection.execute(
        f"UPDATE meta SET ({META_COLUMNS}) = ({placeholders(_META_FIELDS + 1)})",  # noqa: S608
        values,
    )


def _save_retries(connection: sqlite3.Connection, unsaved: UnsavedRows) -> None:
    """Add the new rows of the `retries` table, and prune the old ones.

    An old row first loses its result and keeps only its commit ID. It is deleted once its position
    is below `unsaved.spent_from`, the first position whose commit ID is still retained.
    """
    if not unsaved.retries:
        return  # old rows are pruned only when a row is added
    insert_retries(connection, unsaved.retries)
    prune_start, prune_end = unsaved.pruned
    if prune_start == prune_end:
        return  # no result was pruned, so no ID was either
    connection.execute(
        "UPDATE retries SET result = NULL WHERE position BETWEEN ? AND ?",
        (prune_start, prune_end - 1),
    )
    connection.execute("DELETE FROM retries WHERE position < ?", (unsaved.spent_from,))


def load_meta(connection: sqlite3.Connection) -> tuple[SavedStateMeta, int] | None:
    """Return (the saved state's position, the revision that `sweep` has reached).

    Returns None if the row is missing or corrupt.
    """
    row = connection.execute(f"SELECT {META_COLUMNS}, swept FROM meta").fetchone()  # noqa: S608
    if row is None:
        return None
    meta = SavedStateMeta(*row[:_META_FIELDS])
    return (meta, row[_META_FIELDS + 1]) if meta.crc == row[_META_FIELDS] else None


def load_retries(connection: sqlite3.Connection, table: str = "retries") -> list[RetryRow]:
    """Return the retry table, oldest first. Raise RecordError if a result is malformed."""
    rows = connection.execute(f"SELECT * FROM {table} ORDER BY position")  # noqa: S608
    return [
        RetryRow(position, commit_id, None if data is None else records.decode_result(data))
        for position, commit_id, data in rows
    ]


def load_rows(
    connection: sqlite3.Connection, after: Key | None, limit: int, table: str = "changes"
) -> list[StoreRow]:
    """Return up to `limit` current objects and about READ_BYTES after `after`, in key order."""
    where = ("(resource, namespace, name) > (?, ?, ?)", after) if after else ("1", ())
    with closing(_newest(connection, where, _LAST, limit, table)) as rows:
        return next(sized_chunks(rows, lambda row: len(row.value), READ_BYTES), [])


def read_page(
    connection: sqlite3.Connection,
    scope: tuple[str, str],
    revision: int,
    after: Key | None,
    limit: int,
) -> list[StoreRow]:
    """Return objects as of `revision`, in key order. `scope` is (resource, namespace or "")."""
    resource, namespace = scope
    where, values = "+revision <= ? AND resource = ?", [revision, resource]
    if namespace:
        where, values = where + " AND namespace = ?", [*values, namespace]
    if after and after.namespace == namespace:
        where, values = where + " AND name > ?", [*values, after.name]
    elif after:
        where, values = where + " AND (namespace, name) > (?, ?)", [*values, *after[1:]]
    return [*_newest(connection, (where, values), revision, limit)]


def _newest(
    connection: sqlite3.Connection,
    condition: tuple[str, Sequence[object]],
    revision: int,
    limit: int,
    table: str = "changes",
) -> Generator[StoreRow, None, None]:
    """Yield each matching key's latest row up to `revision`, omitting deleted keys.

    The query walks the key index and stops at the limit. GROUP BY would scan all later keys too.
    """
    # The unary plus stops the planner from scanning by revision, so the key index gives the order.
    # INDEXED BY cannot be used, because a received snapshot has an index with another name.
    rows = connection.execute(
        f"SELECT resource, namespace, name, value, revision, created FROM {table} AS one"  # noqa: S608
        f" WHERE {condition[0]} AND value IS NOT NULL AND NOT EXISTS (SELECT 1 FROM {table} AS "
        "later WHERE later.resource = one.resource AND later.namespace = one.namespace"
        " AND later.name = one.name AND later.revision > one.revision AND later.revision <= ?)"
        " ORDER BY resource, namespace, name LIMIT ?",
        (*condition[1], revision, limit),
    )
    with closing(rows):
        yield from (StoreRow(Key(*row[:3]), *row[3:]) for row in rows)


def read_history(connection: sqlite3.Connection, after: int, limit: int) -> list[Change]:
    """Return up to `limit` changes and about READ_BYTES after revision `after`, in order."""
    rows = connection.execute(
        "SELECT c.revision, c.resource, c.namespace, c.name, c.value, p.value, c.created,"
        " c.replaced, c.last FROM changes c LEFT JOIN changes p ON p.revision = c.replaced"
        " WHERE c.revision > ? ORDER BY c.revision LIMIT ?",
        (after, limit),
    )
    with closing(rows):
        chunks = sized_chunks(rows, lambda row: len(row[4] or b"") + len(row[5] or b""), READ_BYTES)
        return [Change(row[0], Key(*row[1:4]), *row[4:]) for row in next(chunks, ())]


def revision_after(connection: sqlite3.Connection, after: int, rows: int) -> int:
    """Return the revision of the row that is `rows` rows after the revision `after`.

    If there are fewer, the result is higher than any revision.
    """
    row = connection.execute(
        "SELECT revision FROM changes WHERE revision > ? ORDER BY revision LIMIT 1 OFFSET ?",
        (after, rows - 1),
    ).fetchone()
    return int(row[0]) if row else _LAST


def sweep(connection: sqlite3.Connection, after: int, upto: int) -> None:
    """Delete the rows that the changes in (after, upto] replaced, and the tombstones in that range.

    Call this in a transaction. `upto` must not exceed the `floor` that is durable in `meta`, and
    everything up to `after` must already be swept. The state at the floor survives, because rows
    replaced by a change above the floor are not touched.
    """
    span = (after, upto)
    connection.execute(
        "DELETE FROM changes WHERE revision IN"
        " (SELECT replaced FROM changes WHERE revision > ? AND revision <= ? AND replaced > 0)",
        span,
    )
    # A tombstone takes all earlier rows of its key with it. Older releases skipped a range when the
    # disk was full, and a row that they left would otherwise become current again.
    connection.execute(
        "DELETE FROM changes WHERE revision IN (SELECT earlier.revision FROM changes AS tombstone"
        " CROSS JOIN changes AS earlier USING (resource, namespace, name)"
        " WHERE tombstone.revision > ? AND tombstone.revision <= ? AND tombstone.value IS NULL"
        " AND earlier.revision <= tombstone.revision)",
        span,
    )
    connection.execute("UPDATE meta SET swept = ?", (upto,))


def shrink(connection: sqlite3.Connection) -> bool:
    """Release some free pages if more than a quarter of the file is free. Return whether it did.

    The file shrinks at the next checkpoint.
    """
    (free,) = connection.execute("PRAGMA freelist_count").fetchone()
    (pages,) = connection.execute("PRAGMA page_count").fetchone()
    if free <= max(FREE_PAGES_KEPT, pages // 4):
        return False
    # Each step frees one page, and `execute` takes only one step when there are no result columns.
    connection.executescript(f"PRAGMA incremental_vacuum({VACUUM_PAGES})")
    return True


def checkpoint(connection: sqlite3.Connection) -> None:
    """Checkpoint the write-ahead log into the database, as far as open readers allow."""
    connection.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
