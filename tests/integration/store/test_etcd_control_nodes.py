"""Tests for the control node list in a real etcd: propagation, unique names and the CA check.

`engine.controls` is that list, and its `known` holds the records of the control nodes. Its `format`
is the cluster's storage format, from `release.FIRST` (the oldest) to `release.KNOWN` (the newest
that this program supports).
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import pytest

from holdfast.api import build_info, release
from holdfast.control.store import formats
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from holdfast.control.store.engine import FatalStoreError, StoreError
from holdfast.control.store.etcd.control_nodes import (
    CONTROLS_MAX,
    ControlNodeListError,
    read_cluster,
)
from holdfast.control.store.etcd.engine import EtcdEngine
from holdfast.control.store.etcd.target import parse
from holdfast.control.store.etcd.values import ControlNodeList, ControlNodeRecord

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("long_lease")]

A, B = ControlNodeRecord(7, "a", ("a:1",)), ControlNodeRecord(8, "b", ("b:1",))


def new_engine(address: str, control: ControlNodeRecord, ca: str = "ours") -> EtcdEngine:
    engine = EtcdEngine(
        parse(address), new_cluster_id="test", name=control.name, endpoints=control.endpoints
    )
    engine.register(control.id, ca)
    return engine


@asynccontextmanager
async def start_engine(
    address: str, control: ControlNodeRecord, ca: str = "ours"
) -> AsyncIterator[EtcdEngine]:
    engine = new_engine(address, control, ca)
    await engine.start()
    try:
        yield engine
    finally:
        await engine.stop()


async def wait_for_records(engine: EtcdEngine, records: tuple[ControlNodeRecord, ...]) -> None:
    """Wait until the engine's list contains exactly the control nodes `records`."""
    await wait_for_condition(engine, lambda: engine.controls.known == records)


async def wait_for_condition(engine: EtcdEngine, condition: Callable[[], bool]) -> None:
    """Wait until a membership change makes `condition()` true."""
    changed = asyncio.Event()
    engine.on_membership_change(changed.set)
    async with asyncio.timeout(60):
        while not condition():
            changed.clear()
            await changed.wait()


async def test_list_changes_reach_every_control_node(address: str) -> None:
    async with start_engine(address, B) as second:
        assert second.controls == ControlNodeList("ours", (B,), ((B.id, build_info.current()),))
        async with start_engine(address, A) as first:
            assert first.controls.known == (A, B)
            await wait_for_records(second, (A, B))
            assert first.leader is not None
            assert first.leader.name == "b"
            await second.remove_control(A.id)
            assert second.controls.known == (B,)
            await wait_for_records(first, (B,))
            await second.add_control(ControlNodeRecord(9, "c", ()))
            await wait_for_records(first, (B, ControlNodeRecord(9, "c", ())))
    assert (await read_cluster(parse(address))).controls.known == (B, ControlNodeRecord(9, "c", ()))


async def test_the_list_has_the_releases_and_the_format(address: str) -> None:
    async with start_engine(address, A) as first, start_engine(address, B) as second:
        versions = ((A.id, build_info.current()), (B.id, build_info.current()))
        await wait_for_condition(second, lambda: second.controls.releases == versions)
        assert second.controls.format == release.FIRST
        await first.commit(Commit(b"", (StoreWrite(formats.KEY, b"%d" % release.KNOWN, ANY),)))
        await wait_for_condition(second, lambda: second.controls.format == release.KNOWN)


async def test_an_old_format_is_refused_unless_the_control_node_is_alone(address: str) -> None:
    old = release.OLDEST_FORMAT - 1
    async with start_engine(address, A) as first:
        await first.commit(Commit(b"", (StoreWrite(formats.KEY, b"%d" % old, ANY),)))
    with pytest.raises(FatalStoreError, match=f"has data format {old}, .*upgrade finish"):
        await new_engine(address, B).start()
    assert (await read_cluster(parse(address))).controls.known == (A,)
    async with start_engine(address, A) as first:
        await first.add_control(B)
    with pytest.raises(FatalStoreError, match=f"has data format {old}, "):
        await new_engine(address, A).start()


async def test_a_format_that_is_not_known_is_refused(
    address: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    newer = release.KNOWN + 1
    with monkeypatch.context() as patch:
        patch.setattr(release, "KNOWN", newer)
        async with start_engine(address, A) as first:
            await first.commit(Commit(b"", (StoreWrite(formats.KEY, b"%d" % newer, ANY),)))
            await wait_for_condition(first, lambda: first.controls.format == newer)
    with pytest.raises(FatalStoreError, match=f"has format {newer}, .* supports formats 1 to"):
        await new_engine(address, A).start()


async def test_restarted_node_may_change_its_endpoints(address: str) -> None:
    async with start_engine(address, A):
        pass
    moved = A._replace(endpoints=("a:2",))
    async with start_engine(address, moved) as restarted:
        assert restarted.controls.known == (moved,)


async def test_concurrent_additions_are_all_kept(address: str) -> None:
    records = [ControlNodeRecord(number, f"c{number}", ()) for number in range(1, CONTROLS_MAX)]
    async with start_engine(address, A) as engine:
        await asyncio.gather(*(engine.add_control(record) for record in records))
        assert {record.id for record in engine.controls.known} == {
            A.id,
            *(record.id for record in records),
        }


@pytest.mark.parametrize(
    ("control", "ca_fingerprint", "message"),
    [(B._replace(name="a"), "ours", 'is called "a"'), (B, "theirs", "a different CA")],
)
async def test_duplicate_name_or_different_ca_prevents_start(
    address: str, control: ControlNodeRecord, ca_fingerprint: str, message: str
) -> None:
    async with start_engine(address, A) as first:
        with pytest.raises(ControlNodeListError, match=message):
            await new_engine(address, control, ca_fingerprint).start()
        assert first.controls.known == (A,)


async def test_duplicate_control_node_makes_the_first_one_fail(address: str) -> None:
    """The same data directory is started on two machines."""
    async with start_engine(address, B), start_engine(address, A) as first:
        duplicate = A._replace(endpoints=("elsewhere:1",))
        async with start_engine(address, duplicate), asyncio.timeout(60):
            with pytest.raises(FatalStoreError, match='called "a" was started'):
                await first.until_failed()


async def test_cluster_missing_from_etcd_is_not_recreated(address: str) -> None:
    assert (await read_cluster(parse(address))).cluster_id == ""
    engine = EtcdEngine(parse(address), new_cluster_id="", cluster_id="test")
    with pytest.raises(StoreError, match="holds no cluster under"):
        await engine.start()
    assert (await read_cluster(parse(address))).cluster_id == ""
