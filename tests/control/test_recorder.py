"""Tests for the Event recorder: deduplication, aggregation, priority and write limits.

`World` is an in-memory cluster with a clock that the test controls.
"""

from __future__ import annotations

import random
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import events
from holdfast.api.objects.event_correlator import COMBINED, REPEAT_S_MAX, SIMILAR_MAX, RecordedEvent
from holdfast.control.event_budget import WRITES_PER_EVENT, EventBudget
from holdfast.control.recorder import FLUSH_MIN, WAITING_MAX, EventRecorder
from holdfast.control.registry import IdGenerator
from tests.support.world import World

SOURCE = events.EventSource("tester")


def make_event(name: str = "p", message: str = "hello") -> RecordedEvent:
    """Return a Normal Event about the pod `name`."""
    involved = core.ObjectReference(kind="Pod", namespace="default", name=name, uid=f"uid-{name}")
    return RecordedEvent(
        involved, events.EventInfo(events.EventSeverity.NORMAL, "Tested", message), SOURCE
    )


async def make_recorder() -> tuple[World, EventRecorder]:
    world = await World().boot()
    ids = IdGenerator(random.Random(1))
    budget = EventBudget(lambda: world.cache.revision, lambda: world.now, saved=0)
    return world, EventRecorder(budget, world.registry, lambda: world.now, ids)


async def test_recorded_event_is_written() -> None:
    world, recorder = await make_recorder()
    recorder.record(make_event())
    assert await recorder.flush() == 1
    (event,) = world.all("events")
    assert (event.reason, event.message, event.count) == ("Tested", "hello", 1)
    assert event.involvedObject.uid == "uid-p"
    assert event.source.component == "tester"
    assert event.metadata.name.startswith("p.")


async def test_repeat_increments_the_count_of_one_event() -> None:
    world, recorder = await make_recorder()
    recorder.record(make_event())
    recorder.record(make_event())
    await recorder.flush()
    world.now += 10
    recorder.record(make_event())
    await recorder.flush()
    (event,) = world.all("events")
    assert event.count == 3
    assert event.lastTimestamp.seconds - event.firstTimestamp.seconds == 10


async def test_a_repeat_of_an_expired_event_creates_a_new_event() -> None:
    world, recorder = await make_recorder()
    recorder.record(make_event())
    await recorder.flush()
    await world.delete("events", world.all("events")[0].metadata.name)
    world.now += REPEAT_S_MAX
    recorder.record(make_event())
    assert await recorder.flush() == 0
    assert await recorder.flush() == 1
    assert world.all("events")[0].count == 2


async def test_many_similar_events_are_combined_and_not_dropped() -> None:
    """For example, the newest Event of a Deployment that is scaled 30 times is still recorded."""
    world, recorder = await make_recorder()
    for number in range(30):
        recorder.record(make_event(message=str(number)))
        await recorder.flush()
        world.now += REPEAT_S_MAX
    recorded = sorted(world.all("events"), key=lambda event: event.lastTimestamp.seconds)
    assert len(recorded) == SIMILAR_MAX + 1
    assert (recorded[0].message, recorded[-1].message) == ("0", COMBINED + "29")
    assert sum(event.count for event in recorded) == 30


async def test_frequent_repeats_cost_few_writes() -> None:
    world, recorder = await make_recorder()
    written = 0
    for _ in range(600):
        recorder.record(make_event())
        written += await recorder.flush()
        world.now += 0.5
    assert 30 <= written <= 35
    world.now += REPEAT_S_MAX
    await recorder.flush()
    assert world.all("events")[0].count == 600


async def test_warnings_are_written_before_a_burst_of_normal_events() -> None:
    world, recorder = await make_recorder()
    for number in range(WAITING_MAX):
        recorder.record(make_event(f"p{number}"))
    event_info = events.EventInfo(events.EventSeverity.WARNING, "Failed", "no such image")
    recorder.record(make_event("bad")._replace(info=event_info))
    await recorder.flush()
    assert "bad" in [event.involvedObject.name for event in world.all("events")]


async def test_the_queue_is_bounded() -> None:
    _, recorder = await make_recorder()
    for number in range(WAITING_MAX + 5):
        recorder.record(make_event(f"p{number}"))
    assert (recorder.waiting, recorder.dropped) == (WAITING_MAX, 5)


async def test_events_are_a_bounded_share_of_the_writes() -> None:
    world, recorder = await make_recorder()
    await recorder.flush()
    for number in range(500):
        recorder.record(make_event(f"p{number}"))
    assert await recorder.flush() == FLUSH_MIN
    assert await recorder.flush() == FLUSH_MIN
    for number in range(100 * WRITES_PER_EVENT):
        tree: dict[str, Any] = {"metadata": {"name": f"c{number}", "namespace": "default"}}
        await world.create("configmaps", tree)
    assert await recorder.flush() == 100 - 2 * FLUSH_MIN


async def test_rejected_event_does_not_affect_others() -> None:
    world, recorder = await make_recorder()
    misplaced = make_event()
    misplaced.about.namespace = "nowhere"
    recorder.record(misplaced)
    recorder.record(make_event("q"))
    assert await recorder.flush() == 1
    assert [event.involvedObject.name for event in world.all("events")] == ["q"]
