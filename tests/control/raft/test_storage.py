"""Tests for `MemoryStorage`, the in-memory Raft log."""

from __future__ import annotations

import pytest

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.messages import NO_LIMIT, ConfState, HardState, RaftEntry, RaftSnapshot
from holdfast.control.raft.storage import (
    CompactedError,
    MemoryStorage,
    SnapshotOutOfDateError,
    UnavailableError,
)

CONF = ConfState((1, 2), (3,))


def storage(*terms: int, base: int = 3) -> MemoryStorage:
    """Return a log with a snapshot at the index `base`, followed by entries with these terms."""
    store = MemoryStorage()
    store.apply_snapshot(RaftSnapshot(base, base, CONF))
    store.append([RaftEntry(base + i, term) for i, term in enumerate(terms, 1)])
    return store


def terms(store: MemoryStorage) -> list[int]:
    if store.last_index() < store.first_index():
        return []
    return [e.term for e in store.entries(store.first_index(), store.last_index() + 1, NO_LIMIT)]


def test_empty_storage() -> None:
    store = MemoryStorage()
    assert (store.first_index(), store.last_index(), store.term(0)) == (1, 0, 0)
    assert store.initial_state() == (HardState(), ConfState())
    assert store.snapshot() == RaftSnapshot()
    with pytest.raises(UnavailableError):
        store.entries(1, 1, NO_LIMIT)


@pytest.mark.parametrize(
    ("index", "expected"),
    [(2, CompactedError), (3, 3), (4, 4), (5, 5), (6, UnavailableError)],
)
def test_terms(index: int, expected: int | type[Exception]) -> None:
    store = storage(4, 5)
    if isinstance(expected, int):
        assert store.term(index) == expected
    else:
        with pytest.raises(expected):
            store.term(index)


@pytest.mark.parametrize(
    ("lo", "hi", "limit", "count"),
    [
        (4, 6, NO_LIMIT, 2),
        (4, 7, NO_LIMIT, 3),
        (4, 7, 0, 1),
        (4, 7, 8, 2),
        (4, 7, 7, 1),
        (5, 5, 9, 0),
    ],
)
def test_entries(lo: int, hi: int, limit: int, count: int) -> None:
    """Reading the indexes [lo, hi) within `limit` bytes returns `count` entries of 4 bytes each."""
    assert [e.index for e in storage(4, 5, 6).entries(lo, hi, limit)] == [*range(lo, lo + count)]


def test_entries_out_of_range() -> None:
    with pytest.raises(CompactedError):
        storage(4, 5).entries(3, 5, NO_LIMIT)
    with pytest.raises(RaftPanic):
        storage(4, 5).entries(4, 7, NO_LIMIT)


@pytest.mark.parametrize(
    ("first", "new", "expected"),
    [
        (4, (3, 4, 5), [3, 4, 5]),
        (4, (3, 6, 6, 6), [3, 6, 6, 6]),
        (5, (5,), [3, 5]),
        (7, (6,), [3, 4, 5, 6]),
        (2, (3, 3, 5), [5]),  # The snapshot covers the first two.
        (2, (3,), [3, 4, 5]),
        (3, (), [3, 4, 5]),
    ],
)
def test_append_replaces_conflicting_entries(
    first: int, new: tuple[int, ...], expected: list[int]
) -> None:
    """Entries with the terms `new` are appended at index `first`, leaving the terms `expected`."""
    store = storage(3, 4, 5)
    before = store.entries(4, 7, NO_LIMIT)
    store.append([RaftEntry(first + i, term) for i, term in enumerate(new)])
    assert terms(store) == expected
    assert [e.term for e in before] == [3, 4, 5]


def test_a_gap_panics() -> None:
    with pytest.raises(RaftPanic):
        storage(3).append([RaftEntry(6, 1)])


def test_compacting_keeps_the_term_before_the_first_entry() -> None:
    store = storage(4, 5, 6)
    store.compact(5)
    assert (store.first_index(), store.term(5), terms(store)) == (6, 5, [6])
    store.compact(6)
    assert (store.first_index(), store.last_index(), terms(store)) == (7, 6, [])
    for index, error in ((6, CompactedError), (3, CompactedError), (7, RaftPanic)):
        with pytest.raises(error):
            store.compact(index)


def test_applying_snapshots() -> None:
    store = storage(4, 5)
    for index in (2, 3):
        with pytest.raises(SnapshotOutOfDateError):
            store.apply_snapshot(RaftSnapshot(index, 9))
    store.apply_snapshot(RaftSnapshot(9, 7, ConfState((1,))))
    assert (store.first_index(), store.last_index(), store.term(9)) == (10, 9, 7)


def test_hard_state() -> None:
    store = storage()
    store.set_hard_state(HardState(3, 2, 3))
    assert store.initial_state() == (HardState(3, 2, 3), CONF)
