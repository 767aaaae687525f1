"""Tests for the encoding of the store's log entries: round trips and invalid input."""

from __future__ import annotations

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.control.store import records
from holdfast.control.store.batches.columns import WRITES_MIN
from holdfast.control.store.commands import (
    Commit,
    CommitResult,
    Compact,
    Compare,
    HashCheck,
    Key,
    StoreWrite,
    StoreWriteOutcome,
    WriteRejection,
)
from tests.support.texts import texts

names = texts(8)
keys = st.builds(Key, names, names, names)
revisions = st.integers(-1, 2**63 - 1)
commits = st.builds(
    Commit,
    st.binary(max_size=20),
    st.lists(
        st.builds(StoreWrite, keys, st.none() | st.binary(max_size=40), revisions), max_size=12
    ),
    st.lists(st.builds(Compare, keys, revisions), max_size=3),
    st.booleans(),
    revisions.filter(lambda term: term >= 0),
)
checks = st.builds(HashCheck, revisions, revisions, revisions)
commands = st.lists(commits | checks | st.builds(Compact, revisions), max_size=4)
outcomes = st.builds(
    StoreWriteOutcome, revisions, st.none() | st.sampled_from(WriteRejection), revisions
)
results = st.builds(CommitResult, st.lists(outcomes, max_size=5).map(tuple), revisions)


@given(commands)
def test_entry_round_trips(group: list[records.Command]) -> None:
    """`group` is the list of commands that one log entry holds."""
    assert records.decode(records.encode(group)) == group


@given(results)
def test_result_round_trips(result: CommitResult) -> None:
    assert records.decode_result(records.encode_result(result)) == result


@given(commands, st.data())
def test_truncated_entry_is_rejected(group: list[records.Command], data: st.DataObject) -> None:
    encoded = records.encode(group)
    cut = encoded[: data.draw(st.integers(0, len(encoded) - 1))]
    with pytest.raises(records.RecordError):
        records.decode(cut)


@given(st.binary(max_size=60))
def test_arbitrary_bytes_decode_or_raise_a_record_error(data: bytes) -> None:
    try:
        records.decode(data)
    except records.RecordError as error:
        assert str(error)


def test_batch_in_one_namespace_round_trips() -> None:
    writes = [StoreWrite(Key("pods", "ns", f"pod-{n}"), b"x" * n, n) for n in range(300)]
    [commit] = records.decode(records.encode([Commit(b"id", writes)]))
    assert commit == Commit(b"id", writes, [])


@pytest.mark.parametrize("writes", [WRITES_MIN - 1, WRITES_MIN + 1])
def test_run_lengths_must_match_the_number_of_writes(writes: int) -> None:
    """A run is a series of consecutive writes with the same resource and namespace."""
    batch = [StoreWrite(Key("r", "n", f"{n}"), b"", 0) for n in range(WRITES_MIN)]
    encoded = records.encode([Commit(b"", batch)])
    # The number of runs (1), then the run: its write count, resource length and namespace length.
    run = struct.pack("<IIHH", 1, WRITES_MIN, 1, 1)
    assert encoded.count(run) == 1
    with pytest.raises(records.RecordError):
        records.decode(encoded.replace(run, struct.pack("<IIHH", 1, writes, 1, 1)))


def test_decoded_writes_are_a_sequence() -> None:
    batch = [StoreWrite(Key("r", "n", f"{n}"), b"", n) for n in range(WRITES_MIN)]
    [commit] = records.decode(records.encode([Commit(b"", batch)]))
    assert isinstance(commit, Commit)
    assert (commit.writes[1], list(commit.writes[2:4])) == (batch[1], batch[2:4])
    assert commit.writes == batch
    assert commit.writes != batch[1:]


def test_bytes_after_the_end_are_refused() -> None:
    with pytest.raises(records.RecordError, match="after its end"):
        records.decode(records.encode([Compact(3)]) + b"\0")


def test_chain_checksum_covers_index_term_and_data() -> None:
    links = {
        records.chained_checksum(*link)
        for link in ((1, 2, 3, b"a"), (0, 2, 3, b"a"), (1, 1, 3, b"a"), (1, 2, 4, b"a"),
                     (1, 2, 3, b"b"))
    }  # fmt: skip
    assert len(links) == 5
