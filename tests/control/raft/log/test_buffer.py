"""Tests for `WriteBuffer`, which holds the entries and snapshot that are not yet in storage."""

from collections import deque

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.log.buffer import WriteBuffer
from holdfast.control.raft.log.log import RaftLog
from holdfast.control.raft.messages import NO_LIMIT, RaftEntry, RaftSnapshot
from holdfast.control.raft.storage import MemoryStorage

ACTIONS = st.tuples(st.sampled_from(["put", "snapshot", "issue", "finish"]), st.integers(0, 4))


def finish(log, write):
    if write.snapshot:
        log.storage.apply_snapshot(write.snapshot)
    log.storage.append(write.entries)
    assert log.unstable.finish(write.number) == write.snapshot


def contents(log):
    return list(log.slice(log.first_index(), log.last_index() + 1, NO_LIMIT))


@settings(max_examples=200)
@given(st.lists(ACTIONS, min_size=10, max_size=30))
def test_the_log_reads_like_a_list_however_far_storage_lags(actions):
    log, writes = RaftLog(MemoryStorage()), deque()
    base, model = RaftSnapshot(), []
    for step, (action, number) in enumerate(actions):
        if action == "put":
            del model[max(len(model) - number, 0) :]
            term = 1 + step % 2  # Replaced entries often come back.
            model += [RaftEntry(base.index + len(model) + offset, term) for offset in (1, 2, 3)]
            log.unstable.put(model[-3:])
        elif action == "snapshot":
            base, model = RaftSnapshot(base.index + 1 + number, 3), []
            log.unstable.put_snapshot(base)
        elif action == "issue":
            writes.append(log.unstable.issue())
        elif writes:
            finish(log, writes.popleft())
        assert contents(log) == model
        terms = {item.index: item.term for item in (base, *model)}
        assert all(log.term(index) == terms.get(index) for index in range(max(terms) + 3))
    for write in (*writes, log.unstable.issue()):
        finish(log, write)
    assert (log.unstable.snapshot, log.unstable.entries) == (None, [])
    assert contents(RaftLog(log.storage)) == model


def test_a_write_in_progress_is_not_changed():
    buffer = WriteBuffer(5)
    buffer.put([RaftEntry(5, 1), RaftEntry(6, 1)])
    first = buffer.issue()
    buffer.put([RaftEntry(6, 2)])
    assert [entry.term for entry in first.entries] == [1, 1]
    assert buffer.issue().entries == [RaftEntry(6, 2)]
    buffer.finish(first.number)
    assert buffer.entries == [RaftEntry(6, 2)]


def test_a_gap_panics():
    with pytest.raises(RaftPanic, match="gap"):
        WriteBuffer(5).put([RaftEntry(6, 1)])
