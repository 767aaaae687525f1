"""Tests for `RaftLog`: reads across storage and unstable entries, and commit and apply indexes."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.control.raft.errors import CompactedError, RaftPanic
from holdfast.control.raft.log.log import RaftLog
from holdfast.control.raft.messages import (
    NO_LIMIT,
    EntryType,
    RaftEntry,
    RaftSnapshot,
    entries_size,
    limit_size,
)
from holdfast.control.raft.storage import MemoryStorage


def log_of(*terms: int, stable: int, compacted: int = 0, limit: int = NO_LIMIT) -> RaftLog:
    """Return a log in which entry i+1 has the term `terms[i]`.

    The first `stable` entries are in storage, and the first `compacted` of those are dropped.
    `limit` is the maximum size in bytes of the entries that are being applied at one time.
    """
    storage = MemoryStorage()
    entries = [RaftEntry(i, term, data=b"x" * (i % 3)) for i, term in enumerate(terms, 1)]
    storage.append(entries[:stable])
    if compacted:
        storage.compact(compacted)
    log = RaftLog(storage, limit)
    log.merge(entries[stable:])
    return log


@settings(max_examples=50)
@given(
    st.lists(st.integers(1, 4), min_size=1, max_size=12).map(sorted),
    st.data(),
)
def test_reads_match_a_plain_list_for_any_unstable_offset(
    terms: list[int], data: st.DataObject
) -> None:
    stable = data.draw(st.integers(0, len(terms)))
    compacted = data.draw(st.integers(0, stable))
    log = log_of(*terms, stable=stable, compacted=compacted)
    assert log.first_index() == compacted + 1
    assert log.last_index() == len(terms)
    for index in range(len(terms) + 3):
        in_range = compacted <= index <= len(terms)
        expected = 0 if index == 0 else (terms[index - 1] if in_range else None)
        assert log.term(index) == (expected if in_range else None)
    all_entries = [RaftEntry(i, t, data=b"x" * (i % 3)) for i, t in enumerate(terms, 1)]
    lo = data.draw(st.integers(compacted + 1, len(terms) + 1))
    hi = data.draw(st.integers(lo, len(terms) + 1))
    limit = data.draw(st.integers(0, 60) | st.just(NO_LIMIT))
    assert list(log.slice(lo, hi, limit)) == list(limit_size(all_entries[lo - 1 : hi - 1], limit))


def test_unstable_entries_may_overlap_storage() -> None:
    log = log_of(1, 1, 1, 1, stable=4)
    log.merge([RaftEntry(3, 2)])
    assert log.last_index() == 3
    assert [log.term(i) for i in range(6)] == [0, 1, 1, 2, None, None]
    assert [e.term for e in log.slice(1, log.last_index() + 1, NO_LIMIT)] == [1, 1, 2]


def test_compacted_or_missing_entries_raise_an_error() -> None:
    log = log_of(1, 1, 1, stable=3, compacted=2)
    with pytest.raises(CompactedError):
        log.slice(2, 3, NO_LIMIT)
    assert not log.slice(4, 4, NO_LIMIT)
    with pytest.raises(RaftPanic):
        log.slice(3, 5, NO_LIMIT)
    with pytest.raises(RaftPanic):
        log.slice(4, 3, NO_LIMIT)


def test_a_storage_that_lost_entries_panics() -> None:
    log = log_of(1, 1, stable=2)
    log.storage = MemoryStorage()
    with pytest.raises(RaftPanic):
        log.slice(1, 3, NO_LIMIT)


@pytest.mark.parametrize(
    ("after", "terms", "result", "written"),
    [
        (3, [], [1, 2, 3], []),
        (3, [4, 4], [1, 2, 3, 4, 4], [4, 5]),
        (0, [1, 2], [1, 2, 3], []),  # A delayed duplicate.
        (0, [1, 2, 3, 3], [1, 2, 3, 3], [4]),
        (1, [2, 4], [1, 2, 4], [3]),
        (1, [4], [1, 4], [2]),
    ],
)
def test_merge_writes_only_what_differs(after, terms, result, written) -> None:
    log = log_of(1, 2, 3, stable=3)
    log.commit_to(1)
    log.merge([RaftEntry(index, term) for index, term in enumerate(terms, after + 1)])
    assert [entry.term for entry in log.slice(1, log.last_index() + 1, NO_LIMIT)] == result
    assert [entry.index for entry in log.unstable.issue().entries] == written


def test_committed_entries_are_never_replaced() -> None:
    log = log_of(1, 2, 3, stable=3)
    log.commit_to(2)
    with pytest.raises(RaftPanic, match="conflicts"):
        log.merge([RaftEntry(2, 4)])
    with pytest.raises(RaftPanic, match="lost"):
        log.commit_to(4)
    log.commit_to(1)
    assert log.committed == 2


@pytest.mark.parametrize(
    ("index", "term", "expected"),
    [(5, 9, 5), (5, 3, 4), (4, 2, 3), (5, 1, 1), (9, 9, 5), (0, 5, 0)],
)
def test_the_last_index_without_a_later_term(index: int, term: int, expected: int) -> None:
    # Of the two compacted entries, only the term of index 2 is still known.
    log = log_of(1, 2, 2, 3, 4, stable=4, compacted=2)
    assert log.last_up_to(index, term) == expected


def test_dispatch_respects_the_size_limit() -> None:
    log = log_of(*[1] * 6, stable=6, limit=20)
    log.commit_to(6)
    indexes = []
    while entries := log.dispatch():
        size = entries_size(entries)
        assert size <= 20
        assert not log.dispatch()  # the rest did not fit
        log.mark_applied(entries[-1].index)
        indexes += [entry.index for entry in entries]
    assert indexes == [1, 2, 3, 4, 5, 6]
    assert log.apply_window.used_bytes == 0


def test_only_durable_entries_are_applied() -> None:
    log = log_of(1, 1, 1, stable=1)
    log.commit_to(3)
    assert [e.index for e in log.dispatch()] == [1]
    write = log.unstable.issue()
    assert not log.dispatch()
    log.storage.append(write.entries)
    log.unstable.finish(write.number)
    assert [e.index for e in log.dispatch()] == [2, 3]


def test_no_entries_are_applied_while_a_snapshot_is_pending() -> None:
    log = log_of(1, 1, stable=2)
    log.restore(RaftSnapshot(5, 2))
    assert (log.committed, log.first_index(), log.last_index()) == (5, 6, 5)
    assert log.dispatch() == ()
    assert log.term(5) == 2


def test_the_applied_index_never_decreases() -> None:
    log = log_of(1, 1, 1, stable=3)
    log.commit_to(2)
    log.mark_applied(2)
    log.mark_applied(1)
    assert log.applied == log.dispatched == 2


def test_an_entry_above_the_size_limit_is_applied_alone() -> None:
    log = log_of(1, 1, stable=2, limit=1)
    log.commit_to(1)
    (first,) = log.dispatch()
    log.commit_to(2)
    assert log.dispatch() == ()
    log.mark_applied(first.index)
    assert [entry.index for entry in log.dispatch()] == [2]


def test_only_committed_conf_changes_count_as_unapplied() -> None:
    log = log_of(1, 1, stable=2, limit=1)
    log.merge([RaftEntry(3, 1, EntryType.CONF_CHANGE_V2), RaftEntry(4, 1)])
    assert not log.has_unapplied_conf_change()
    log.commit_to(2)
    assert not log.has_unapplied_conf_change()
    log.commit_to(4)
    assert log.has_unapplied_conf_change()
    log.mark_applied(3)
    assert not log.has_unapplied_conf_change()
