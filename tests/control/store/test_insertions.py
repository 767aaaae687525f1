"""Tests for splitting rows into bulk INSERT statements, and for reading the rows back."""

from __future__ import annotations

import _sqlite3
import ctypes
import sqlite3
from contextlib import closing

import pytest

from holdfast.control.store import image
from holdfast.control.store.batches import insertions
from holdfast.control.store.commands import Change, Key
from holdfast.control.store.write_behind import SavedStateMeta


def test_statement_ranges_cover_all_rows_and_have_few_sizes() -> None:
    sizes = set()
    for count in range(3_000):
        ranges = list(insertions.statement_ranges(count))
        assert [index for start, end in ranges for index in range(start, end)] == list(range(count))
        sizes |= {end - start for start, end in ranges}
    assert max(sizes) == insertions.ROWS_MAX
    assert len(sizes) == 35  # 1 … 31, and 32, 64, 128 and 256


def test_few_rows_are_one_statement() -> None:
    counts = range(1, insertions.SINGLE_STATEMENT_ROWS)
    assert all(len(list(insertions.statement_ranges(count))) == 1 for count in counts)
    assert insertions.insert_statement("t", 2, 2) == "INSERT INTO t VALUES (?, ?), (?, ?)"


def creation(revision: int, namespace: str = "x") -> Change:
    """Return the creation of an object in a commit that ends at revision 200."""
    key = Key("pods", namespace, f"pod-{revision}")
    return Change(revision, key, b"%d" % revision, None, revision, 0, 200)


# An update and then the deletion of the object that was created at revision 7.
REPLACED = creation(130)._replace(key=creation(7).key, previous=b"7", created=7, replaced=7)
DELETED = creation(131)._replace(
    key=creation(7).key, value=None, previous=b"130", created=7, replaced=130
)
# An object that is new to the store, but keeps an earlier creation revision.
RESTORED = creation(140)._replace(created=3)
MANY = [creation(revision) for revision in range(1, 101)]


@pytest.mark.parametrize(
    "changes",
    [
        [],
        [creation(1)],
        MANY,
        [*MANY, creation(110, "y"), creation(111)],
        [*MANY, REPLACED, DELETED],
        [*MANY, RESTORED],
        [RESTORED],
        [*MANY, REPLACED._replace(value=bytes(1 << 20))],
    ],
)
def test_changes_round_trip(changes: list[Change]) -> None:
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as connection:
        image.create(connection, SavedStateMeta("c", 1))
        insertions.insert_changes(connection, changes)
        assert image.read_history(connection, 0, 1_000) == changes


def test_prepared_statements_do_not_keep_large_rows(tmp_path) -> None:
    used_bytes = ctypes.CDLL(getattr(_sqlite3, "__file__", None)).sqlite3_memory_used
    large = (creation(revision)._replace(value=bytes(100_000)) for revision in range(1, 200))
    with closing(sqlite3.connect(tmp_path / "store.db", isolation_level=None)) as connection:
        connection.executescript("PRAGMA cache_size = 10; PRAGMA synchronous = OFF")
        image.create(connection, SavedStateMeta("c", 1))
        before = used_bytes()
        for count in range(1, 12):
            insertions.insert_changes(connection, [next(large) for _ in range(count)])
        assert used_bytes() - before < 500_000
