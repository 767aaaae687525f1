"""Tests for the watch hub, which delivers the object cache's events to all watchers.

A watch delivers each event once and in order, never splits a commit, can resume at any retained
revision, and sends bookmarks.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from itertools import pairwise
from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import by_resource
from holdfast.api.rpc.v1 import resources_pb2
from holdfast.api.selectors import FieldSelector, parse_fields, parse_labels
from holdfast.api.selectors.fields import FieldSelectorTerm
from holdfast.control.cache import CacheEvent, CacheEventType, CacheWatcher, EventBatch, watcher
from holdfast.control.cache.ring import ChangeRing
from holdfast.control.cache.watcher import DirectOutput
from holdfast.control.store.commands import ANY, Key, StoreWrite
from tests.control.cache.fakes import CachedStore, drop, on_node, open_store, pod, put


@pytest.fixture
async def store(tmp_path: Path) -> AsyncIterator[CachedStore]:
    async with open_store(tmp_path) as cached_store:
        yield cached_store


def describe(batch: EventBatch) -> list[str]:
    return [f"{e.type.name} {e.key.name if e.key else ''}".strip() for e in batch.events]


async def next_batch(watch: CacheWatcher) -> EventBatch:
    async with asyncio.timeout(5):
        return await watch.next()


async def assert_no_events(watch: CacheWatcher) -> None:
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.05):
            await watch.next()


def test_event_type_numbers_match_the_wire_protocol() -> None:
    for type_ in CacheEventType:
        assert int(resources_pb2.EventType.Value(type_.name)) == int(type_)


async def test_watch_starts_with_the_state_and_a_bookmark(store: CachedStore) -> None:
    await store.commit(put(pod("b")), put(pod("a")), put(pod("c"), namespace="other"))
    watch = store.hub.watch("pods", namespace="default")
    batch = await next_batch(watch)
    assert describe(batch) == ["ADDED a", "ADDED b", "BOOKMARK"]
    assert batch.revision == batch.events[-1].revision == 3
    await assert_no_events(watch)
    await store.commit(put(pod("a", node="n")), put(pod("d")), drop("b"))
    assert describe(await next_batch(watch)) == ["MODIFIED a", "ADDED d", "DELETED b"]


async def test_a_large_state_comes_in_bounded_batches(store: CachedStore) -> None:
    await store.commit(*(put(pod(f"{n:04}")) for n in range(1200)))
    watch = store.hub.watch("pods")
    await store.commit(put(pod("later")))
    names: list[str] = []
    batch = EventBatch((), 0)
    while not batch.revision:  # The revision is 0 until the initial state has been sent in full.
        batch = await next_batch(watch)
        assert len(batch.events) <= 501
        names += [event.key.name for event in batch.events if event.key]
    assert names == [f"{n:04}" for n in range(1200)]
    assert describe(await next_batch(watch)) == ["ADDED later"]


async def test_events_on_the_wire(store: CachedStore) -> None:
    watch = store.hub.watch("pods", after=store.cache.revision or 0)
    await next_batch(watch)
    await store.commit(put(pod("a", node="n" * 300)))
    await store.commit(drop("a"))
    batch = await next_batch(watch)
    reply = resources_pb2.WatchReply.FromString(b"".join(e.encoded for e in batch.events))
    assert [(e.type, e.revision) for e in reply.events] == [(1, 1), (3, 2)]
    for event, revision in zip(reply.events, ("1", "2"), strict=True):
        decoded = core.Pod.FromString(event.object)
        assert decoded.metadata.resourceVersion == revision
        assert decoded.spec.nodeName == "n" * 300
    bookmark = resources_pb2.WatchReply.FromString(
        CacheEvent(CacheEventType.BOOKMARK, 300, None, None).encoded
    )
    assert bookmark.events[0] == resources_pb2.WatchEvent(type=4, revision=300)  # type: ignore[arg-type]


async def test_watchers_share_encoded_events(store: CachedStore) -> None:
    watches = [store.hub.watch("pods") for _ in range(3)]
    for watch in watches:
        await next_batch(watch)
    await store.commit(put(pod("a")))
    batches = [await next_batch(watch) for watch in watches]
    assert len({id(batch.events[0].encoded) for batch in batches}) == 1


async def test_a_commit_is_never_split(store: CachedStore) -> None:
    watch = store.hub.watch("pods")
    await next_batch(watch)
    for n in range(30):
        await store.commit(*(put(pod(f"{n}-{index}")) for index in range(40)))
    received = 0
    while received < 1200:
        batch = await next_batch(watch)
        assert len(batch.events) % 40 == 0
        assert batch.revision == batch.events[-1].revision
        received += len(batch.events)


async def test_leaving_and_entering_a_selection(store: CachedStore) -> None:
    watch = store.hub.watch("pods", labels=parse_labels("app=web"))
    await next_batch(watch)
    await store.commit(put(pod("a", app="web")), put(pod("b", app="db")))
    await store.commit(put(pod("a", app="db", now="left")))
    await store.commit(put(pod("b", app="web")))
    await store.commit(drop("a"))
    await store.commit(drop("b"))
    events: list[CacheEvent] = []
    while len(events) < 4:
        events += (await next_batch(watch)).events
    assert describe(EventBatch(tuple(events), 0)) == [
        "ADDED a",
        "DELETED a",
        "ADDED b",
        "DELETED b",
    ]
    last_state = core.Pod.FromString(events[1].object)
    assert last_state.metadata.labels.get("app") == "web"
    assert last_state.metadata.resourceVersion == "3"


async def test_a_node_sees_its_own_pods(store: CachedStore) -> None:
    await store.commit(put(pod("old", node="n1")), put(pod("not", node="n2")))
    watch = store.hub.watch("pods", fields=on_node("n1"))
    assert describe(await next_batch(watch)) == ["ADDED old", "BOOKMARK"]
    await store.commit(put(pod("a")))
    await assert_no_events(watch)
    await store.commit(put(pod("a", node="n1")))
    assert describe(await next_batch(watch)) == ["ADDED a"]
    await store.commit(put(pod("a", node="n2")))
    assert describe(await next_batch(watch)) == ["DELETED a"]
    unbound = store.hub.watch("pods", fields=on_node(""))
    await next_batch(unbound)
    await store.commit(put(pod("b")))
    await store.commit(put(pod("b", node="n1")))
    assert describe(await next_batch(unbound)) == ["ADDED b", "DELETED b"]


# With 4 records, old events come from the store's history. With 1000, all fit in the ring buffer.
@pytest.mark.parametrize("records_max", [4, 1000], ids=["history", "ring"])
async def test_watch_resumes_at_any_revision(tmp_path: Path, records_max: int) -> None:
    async with open_store(tmp_path, records_max=records_max) as store:
        unfiltered = store.hub.watch("pods", after=0)
        await next_batch(unfiltered)
        expected: list[CacheEvent] = []
        for n in range(6):
            await store.commit(put(pod("a", node=f"n{n}")), put(pod(f"b{n}")), put(pod("c")))
            await store.commit(drop(f"b{n}"))
            expected += (await next_batch(unfiltered)).events
        for after in range(1, store.cache.revision):
            watch = store.hub.watch("pods", after=after)
            events: list[CacheEvent] = []
            while not events or events[-1].revision < store.cache.revision:
                events += (await next_batch(watch)).events
            assert [e.encoded for e in events] == [
                e.encoded for e in expected if e.revision > after
            ]
            watch.close()


async def test_a_revision_that_no_control_node_has_reached_is_expired(store: CachedStore) -> None:
    await store.commit(put(pod("a")))
    with pytest.raises(ApiError, match="3 is no part of this cluster's history") as excinfo:
        await next_batch(store.hub.watch("pods", after=3))
    assert excinfo.value.reason == Reason.EXPIRED
    assert excinfo.value.is_history_lost
    with pytest.raises(ApiError) as excinfo:
        store.hub.watch("pods", after=-1)
    assert excinfo.value.reason == Reason.BAD_REQUEST


async def test_watch_from_a_compacted_revision_is_expired(tmp_path: Path) -> None:
    async with open_store(tmp_path, records_max=2) as store:
        for n in range(10):
            await store.commit(put(pod("a", node=f"n{n}")))
        await store.engine.compact(5)
        with pytest.raises(ApiError) as excinfo:
            await next_batch(store.hub.watch("pods", after=4))
        assert excinfo.value.reason == Reason.EXPIRED
        assert len((await next_batch(store.hub.watch("pods", after=5))).events) > 0


async def test_slow_watcher_catches_up_from_history(tmp_path: Path) -> None:
    async with open_store(tmp_path, records_max=10) as store:
        slow = store.hub.watch("pods")
        await next_batch(slow)
        for n in range(100):
            await store.commit(put(pod(f"{n}")), put(pod("x"), resource="services"))
        revisions: list[int] = []
        while len(revisions) < 100:
            revisions += [event.revision for event in (await next_batch(slow)).events]
        assert revisions == sorted(set(revisions))


async def test_idle_watcher_survives_compaction(tmp_path: Path) -> None:
    async with open_store(tmp_path, records_max=4) as store:
        idle = store.hub.watch("pods", fields=on_node("n1"))
        await next_batch(idle)
        task = asyncio.create_task(next_batch(idle))
        await asyncio.sleep(0)
        for n in range(50):
            await store.commit(put(pod(f"{n}")))
        await store.engine.compact(store.cache.revision)
        await store.commit(put(pod("mine", node="n1")))
        assert describe(await task) == ["ADDED mine"]


async def test_latest_only_coalesces_events(store: CachedStore) -> None:
    await store.commit(put(pod("kept")), put(pod("gone")), put(pod("again")))
    watch = store.hub.watch("pods", latest_only=True, labels=parse_labels("!hidden"))
    await next_batch(watch)
    for n in range(3):
        await store.commit(put(pod("kept", node=f"n{n}")), put(pod("made", node=f"n{n}")))
        await store.commit(put(pod("brief")), drop("brief") if n < 2 else put(pod("brief")))
    await store.commit(put(pod("gone", node="n")), drop("gone"), drop("again"))
    await store.commit(put(pod("again")), put(pod("kept", hidden="1")))
    await store.commit(put(pod("kept", node="back")))
    batch = await next_batch(watch)
    assert describe(batch) == [
        "ADDED made", "ADDED brief", "DELETED gone", "DELETED again", "ADDED again",
        "MODIFIED kept",
    ]  # fmt: skip
    revisions = [event.revision for event in batch.events]
    assert revisions == sorted(revisions)
    by_name = {event.key.name: event for event in batch.events if event.key}
    assert core.Pod.FromString(by_name["made"].object).spec.nodeName == "n2"
    assert core.Pod.FromString(by_name["kept"].object).spec.nodeName == "back"
    await assert_no_events(watch)


async def test_quiet_watch_sends_bookmarks(tmp_path: Path) -> None:
    async with open_store(tmp_path, bookmark_s=0.08) as store:
        watch = store.hub.watch("pods", fields=on_node("n1"))
        await next_batch(watch)
        task = asyncio.create_task(next_batch(watch))
        await asyncio.sleep(0)
        await store.commit(put(pod("other")))
        batch = await task
        assert describe(batch) == ["BOOKMARK"]
        assert batch.revision == batch.events[0].revision == store.cache.revision
        task = asyncio.create_task(next_batch(watch))
        await asyncio.sleep(0)
        await store.commit(put(pod("mine", node="n1")))
        assert describe(await task) == ["ADDED mine"]


async def test_cancelling_a_watch_read_loses_no_events(store: CachedStore) -> None:
    watch = store.hub.watch("pods")
    await next_batch(watch)
    events: list[CacheEvent] = []
    for iterations in range(6):
        task = asyncio.create_task(watch.next())
        commit = asyncio.create_task(store.commit(put(pod(f"{iterations}"))))
        await asyncio.sleep(0)
        task.cancel()
        result, _ = await asyncio.gather(task, commit, return_exceptions=True)
        events += result.events if isinstance(result, EventBatch) else ()
    while len(events) < 6:
        events += (await next_batch(watch)).events
    names = [event.key.name for event in events if event.key]
    assert names == [str(n) for n in range(6)]


async def test_internal_rows_can_be_watched(store: CachedStore) -> None:
    watch = store.hub.watch("~tokens")
    await next_batch(watch)
    await store.commit(StoreWrite(Key("~tokens", "", "t"), b"raw", ANY))
    assert (await next_batch(watch)).events[0].object == b"raw"


async def test_closing_ends_a_watch(store: CachedStore) -> None:
    watches = [store.hub.watch("pods") for _ in range(3)]
    for watch in watches:
        await next_batch(watch)
    waiting = [asyncio.create_task(watch.next()) for watch in watches]
    await asyncio.sleep(0)
    assert store.hub.watchers == 3
    watches[0].close()
    store.hub.close()
    for result in await asyncio.gather(*waiting, return_exceptions=True):
        assert isinstance(result, ApiError)
        assert result.reason == Reason.UNAVAILABLE
    with pytest.raises(ApiError):
        await watches[0].next()
    assert store.hub.watchers == 0


async def test_a_closed_hub_keeps_no_new_watch_open(store: CachedStore) -> None:
    store.hub.close()
    with pytest.raises(ApiError) as raised:
        await store.hub.watch("pods").next()
    assert (raised.value.reason, store.hub.watchers) == (Reason.UNAVAILABLE, 0)


async def test_watchers_are_woken_in_bounded_groups_per_loop_iteration(store: CachedStore) -> None:
    watches = [store.hub.watch("pods") for _ in range(200)]
    for watch in watches:
        await next_batch(watch)
    tasks = [asyncio.create_task(next_batch(watch)) for watch in watches]
    await asyncio.sleep(0)
    await store.commit(put(pod("a")))
    woken = [sum(task.done() for task in tasks)]
    while woken[-1] < 200:
        await asyncio.sleep(0)
        woken.append(sum(task.done() for task in tasks))
    steps = [after - before for before, after in pairwise(woken)]
    assert max(steps) <= 64


async def test_waiting_watchers_get_each_event_once_whether_delivered_or_woken(
    store: CachedStore,
) -> None:
    delivered = asyncio.Event()

    def encode(batch: EventBatch) -> bytes | None:
        # The last event must end the loop of `follow`.
        return None if "ADDED last" in describe(batch) else ",".join(describe(batch)).encode()

    def encode_reversed(batch: EventBatch) -> bytes | None:
        return (encoded := encode(batch)) and encoded[::-1]

    async def follow(number: int, watch: CacheWatcher) -> list[str]:
        events: list[str] = []

        def write(encoded: bytes) -> bool:
            if number % 3 == 0:  # this client is behind
                return False
            delivered.set()
            text = encoded.decode()
            events.extend((text[::-1] if is_reversed else text).split(","))
            return True

        is_reversed = number % 5 == 0
        watch.deliver_to(DirectOutput(encode_reversed if is_reversed else encode, write))
        while "ADDED last" not in events:
            batch = await watch.next()
            events.extend(describe(batch))
        return events

    await store.commit(put(pod("first")))
    watches = [store.hub.watch("pods", namespace="default", after=1) for _ in range(300)]
    tasks = [asyncio.create_task(follow(*numbered)) for numbered in enumerate(watches)]
    await asyncio.sleep(0)
    await store.commit(put(pod("a")))
    await delivered.wait()
    for name in ("b", "c", "last"):
        await store.commit(put(pod(name), namespace="other"))
        await store.commit(put(pod(name)))
    expected = ["ADDED a", "ADDED b", "ADDED c", "ADDED last"]
    assert await asyncio.gather(*tasks) == [expected] * len(tasks)


async def test_a_node_watch_is_sent_a_few_events_directly_and_woken_for_more(
    store: CachedStore,
) -> None:
    delivered: asyncio.Queue[list[str]] = asyncio.Queue()

    def write(encoded: bytes) -> bool:
        delivered.put_nowait(encoded.decode().split(","))
        return True

    await store.commit(put(pod("first", node="n")), put(pod("elsewhere", node="m")))
    watch = store.hub.watch("pods", fields=parse_fields("spec.nodeName=n", by_resource("pods")))
    assert describe(await next_batch(watch)) == ["ADDED first", "BOOKMARK"]
    watch.deliver_to(DirectOutput(lambda batch: ",".join(describe(batch)).encode(), write))
    waiting = asyncio.create_task(watch.next())
    await asyncio.sleep(0)
    await store.commit(put(pod("a", node="n")), put(pod("b", node="m")))
    assert await delivered.get() == ["ADDED a"]
    await store.commit(drop("first"), put(pod("a", node="m")))
    assert await delivered.get() == ["DELETED first", "DELETED a"]
    names = [f"p{number}" for number in range(watcher.NODE_RECORDS_MAX + 1)]
    await store.commit(*(put(pod(name, node="n")) for name in names))
    assert describe(await waiting) == [f"ADDED {name}" for name in names]
    assert delivered.empty()


async def test_nothing_is_written_directly_after_the_deadline(store: CachedStore) -> None:
    written: list[bytes] = []

    def write(encoded: bytes) -> bool:
        written.append(encoded)
        return True

    await store.commit(put(pod("first")))
    output = DirectOutput(EventBatch.serialize, write)
    watches = [store.hub.watch("pods", after=1) for _ in range(100)]
    for watch in watches:
        watch.deliver_to(output, until=asyncio.get_running_loop().time())
    tasks = [asyncio.create_task(next_batch(watch)) for watch in watches]
    await asyncio.sleep(0)
    await store.commit(put(pod("a")))
    assert [describe(batch) for batch in await asyncio.gather(*tasks)] == [["ADDED a"]] * 100
    assert not written


async def test_a_batch_that_is_ahead_of_the_ring_keeps_its_revision(store: CachedStore) -> None:
    for name in "abc":
        await store.commit(put(pod(name)))
    # A snapshot's history is on disk a moment before the cache switches to the snapshot.
    store.hub.ring = ChangeRing(2)
    for watch in [store.hub.watch("pods", after=1) for _ in range(2)]:
        batch = await watch.next()
        assert (describe(batch), batch.revision) == (["ADDED b", "ADDED c"], 3)


async def test_a_watch_for_one_name_evaluates_no_other_object(
    store: CachedStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    matched_names: list[str] = []
    matches = FieldSelector.matches

    def recording_matches(self: FieldSelector, message: core.Pod) -> bool:
        matched_names.append(message.metadata.name)
        return matches(self, message)

    monkeypatch.setattr(FieldSelector, "matches", recording_matches)
    await store.commit(*(put(pod(f"a{n}")) for n in range(100)), put(pod("b")))
    fields = parse_fields("metadata.name=b", by_resource("pods"))
    watch = store.hub.watch("pods", fields=fields)
    assert describe(await next_batch(watch)) == ["ADDED b", "BOOKMARK"]
    waiting = asyncio.create_task(watch.next())
    await asyncio.sleep(0)
    for n in range(100):
        await store.commit(drop(f"a{n}"))
    assert not waiting.done()
    await store.commit(put(pod("c")), drop("b"), put(pod("d")))
    assert describe(await waiting) == ["DELETED b"]
    assert set(matched_names) == {"b"}


async def test_equal_watches_evaluate_their_selector_once_per_change(store: CachedStore) -> None:
    evaluated: list[str] = []

    def name_of(message: core.Pod) -> str:
        evaluated.append(message.metadata.name)
        return message.metadata.name

    def watch(**options: bool) -> CacheWatcher:
        # This selector means name!=b, and records each evaluation through `name_of`.
        fields = FieldSelector((FieldSelectorTerm("name", "b", False, name_of),))
        return store.hub.watch("pods", fields=fields, after=1, **options)

    await store.commit(put(pod("first")))
    equal, late_watch, coalescing = [watch() for _ in range(50)], watch(), watch(latest_only=True)
    await store.commit(put(pod("a")), put(pod("b")))
    for equal_watch in equal:
        assert describe(await next_batch(equal_watch)) == ["ADDED a"]
    assert evaluated == ["a", "b"]
    await store.commit(put(pod("a", node="n")))
    assert describe(await next_batch(equal[0])) == ["MODIFIED a"]
    assert describe(await next_batch(late_watch)) == ["ADDED a", "MODIFIED a"]
    assert describe(await next_batch(coalescing)) == ["ADDED a"]
    assert describe(await next_batch(equal[1])) == ["MODIFIED a"]


@pytest.mark.parametrize("topics_max", [2, 100])
async def test_watch_of_a_quiet_node_resumes_from_the_ring(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, topics_max: int
) -> None:
    monkeypatch.setattr("holdfast.control.cache.ring.NODE_TOPICS_MAX", topics_max)
    async with open_store(tmp_path, records_max=2) as store:
        for name, node in zip("abcdef", "mnmmmn", strict=True):
            await store.commit(put(pod(name, node)))
        await store.commit(drop("b"))
        topic = ("pods", "spec.nodeName", "n")
        assert store.hub.ring.base == 5
        assert [store.hub.ring.covers(topic, after) for after in (1, 2)] == [False, True]
        for after, missed in ((1, ["ADDED b"]), (2, [])):
            watch = store.hub.watch("pods", fields=on_node("n"), after=after)
            assert describe(await next_batch(watch)) == [*missed, "ADDED f", "DELETED b"]
