"""Tests for `EtcdEngine` on a real etcd: the conformance suite and etcd-specific behaviour.

Each etcd revision spans `CHANGES_MAX` of the store's revisions, one for each change that an etcd
transaction can hold.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from holdfast.api.etcd.v1 import etcd_pb2 as etcd
from holdfast.control.store.commands import ABSENT, Change
from holdfast.control.store.engine import (
    ExpiredError,
    FatalStoreError,
    NotLeaderError,
    StoreError,
)
from holdfast.control.store.etcd import history
from holdfast.control.store.etcd.connection import EtcdClient
from holdfast.control.store.etcd.engine import EtcdEngine, EtcdLeaderState
from holdfast.control.store.etcd.layout import EtcdLayout
from holdfast.control.store.etcd.revisions import CHANGES_MAX
from holdfast.control.store.etcd.target import EtcdTarget, parse
from holdfast.control.store.etcd.transactions import put_op as etcd_put
from tests.control.store.conformance import (
    PODS,
    Conformance,
    RecordingListener,
    atomic,
    batch,
    drop,
    key,
    put,
)

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("long_lease")]


@pytest.fixture
def listener() -> RecordingListener:
    """Return a listener that records the changes that the engine reports."""
    return RecordingListener()


@pytest.fixture
async def engine(address: str, listener: RecordingListener) -> AsyncIterator[EtcdEngine]:
    engine = EtcdEngine(parse(address), new_cluster_id="test")
    engine.listen(listener)
    await engine.start()
    yield engine
    await engine.stop()


class TestEtcdEngine(Conformance):
    """The conformance suite, run on `EtcdEngine`."""


@asynccontextmanager
async def start_engine(
    address: str, name: str, *listeners: RecordingListener
) -> AsyncIterator[EtcdEngine]:
    engine = EtcdEngine(parse(address), new_cluster_id="other", name=name, endpoints=(f"{name}:1",))
    for listener in listeners:
        engine.listen(listener)
    await engine.start()
    try:
        yield engine
    finally:
        await engine.stop()


async def write_externally(address: str, *operations: etcd.RequestOp) -> None:
    """Write to the same etcd as another program would."""
    connection = EtcdClient(parse(address))
    request = etcd.TxnRequest(success=operations)
    await connection.call(lambda member: member.kv.Txn, request)
    await connection.close()


async def test_state_survives_a_restart(engine: EtcdEngine, address: str) -> None:
    commit = batch(put("a"), put("b"), commit_id=b"0123456789abcdef")
    first = await engine.commit(commit)
    await engine.commit(batch(drop("b"), put("a", b"w")))
    await engine.commit(batch(put("a", expect=ABSENT), commit_id=b"refused"))
    await engine.compact(first.revision)
    rows, revision, before = engine.rows(PODS), engine.revision, engine.status()
    history = await engine.history(first.revision, 100)
    await engine.stop()
    listener = RecordingListener()
    async with start_engine(address, "control-2", listener) as restarted:
        assert (restarted.rows(PODS), restarted.revision) == (rows, revision)
        assert await restarted.history(first.revision, 100) == history
        after = restarted.status()
        assert after.term > before.term
        assert after._replace(term=0, database_bytes=0) == before._replace(term=0, database_bytes=0)
        assert [change.key for change in listener.changes] == [row.key for row in rows]
        assert await restarted.commit(commit) == first
        assert restarted.revision == revision


async def test_follower_replicates_and_redirects_writes(
    engine: EtcdEngine, address: str, listener: RecordingListener
) -> None:
    follower_listener = RecordingListener()
    async with start_engine(address, "control-2", follower_listener) as follower:
        assert not follower.status().leader
        assert follower.status().term == engine.status().term
        await engine.commit(atomic(put("a"), put("b")))
        await engine.commit(batch(*(put(f"n{n}") for n in range(300)), drop("a")))
        assert await follower.barrier() == engine.revision
        assert follower_listener.commits == listener.commits
        assert follower.rows(PODS) == engine.rows(PODS)
        with pytest.raises(NotLeaderError, match="control-1 is the leader") as refused:
            await follower.commit(batch(put("c")))
        assert refused.value.endpoints == ()
        with pytest.raises(NotLeaderError):
            await follower.compact(1)


async def test_a_stopping_leader_transfers_leadership_immediately(
    engine: EtcdEngine, address: str
) -> None:
    commit = batch(put("a"), commit_id=b"0123456789abcdef")
    first = await engine.commit(commit)
    old_term = engine.status().term
    async with start_engine(address, "control-2") as second:
        elected = asyncio.Event()

        def on_leadership_change(state: EtcdLeaderState) -> None:
            assert state.leads == bool(second.status().leader)
            elected.set()

        second.watch(on_leadership_change)
        await engine.stop()
        async with asyncio.timeout(60):  # Half of the lease, which must not have to expire.
            await elected.wait()
        assert second.status().term > old_term
        assert await second.commit(commit) == first
        ((late_outcome,), _) = await second.commit(batch(put("b"), term=old_term))
        assert late_outcome.rejection == "term"
        ((current_outcome,), _) = await second.commit(batch(put("b"), term=second.status().term))
        assert current_outcome.rejection is None


async def test_writes_outside_the_prefix_only_advance_revisions(
    engine: EtcdEngine, address: str, listener: RecordingListener
) -> None:
    await engine.commit(batch(put("a")))
    before = engine.revision
    await write_externally(address, etcd_put(b"/somebody/else", b"x"))
    assert engine.revision == before
    await engine.commit(batch(put("b")))
    assert engine.revision > before + CHANGES_MAX
    assert [change.key.name for change in await engine.history(0, 10)] == ["a", "b"]
    assert await engine.page(PODS, "", before + CHANGES_MAX, None, 9) == engine.rows(PODS)[:1]


@pytest.mark.parametrize("deleted", [True, False])
async def test_external_write_to_the_prefix_is_fatal(
    engine: EtcdEngine, address: str, deleted: bool
) -> None:
    await engine.commit(batch(put("a")))
    etcd_key = EtcdLayout(parse(address).prefix).object(key("a"))
    delete = etcd.RequestOp(request_delete_range=etcd.DeleteRangeRequest(key=etcd_key))
    await write_externally(address, delete if deleted else etcd_put(etcd_key, b"mine"))
    async with asyncio.timeout(60):
        with pytest.raises(FatalStoreError, match=r"pods.*a was changed by another program"):
            await engine.until_failed()
    with pytest.raises(StoreError, match="another program"):
        await engine.commit(batch(put("b")))
    if not deleted:
        with pytest.raises(FatalStoreError, match="a is not a valid stored object"):
            await EtcdEngine(parse(address), new_cluster_id="x").start()


async def test_wrong_or_missing_cluster_is_rejected(engine: EtcdEngine, address: str) -> None:
    with pytest.raises(FatalStoreError, match=r"holds cluster test under .*, not mine"):
        await EtcdEngine(parse(address), new_cluster_id="", cluster_id="mine").start()
    with pytest.raises(StoreError, match="holds no cluster under /nobody"):
        target = EtcdTarget(parse(address).hosts, prefix="nobody")
        await EtcdEngine(target, new_cluster_id="").start()


async def test_pages_and_history_inside_a_commit(
    engine: EtcdEngine, listener: RecordingListener
) -> None:
    await engine.commit(batch(*(put(f"p{n}") for n in range(6))))
    await engine.commit(atomic(drop("p1"), put("p2", b"w"), put("q"), drop("p4"), put("a")))
    end = engine.revision
    await engine.commit(batch(drop("q")))
    (*_, commit, _last) = listener.commits
    state = {row.key: row for row in await engine.page(PODS, "", commit[0].revision - 1, None, 99)}
    for change in commit:
        _apply_change(state, change)
        expected = [state[item] for item in sorted(state)]
        assert [row.key for row in await engine.page(PODS, "", change.revision, None, 99)] == [
            row.key for row in expected
        ]
        rest = [item for item in commit if item.revision > change.revision]
        assert await engine.history(change.revision, len(rest)) == rest
        assert [row.key for row in await engine.page(PODS, "", change.revision, key("p0"), 3)] == [
            row.key for row in expected if row.key > key("p0")
        ][:3]
    assert commit[-1].revision == end


def _apply_change(state: dict[object, object], change: Change) -> None:
    """Apply a change to `state`, which maps each key to its latest change."""
    state.pop(change.key, None)
    if change.value is not None:
        state[change.key] = change


async def test_revisions_compacted_by_etcd_itself_are_expired(
    engine: EtcdEngine, address: str
) -> None:
    for n in range(5):
        await engine.commit(batch(put("a", b"%d" % n)))
    revisions = [change.revision for change in await engine.history(0, 9)]
    connection = EtcdClient(parse(address))
    compact = etcd.CompactionRequest(revision=revisions[3] // CHANGES_MAX)
    await connection.call(lambda member: member.kv.Compact, compact)
    await connection.close()
    with pytest.raises(ExpiredError, match="compacted"):
        await engine.page(PODS, "", revisions[0], None, 9)
    async with start_engine(address, "control-2") as second:
        with pytest.raises(ExpiredError, match="compacted"):
            await second.history(revisions[0], 9)
        assert [entry.revision for entry in await second.history(revisions[3], 9)] == revisions[4:]


async def test_history_read_from_etcd_matches_what_listeners_received(
    engine: EtcdEngine, address: str, listener: RecordingListener, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "PIECE_CHANGES", 50)
    for n in range(5):
        await engine.commit(batch(*(put(f"n{n}-{k}") for k in range(40)), put("a", b"%d" % n)))
        await engine.commit(batch(drop(f"n{n}-0"), drop("a")))
    async with start_engine(address, "control-2") as second:
        await engine.commit(batch(put("late")))
        await second.barrier()
        for limit in (7, 64, 1000):
            changes: list[Change] = []
            while page := await second.history(changes[-1].revision if changes else 0, limit):
                assert len(page) <= limit
                changes += page
            assert changes == listener.changes
        start_points = [change.revision for change in listener.changes][3:200:41]
        for after, changes in zip(
            start_points,
            await asyncio.gather(*(second.history(after, 90) for after in start_points)),
            strict=True,
        ):
            assert changes == [entry for entry in listener.changes if entry.revision > after][:90]


async def test_history_beyond_the_in_memory_tail_is_read_from_etcd(
    engine: EtcdEngine, listener: RecordingListener, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(history, "TAIL_CHANGES_MAX", 10)
    for n in range(8):
        await engine.commit(atomic(put("a", b"%d" % n), put(f"n{n}"), put("b")))
    assert await engine.history(0, 100) == listener.changes
    for change in listener.changes:
        expected = [entry for entry in listener.changes if entry.revision > change.revision]
        assert await engine.history(change.revision, 100) == expected


async def test_megabyte_values_work_and_oversized_values_are_rejected(engine: EtcdEngine) -> None:
    large = random.Random(1).randbytes(1 << 20)
    writes = [put(f"n{n}", large) for n in range(5)]
    result = await engine.commit(batch(*writes))
    assert all(outcome.rejection is None for outcome in result.outcomes)
    with pytest.raises(StoreError, match="rejects a request of this size"):
        await engine.commit(batch(put("huge", large * 2)))
    after = await engine.commit(batch(put("after")))
    assert after.outcomes[0].rejection is None
    assert len(await engine.history(0, 100)) == 6
    assert {row.value for row in await engine.page(PODS, "", engine.revision, None, 9)} == {
        large,
        b"v",
    }


async def test_strange_names_keep_their_order(engine: EtcdEngine) -> None:
    names = ["a", "a-b", "a/b", "a\0b", "a\x01b", "a\x01", "a.b", "ä", "\0", "a\0"]
    await engine.commit(
        batch(*(put(name, namespace=namespace) for name in names for namespace in names))
    )
    rows = engine.rows(PODS)
    assert [row.key for row in rows] == sorted(row.key for row in rows)
    assert await engine.page(PODS, "", engine.revision, None, 1000) == rows
    rows_in_a = [row for row in rows if row.key.namespace == "a"]
    assert await engine.page(PODS, "a", engine.revision, None, 1000) == rows_in_a


async def test_unreachable_etcd_is_named_in_the_error(address: str) -> None:
    with pytest.raises(StoreError, match=r"etcd at 127\.0\.0\.1:1 does not answer"):
        await EtcdEngine(parse("etcd://127.0.0.1:1"), new_cluster_id="x").start()


async def test_unreachable_member_is_skipped(address: str) -> None:
    address_with_dead_member = address.replace("etcd://", "etcd://127.0.0.1:1,")
    async with start_engine(address_with_dead_member, "control-1") as engine:
        await engine.commit(batch(put("a")))
