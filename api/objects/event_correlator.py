"""Deduplication, aggregation and rate limiting of Events, like client-go's EventCorrelator.

Controllers, the scheduler and node agents add a `RecordedEvent`. A writer takes the Events that are
due and reports the result of each write.

Users look for the first and the latest Event about an object, so an object's Events are never
suppressed entirely. A repeated message increments the count of one Event, which is rewritten at
growing intervals. After `SIMILAR_MAX` different messages with one reason, an object's further
messages share one Event, which shows the latest message. Warnings are written first. When the queue
is full, the oldest entry is dropped and counted in `dropped`. A warning is dropped only if the
queue holds nothing but warnings.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import chain, islice
from typing import Any, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import events

SIMILAR_MAX = 10
SIMILAR_S = 600.0
"""Within this window, up to `SIMILAR_MAX` messages with one reason get an Event each.

The values are those of Kubernetes.
"""
COMBINED = "(combined from similar events): "
REPEAT_S_MAX = 10.0
"""The longest interval between writes of a repeated Event.

Intervals grow as 1, 2, 4… s, so an object that fails constantly costs 0.1 writes per second.
"""

Key = tuple[str, ...]


class RecordedEvent(NamedTuple):
    """One occurrence of an event, as a component recorded it."""

    about: core.ObjectReference
    """The involved object."""
    info: events.EventInfo | events.AnnotatedEventInfo
    source: events.EventSource
    """The reporting component."""


class EventWrite(NamedTuple):
    """An Event that is ready to be written."""

    key: Key
    recorded: RecordedEvent
    event: core.Event
    is_update: bool
    """Whether the Event is already stored, with a lower count."""


class _Pending(NamedTuple):
    """An event in the queue."""

    recorded: RecordedEvent
    times: int
    """The number of occurrences that the stored Event does not count yet."""
    at: float
    """The time of the latest occurrence."""
    due: float
    """The earliest time at which it may be written."""


@dataclass(slots=True)
class _Emitted:
    """What is remembered about an Event that was handed to the writer."""

    name: str
    first: float
    """The time of the first occurrence."""
    at: float
    """The time of the latest write."""
    count: int = 0
    """The number of occurrences, which becomes the Event's `count`."""
    writes: int = 0
    """The number of writes, which sets the delay before the next one."""
    stored: bool = False
    """Whether the Event exists on the server, so that the next write is an update."""


