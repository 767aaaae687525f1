"""Tests for the data stored in etcd: key order, value encoding and the mapping of revisions.

A store revision is made from `main`, the etcd revision of a transaction, and `sub`, the position of
a change within that transaction. The "floor" is the compaction revision.
"""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.control.store.commands import CommitResult, Key, StoreWriteOutcome, WriteRejection
from holdfast.control.store.etcd import values
from holdfast.control.store.etcd.layout import RESULT_SLOTS, EtcdLayout
from holdfast.control.store.etcd.revisions import CHANGES_MAX, GAP, RevisionMap, mapping_after
from tests.support.texts import texts

part = texts(4) | st.text("\0\1\2a/-.", max_size=4)
keys = st.builds(Key, part, part, part)
LAYOUT = EtcdLayout("holdfast")
BIG = st.integers(0, (1 << 62) - 1)
SMALL = st.integers(0, 127)


@given(keys)
def test_keys_round_trip(key: Key) -> None:
    raw = LAYOUT.object(key)
    assert LAYOUT.object_key(raw) == key
    assert LAYOUT.start < raw < LAYOUT.end


@given(keys, keys)
def test_keys_keep_their_order(one: Key, other: Key) -> None:
    assert (one < other) == (LAYOUT.object(one) < LAYOUT.object(other))


@given(keys, keys, st.booleans())
def test_key_range_covers_exactly_the_page(key: Key, start: Key, all_of_them: bool) -> None:
    """The page begins after `start`. If `all_of_them` is true, it spans all namespaces."""
    namespace = "" if all_of_them else start.namespace
    begin, end = LAYOUT.scope(start.resource, namespace, start)
    in_range = begin <= LAYOUT.object(key) < end
    in_scope = key.resource == start.resource and namespace in ("", key.namespace)
    assert in_range == (in_scope and key > start)
    begin, end = LAYOUT.scope(start.resource, namespace, None)
    assert (begin <= LAYOUT.object(key) < end) == in_scope


def test_result_slots_wrap_around() -> None:
    """Transaction results are stored under a ring of RESULT_SLOTS keys."""
    assert LAYOUT.result(5) == LAYOUT.result(5 + RESULT_SLOTS)
    assert len({LAYOUT.result(number) for number in range(RESULT_SLOTS)}) == RESULT_SLOTS


outcomes = st.builds(
    StoreWriteOutcome, st.integers(-128, 1 << 60), st.none() | st.sampled_from(WriteRejection), BIG
)
results = st.lists(
    st.tuples(
        st.binary(max_size=20),
        st.builds(CommitResult, st.lists(outcomes, max_size=5).map(tuple), BIG),
    ),
    max_size=3,
)


@given(SMALL, BIG, BIG, st.binary())
def test_objects_round_trip(sub: int, created: int, revision: int, value: bytes) -> None:
    stored = values.StoredObject(sub, created, revision, value)
    assert values.decode_object(values.encode_object(stored)) == stored


@given(BIG, BIG, BIG, BIG, st.lists(SMALL).map(tuple))
def test_heads_round_trip(
    term: int, number: int, before: int, checksum: int, counts: tuple[int, ...]
) -> None:
    """The head is the record that describes the latest transaction."""
    head = values.TransactionHead(term, number, before, checksum, counts)
    assert values.decode_head(values.encode_head(head)) == head


@given(BIG, results)
def test_results_round_trip(number: int, found: list[tuple[bytes, CommitResult]]) -> None:
    """`found` holds the ID and result of each commit in the transaction `number`."""
    raw = values.encode_results(number, found)
    assert values.decode_results(raw) == (number, found)


@given(texts(), BIG, st.booleans(), st.lists(texts()).map(tuple))
def test_cluster_leader_and_floor_records_round_trip(
    text: str, number: int, moving: bool, endpoints: tuple[str, ...]
) -> None:
    cluster, leader = (
        values.ClusterIdentity(text, number, moving),
        values.LeaderRecord(text, endpoints),
    )
    assert values.decode_cluster(values.encode_cluster(cluster)) == cluster
    assert values.decode_leader(values.encode_leader(leader)) == leader
    assert values.decode_floor(values.encode_floor(number)) == number


@given(
    texts(),
    st.lists(st.builds(values.ControlNodeRecord, BIG, texts(), st.lists(texts()).map(tuple))),
)
def test_control_nodes_round_trip(authority: str, known: list[values.ControlNodeRecord]) -> None:
    """`authority` is the CA's fingerprint, and `known` lists the control nodes."""
    controls = values.ControlNodeList(authority, tuple(known))
    assert values.decode_controls(values.encode_controls(controls)) == controls


DECODERS = (
    values.decode_object, values.decode_head, values.decode_results, values.decode_cluster,
    values.decode_leader, values.decode_floor, values.decode_controls,
)  # fmt: skip


@pytest.mark.parametrize("decode", DECODERS)
@given(raw=st.binary(max_size=60) | st.sampled_from([b"{}", b"[]", b"null", b'{"format": 2}']))
def test_invalid_bytes_raise_value_error(decode: object, raw: bytes) -> None:
    assert callable(decode)
    try:
        decode(raw)
    except ValueError as error:
        # The caller puts the key in front of the message, as in "KEY is malformed".
        assert str(error).startswith("is ")


def test_placeholders_resolve_to_revisions() -> None:
    result = CommitResult(
        (
            StoreWriteOutcome(values.placeholder_revision(0)),
            StoreWriteOutcome(7),
            StoreWriteOutcome(values.placeholder_revision(2)),
        ),
        values.placeholder_revision(2),
    )
    resolved = values.resolve_placeholders(result, lambda sub: 1000 + sub)
    assert resolved == CommitResult(
        (StoreWriteOutcome(1000), StoreWriteOutcome(7), StoreWriteOutcome(1002)), 1002
    )


@given(BIG.map(lambda n: n >> 12), SMALL, st.integers(0, 1 << 30))
def test_revision_mapping_round_trips(main: int, sub: int, steps: int) -> None:
    revisions = RevisionMap(steps * CHANGES_MAX)
    revision = revisions.to_store(main, sub)
    assert (revisions.main(revision), revisions.sub(revision)) == (main, sub)
    assert revisions.to_store(main + 1) > revision


@given(st.integers(1, 1 << 50), st.integers(1, 1 << 40))
def test_migrated_cluster_starts_after_the_revision_gap(revision: int, main: int) -> None:
    revisions = mapping_after(revision, main)
    assert revisions.to_store(main) >= revision + GAP
    assert revisions.offset % CHANGES_MAX == 0
    assert mapping_after(0, main) == RevisionMap()
