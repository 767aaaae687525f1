"""Tests for `Unstable`, which holds the entries and snapshot that are not yet in storage."""

from collections import deque

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.control.raft.errors import RaftPanic
from holdfast.control.raft.log.unstable import Unstable
from holdfast.control.raft.log.view import RaftLogView
from holdfast.control.raft.messages import NO_LIMIT, RaftEntry, RaftSnapshot
from holdfast.control.raft.storage import MemoryStorage

ACTIONS = st.tuples(st.sampled_from(["overwrite", "restart", "take", "finish"]), st.integers(0, 4))


def finish(log, snapshot, entries):
    if snapshot:
        log.storage.apply_snapshot(snapshot)
        log.unstable.snapshot_written(snapshot.index)
    if entries:
        log.storage.append(entries)
        log.unstable.entries_written(entries[-1].index, entries[-1].term)


@settings(max_examples=200)
@given(st.lists(ACTIONS, min_size=10, max_size=30))
def test_the_log_reads_like_a_list_however_far_storage_lags(actions):
    log, writes = RaftLogView(MemoryStorage()), deque()
    base, model = RaftSnapshot(), []
    for term, (action, number) in enumerate(actions, 1):
        if action == "overwrite":
            del model[max(len(model) - number, 0) :]
            model += [RaftEntry(base.index + len(model) + step, term) for step in (1, 2, 3)]
            log.unstable.overwrite(model[-3:])
        elif action == "restart":
            base, model = RaftSnapshot(base.index + 1 + number, term), []
            log.unstable.restart(base)
        elif action == "take":
            writes.append(log.unstable.take_write())
            assert log.unstable.take_write() == (None, ())
        elif writes:
            finish(log, *writes.popleft())
        assert list(log.entries(log.first_index(), NO_LIMIT)) == model
        terms = {item.index: item.term for item in (base, *model)}
        assert all(log.term(index) == terms.get(index) for index in range(max(terms) + 3))
    for write in (*writes, log.unstable.take_write()):
        finish(log, *write)
    assert (log.unstable.snapshot, log.unstable.entries) == (None, [])
    assert list(RaftLogView(log.storage).entries(base.index + 1, NO_LIMIT)) == model


def test_a_write_in_progress_is_not_changed():
    unstable = Unstable(5)
    unstable.overwrite([RaftEntry(5, 1), RaftEntry(6, 1)])
    _, first = unstable.take_write()
    unstable.overwrite([RaftEntry(6, 2)])
    assert [entry.term for entry in first] == [1, 1]
    assert unstable.take_write() == (None, [RaftEntry(6, 2)])


def test_a_gap_panics():
    with pytest.raises(RaftPanic, match="gap"):
        Unstable(5).overwrite([RaftEntry(6, 1)])