class EventCorrelator:
    """Decides which Events to write for the recorded occurrences, and when.

    `waiting_max` limits the queue, whose entries take about 1 kB each. `remembered_max` is the
    number of recent Events that a repeat can still increment.
    """

    def __init__(self, waiting_max: int, remembered_max: int) -> None:
        self.dropped = 0  # Events lost to a full queue or to a failed write
        self._waiting_max = waiting_max
        self._remembered_max = remembered_max
        self._warnings: OrderedDict[Key, _Pending] = OrderedDict()
        self._others: OrderedDict[Key, _Pending] = OrderedDict()
        self._emitted: OrderedDict[Key, _Emitted] = OrderedDict()
        # For each group of similar events: the number of different messages, and when its window
        # started.
        self._similar: OrderedDict[Key, tuple[int, float]] = OrderedDict()

    def __len__(self) -> int:
        return len(self._warnings) + len(self._others)

    def add(self, recorded: RecordedEvent, now: float) -> None:
        """Queue an occurrence, merging it with an equal one that is already queued."""
        key, recorded = self._correlate(recorded, now)
        queue = self._queue(recorded)
        waiting = queue.get(key)
        if waiting is not None:
            queue[key] = _Pending(recorded, waiting.times + 1, now, waiting.due)
            return
        emitted = self._emitted.get(key)
        pause_s = min(REPEAT_S_MAX, 2.0 ** (min(emitted.writes, 10) - 1)) if emitted else 0.0
        queue[key] = _Pending(recorded, 1, now, emitted.at + pause_s if emitted else now)
        if len(self) > self._waiting_max:
            drop_from = self._others or self._warnings
            drop_from.popitem(last=False)
            self.dropped += 1

    def due(self, now: float, most: int | None = None) -> int:
        """Return how many Events are due now, counting no further than `most`."""
        return sum(1 for _ in islice(self._ready(now), most))

    def take(self, count: int, now: float, suffix: Callable[[], str]) -> list[EventWrite]:
        """Remove and return up to `count` Events that are due, warnings first.

        `suffix` returns a string that makes a new Event's name unique. In the name, the timestamp
        precedes the suffix, so each object's Events sort chronologically by name. Report every
        write with `mark_stored` or `mark_failed` before taking more.
        """
        writes = []
        for key, waiting in list(islice(self._ready(now), count)):
            del self._queue(waiting.recorded)[key]
            emitted = self._emitted.pop(key, None)
            if emitted is None:
                timestamp_hex = f"{int(waiting.at * 1e6):x}"
                name = events.event_name(waiting.recorded.about.name, timestamp_hex + suffix())
                emitted = _Emitted(name, waiting.at, now)
            emitted.count += waiting.times
            emitted.writes += 1
            emitted.at = now
            self._emitted[key] = emitted
            event = events.build(*waiting.recorded, waiting.at, "")
            event.metadata.name, event.count = emitted.name, emitted.count
            event.firstTimestamp.seconds = int(emitted.first)
            writes.append(EventWrite(key, waiting.recorded, event, emitted.stored))
        _forget_oldest(self._emitted, self._remembered_max)
        return writes

    def mark_stored(self, write: EventWrite) -> None:
        """Record a successful write, so that a repeat increments the stored Event."""
        if (emitted := self._emitted.get(write.key)) is not None:
            emitted.stored = True

    def mark_failed(self, write: EventWrite, now: float, retry_at: float | None) -> None:
        """Record that a write failed or that its Event has expired.

        The Event is created again at `retry_at`, or dropped if that is None.
        """
        emitted = self._emitted.get(write.key)
        if retry_at is None or emitted is None:
            self._emitted.pop(write.key, None)
            self.dropped += 1
            return
        emitted.stored = False
        queue = self._queue(write.recorded)
        pending = queue.pop(write.key, _Pending(write.recorded, 0, now, now))
        queue[write.key] = pending._replace(due=retry_at)

    def _correlate(self, recorded: RecordedEvent, now: float) -> tuple[Key, RecordedEvent]:
        """Return the key of the Event that an occurrence belongs to, and the occurrence to write.

        If it is combined with similar events, its message gets the `COMBINED` prefix.
        """
        involved, info, source = recorded
        object_key = (
            (involved.uid, "")
            if involved.uid
            else (f"{involved.kind}/{involved.namespace}", involved.name)
        )
        group = (*source, *object_key, involved.fieldPath, info.severity, info.reason)
        key = (*group, info.message)
        if key in self._emitted or key in self._queue(recorded):
            return key, recorded
        message_count, window_start = self._similar.pop(group, (0, now))
        if now - window_start > SIMILAR_S:
            message_count, window_start = 0, now
        self._similar[group] = (message_count + 1, window_start)
        _forget_oldest(self._similar, self._remembered_max)
        if message_count < SIMILAR_MAX:
            return key, recorded
        combined = info._replace(message=COMBINED + info.message)
        return group, RecordedEvent(involved, combined, source)

    def _queue(self, recorded: RecordedEvent) -> OrderedDict[Key, _Pending]:
        return (
            self._warnings
            if recorded.info.severity is events.EventSeverity.WARNING
            else self._others
        )

    def _ready(self, now: float) -> Iterator[tuple[Key, _Pending]]:
        queues = chain(self._warnings.items(), self._others.items())
        return (item for item in queues if item[1].due <= now)


def _forget_oldest(remembered: OrderedDict[Key, Any], limit: int) -> None:
    while len(remembered) > limit:
        remembered.popitem(last=False)
