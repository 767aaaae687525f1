"""Insert many rows into the store's SQLite database with few statements.

The `changes` table has one row for each write, and the `retries` table has the results of recent
commits. Their schemas are in `control.store.image`.

Each statement releases and reacquires the GIL, and each bound value has a cost. New objects of one
resource and namespace, which is the usual large batch, therefore bind their shared values once. The
functions run on the connection's thread.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import pairwise, repeat

from holdfast.control.store import records
from holdfast.control.store.commands import Change
from holdfast.control.store.retries import RetryRow

# The row limit per statement. A prepared statement keeps the values that were last bound to it,
# about 2 kB for a pod's row, so all sizes of statements together must have few rows.
ROWS_MAX = 256
# For the same reason, rows that are larger than this on average get one statement each.
ROW_BYTES_MAX = 8 << 10
# Fewer rows than this go into a single statement. More are split at powers of two.
SINGLE_STATEMENT_ROWS = 32
STATEMENTS_KEPT = 256
"""The size of each cache of SQL statement texts."""
# The values bound for each new object: revision, name, its commit's last revision, and value.
_VALUES_PER_NEW_ROW = 4


def insert_changes(
    connection: sqlite3.Connection, changes: Sequence[Change], table: str = "changes"
) -> None:
    """Insert changes into `table`, which has the columns of the `changes` table."""
    for start, end in sized_ranges([change.value for change in changes]):
        revisions, keys, values, _, created, replaced, commit_ends = zip(
            *changes[start:end], strict=True
        )
        resources, namespaces, names = zip(*keys, strict=True)
        first_scope, count = (resources[0], namespaces[0]), end - start
        same_scope = resources.count(first_scope[0]) == count == namespaces.count(first_scope[1])
        all_created = created == revisions and not any(replaced)
        blobs = list(map(bytearray, values) if None not in values else map(_blob, values))
        if all_created and same_scope:
            parameters = _interleave(revisions, names, commit_ends, blobs)
            connection.execute(_creation_statement(table, count), [*first_scope, *parameters])
        else:
            parameters = _interleave(
                revisions, resources, namespaces, names, created, replaced, commit_ends, blobs
            )
            connection.execute(insert_statement(table, 8, count), parameters)


def insert_retries(
    connection: sqlite3.Connection, retries: Sequence[RetryRow], table: str = "retries"
) -> None:
    """Insert rows into the retry table."""
    for start, end in statement_ranges(len(retries)):
        values: list[object] = []
        for retry in retries[start:end]:
            result = None if retry.result is None else records.encode_result(retry.result)
            values += (retry.position, _blob(retry.id), _blob(result))
        connection.execute(insert_statement(table, 3, end - start), values)


def _blob(value: bytes | None) -> bytearray | None:
    """Convert to bytearray. sqlite3 looks up adapters for bytes, which costs more than a copy."""
    return None if value is None else bytearray(value)


def _interleave(*columns: Sequence[object]) -> list[object]:
    """Interleave columns into one flat list, row by row."""
    width = len(columns)
    values: list[object] = [None] * (width * len(columns[0]))
    for index, column in enumerate(columns):
        values[index::width] = column
    return values


def statement_ranges(count: int) -> Iterator[tuple[int, int]]:
    """Split `count` rows into statements, yielding the (start, end) of each.

    Only a few distinct sizes are used, so that prepared statements are reused.
    """
    start = 0
    while start < count:
        remaining = count - start
        size = (
            remaining
            if remaining < SINGLE_STATEMENT_ROWS
            else min(1 << remaining.bit_length() - 1, ROWS_MAX)
        )
        yield start, start + size
        start += size


def sized_ranges(blobs: Sequence[bytes | None]) -> Iterator[tuple[int, int]]:
    """Like `statement_ranges`, for rows with these values, which may be large."""
    for start, end in statement_ranges(len(blobs)):
        if sum(map(len, filter(None, blobs[start:end]))) <= (end - start) * ROW_BYTES_MAX:
            yield start, end
        else:
            yield from pairwise(range(start, end + 1))


def placeholders(count: int) -> str:
    """Return `count` comma-separated SQL placeholders."""
    return ", ".join(repeat("?", count))


@lru_cache(STATEMENTS_KEPT)
def insert_statement(table: str, columns: int, rows: int) -> str:
    """Return an INSERT statement for the given numbers of columns and rows."""
    values = ", ".join([f"({placeholders(columns)})"] * rows)
    return f"INSERT INTO {table} VALUES {values}"  # noqa: S608


@lru_cache(STATEMENTS_KEPT)
def _creation_statement(table: str, rows: int) -> str:
    """Return an INSERT statement for new objects that share a resource and namespace.

    Bind the resource and namespace first, then each row's own values.
    """
    values = [
        f"(?{offset}, ?1, ?2, ?{offset + 1}, ?{offset}, 0, ?{offset + 2}, ?{offset + 3})"
        for offset in range(3, 3 + _VALUES_PER_NEW_ROW * rows, _VALUES_PER_NEW_ROW)
    ]
    return f"INSERT INTO {table} VALUES {', '.join(values)}"  # noqa: S608
