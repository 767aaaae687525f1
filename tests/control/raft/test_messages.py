"""Tests for Raft entry sizes, size limits and the encoding of configuration changes."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.control.raft.messages import (
    NO_LIMIT,
    ConfChange,
    ConfChangeSingle,
    ConfChangeTransition,
    ConfChangeType,
    ConfChangeV2,
    EntryType,
    RaftEntry,
    decode_conf_change,
    encode_conf_change,
    entries_size,
    limit_size,
    payload_size,
)

ids = st.integers(0, 2**64 - 1)
singles = st.builds(ConfChangeSingle, st.sampled_from(ConfChangeType), ids)
v1 = st.builds(ConfChange, st.sampled_from(ConfChangeType), ids, st.binary(max_size=20))
v2 = st.builds(
    ConfChangeV2,
    st.sampled_from(ConfChangeTransition),
    st.lists(singles, max_size=5).map(tuple),
    st.binary(max_size=20),
)


@pytest.mark.parametrize(
    ("entry", "size"),
    [
        (RaftEntry(), 4),
        (RaftEntry(127, 127), 4),
        (RaftEntry(128, 1), 5),
        (RaftEntry(2**64 - 1, 2**64 - 1), 22),
        (RaftEntry(1, 1, data=b"x"), 7),
        (RaftEntry(1, 1, data=b"x" * 128), 135),
        (RaftEntry(1, 1, EntryType.CONF_CHANGE), 6),
    ],
)
def test_an_entry_has_the_size_of_its_protobuf_encoding(entry: RaftEntry, size: int) -> None:
    assert entry.size == size


@settings(max_examples=50)
@given(st.lists(st.binary(max_size=300), max_size=8), st.integers(0, 2000))
def test_a_limit_keeps_the_longest_prefix_that_fits(data: list[bytes], limit: int) -> None:
    entries = [RaftEntry(i, 1, data=payload) for i, payload in enumerate(data)]
    limited = limit_size(entries, limit)
    assert list(limited) == entries[: len(limited)]
    assert len(limited) <= 1 or entries_size(limited) <= limit
    assert len(limited) == len(entries) or entries_size(entries[: len(limited) + 1]) > limit
    assert bool(limited) == bool(entries)
    assert limit_size(entries, NO_LIMIT) == entries
    assert payload_size(entries) == sum(map(len, data))


@settings(max_examples=50)
@given(v1 | v2)
def test_conf_changes_round_trip(change: ConfChange | ConfChangeV2) -> None:
    entry = encode_conf_change(change)
    assert decode_conf_change(entry) == change
    assert decode_conf_change(RaftEntry()) is None


@settings(max_examples=50)
@given(st.sampled_from(EntryType), st.binary(max_size=40))
def test_arbitrary_bytes_decode_or_raise_value_error(kind: EntryType, data: bytes) -> None:
    try:
        decode_conf_change(RaftEntry(type=kind, data=data))
    except ValueError as error:
        assert str(error)


@settings(max_examples=50)
@given(v2, st.integers(0, 30))
def test_truncated_conf_change_is_rejected(change: ConfChangeV2, keep: int) -> None:
    data = change._replace(context=b"").encode()
    if 0 < keep < len(data):
        with pytest.raises(ValueError, match="configuration change"):
            ConfChangeV2.decode(data[:keep])


@pytest.mark.parametrize("node", [-1, 2**64])
def test_ids_out_of_range_are_refused(node: int) -> None:
    with pytest.raises(ValueError, match="64-bit"):
        ConfChange(ConfChangeType.ADD_NODE, node).encode()


ADD_VOTER = ConfChangeSingle(ConfChangeType.ADD_NODE, 1)
AUTO, IMPLICIT, EXPLICIT = ConfChangeTransition


@pytest.mark.parametrize(
    ("change", "enters", "auto", "leaves"),
    [
        (ConfChangeV2(), False, True, True),
        (ConfChangeV2(context=b"x"), False, True, True),
        (ConfChangeV2(AUTO, (ADD_VOTER,)), False, True, False),
        (ConfChangeV2(AUTO, (ADD_VOTER, ADD_VOTER)), True, True, False),
        (ConfChangeV2(IMPLICIT, (ADD_VOTER,)), True, True, False),
        (ConfChangeV2(EXPLICIT, (ADD_VOTER,)), True, False, False),
        (ConfChangeV2(EXPLICIT), True, False, False),
        (ConfChange(ConfChangeType.ADD_NODE, 1, b"x").as_v2(), False, True, False),
    ],
)
def test_joint_transition_properties(
    change: ConfChangeV2, enters: bool, auto: bool, leaves: bool
) -> None:
    assert (change.enters_joint, change.leaves_joint) == (enters, leaves)
    assert change.auto_leave is auto
    assert change.as_v2() is change


def test_leave_joint_encodes_to_empty_data() -> None:
    assert encode_conf_change(ConfChangeV2()) == RaftEntry(type=EntryType.CONF_CHANGE_V2)
