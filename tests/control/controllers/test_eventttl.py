"""Tests for the controller that deletes Events by age and by total size.

`World` is an in-memory cluster. Its `step` runs one reconcile, `settle` runs the controllers until
they are idle, and `wait` advances the clock by some seconds and then settles.
"""

from __future__ import annotations

from typing import Any

from holdfast.control.controllers.eventttl import (
    OBJECT_BYTES,
    STALE_ENTRIES_MAX,
    EventTtlController,
)
from tests.support.world import START, World


def event(name: str, timestamp: float) -> dict[str, Any]:
    """Return an Event manifest that last occurred at `timestamp`, in Unix seconds."""
    from datetime import UTC, datetime

    when = datetime.fromtimestamp(timestamp, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    return {
        "metadata": {"name": name, "namespace": "default"},
        "involvedObject": {"kind": "Pod", "name": "p", "namespace": "default"},
        "reason": "Tested",
        "lastTimestamp": when,
    }


async def test_events_expire_an_hour_after_their_last_occurrence(world: World) -> None:
    world.start(EventTtlController())
    await world.create("events", event("old", START))
    await world.create("events", event("young", START + 1800))
    await world.create("events", event("again", START))
    await world.settle()
    await world.wait(1000)

    def repeat(message: Any) -> None:
        message.lastTimestamp.seconds = int(world.now)

    await world.change("events", "again", repeat)
    await world.wait(2611)
    assert [stored.metadata.name for stored in world.all("events")] == ["again", "young"]
    await world.wait(3000)
    assert world.all("events") == []


async def test_event_with_an_old_timestamp_is_also_kept_for_an_hour(world: World) -> None:
    world.start(EventTtlController())
    await world.create("events", event("past", START - 40_000))
    await world.wait(3000)
    assert len(world.all("events")) == 1
    await world.wait(1000)
    assert world.all("events") == []


async def test_expired_events_are_deleted_in_batches(world: World) -> None:
    for number in range(1100):
        await world.create("events", event(f"e{number}", START))
    world.now += 4000
    world.start(EventTtlController())
    await world.step()
    assert len(world.all("events")) == 600
    await world.settle()
    assert world.all("events") == []


async def test_oldest_events_are_deleted_first_over_the_size_limit(world: World) -> None:
    world.start(EventTtlController(bytes_max=12 * OBJECT_BYTES))
    for number in range(30):
        await world.create("events", event(f"e{number:02}", START + number))
    await world.settle()
    remaining = [stored.metadata.name for stored in world.all("events")]
    assert 8 <= len(remaining) <= 12
    assert remaining == [f"e{number:02}" for number in range(30 - len(remaining), 30)]


async def test_stale_queue_entries_of_deleted_events_are_bounded(world: World) -> None:
    controller = EventTtlController()
    world.start(controller)
    names = [f"e{number}" for number in range(STALE_ENTRIES_MAX + 200)]
    for name in names:
        await world.create("events", event(name, START))
    for name in names:
        await world.delete("events", name)
    assert len(controller._due) <= STALE_ENTRIES_MAX
