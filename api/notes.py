"""What happened, as notes, and the ledger that decides which Event each becomes.

Controllers, scheduler and node agents add a `Note`; whoever writes takes what is due and says how
that went. People look for the first word about an object and for the newest, so no object is
silenced: the same again counts up one Event, at growing intervals, and beyond SIMILAR_MAX different
messages of one reason an object's news share one Event, which shows the newest. Warnings go first.
What does not fit is dropped, the oldest first and warnings last, and counted. Pure module.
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
"""So many messages of one reason have an Event each in such a time (Kubernetes' limits)."""
COMBINED = "(combined from similar events): "
REPEAT_S_MAX = 10.0
"""A repeat is told 1, 2, 4… s after the time before, at most this: an object that fails all the
time costs a tenth of a write a second."""

Key = tuple[str, ...]


class Note(NamedTuple):
    """Something that happened. about: the object; source: who says it."""

    about: core.ObjectReference
    news: events.News
    source: events.Source


class Telling(NamedTuple):
    """An Event to write. again: it is stored already, with a lower count."""

    key: Key
    note: Note
    event: core.Event
    again: bool


class _Waiting(NamedTuple):
    """times: not counted yet; at: the newest of them; due: when it may be told."""

    note: Note
    times: int
    at: float
    due: float


@dataclass(slots=True)
class _Told:
    """The Event that a note became. told: how many times; at: the last of them."""

    name: str
    first: float
    at: float
    count: int = 0
    told: int = 0
    stored: bool = False


class Ledger:
    """Which notes become which Events. waiting_max: notes that wait, of some 1 kB each.
    remembered_max: Events that a repeat counts up, the newest so many."""

    def __init__(self, waiting_max: int, remembered_max: int) -> None:
        self.dropped = 0
        self._waiting_max = waiting_max
        self._remembered_max = remembered_max
        self._warnings: OrderedDict[Key, _Waiting] = OrderedDict()
        self._others: OrderedDict[Key, _Waiting] = OrderedDict()
        self._told: OrderedDict[Key, _Told] = OrderedDict()
        self._similar: OrderedDict[Key, tuple[int, float]] = (
            OrderedDict()
        )  # different messages, since when

    def __len__(self) -> int:
        return len(self._warnings) + len(self._others)

    def add(self, note: Note, now: float) -> None:
        """Hear a note, and join it with its like."""
        key, note = self._placed(note, now)
        lane = self._lane(note)
        waiting = lane.get(key)
        if waiting is not None:
            lane[key] = waiting._replace(note=note, times=waiting.times + 1, at=now)
            return
        told = self._told.get(key)
        pause_s = min(REPEAT_S_MAX, 2.0 ** (min(told.told, 10) - 1)) if told else 0.0
        lane[key] = _Waiting(note, 1, now, told.at + pause_s if told else now)
        if len(self) > self._waiting_max:
            crowded = self._others or self._warnings
            crowded.popitem(last=False)
            self.dropped += 1

    def due(self, now: float, most: int | None = None) -> int:
        """How many Events may be written now. most: where counting stops."""
        return sum(1 for _ in islice(self._ready(now), most))

    def take(self, count: int, now: float, suffix: Callable[[], str]) -> list[Telling]:
        """The next Events to write, warnings first. suffix: makes a name unique; before it stands
        the time, so that lists by name tell an object's story in order. Each is to be answered with
        `stored` or `refused` before the next are taken."""
        taken = []
        for key, waiting in list(islice(self._ready(now), count)):
            del self._lane(waiting.note)[key]
            told = self._told.pop(key, None)
            if told is None:
                since = f"{int(waiting.at * 1e6):x}"
                name = events.name(waiting.note.about.name, since + suffix())
                told = _Told(name, waiting.at, now)
            told.count += waiting.times
            told.told += 1
            told.at = now
            self._told[key] = told
            event = events.build(*waiting.note, waiting.at, "")
            event.metadata.name, event.count = told.name, told.count
            event.firstTimestamp.seconds = int(told.first)
            taken.append(Telling(key, waiting.note, event, told.stored))
        _forget_oldest(self._told, self._remembered_max)
        return taken

    def stored(self, telling: Telling) -> None:
        """It was written: a repeat counts it up."""
        if (told := self._told.get(telling.key)) is not None:
            told.stored = True

    def refused(self, telling: Telling, now: float, again_at: float | None) -> None:
        """It was not written, or its Event has expired. again_at: when to create it anew; None =
        it is dropped."""
        told = self._told.get(telling.key)
        if again_at is None or told is None:
            self._told.pop(telling.key, None)
            self.dropped += 1
            return
        told.stored = False
        lane = self._lane(telling.note)
        since = lane.pop(telling.key, _Waiting(telling.note, 0, now, now))
        lane[telling.key] = since._replace(due=again_at)

    def _placed(self, note: Note, now: float) -> tuple[Key, Note]:
        """The key of the Event that a note belongs to, and the note as that Event shows it."""
        about, news, source = note
        place = (about.uid, "") if about.uid else (f"{about.kind}/{about.namespace}", about.name)
        group = (*source, *place, about.fieldPath, news.severity, news.reason)
        key = (*group, news.message)
        if key in self._told or key in self._lane(note):
            return key, note
        number, since = self._similar.pop(group, (0, now))
        if now - since > SIMILAR_S:
            number, since = 0, now
        self._similar[group] = (number + 1, since)
        _forget_oldest(self._similar, self._remembered_max)
        if number < SIMILAR_MAX:
            return key, note
        return group, note._replace(news=news._replace(message=COMBINED + news.message))

    def _lane(self, note: Note) -> OrderedDict[Key, _Waiting]:
        return self._warnings if note.news.severity is events.Severity.WARNING else self._others

    def _ready(self, now: float) -> Iterator[tuple[Key, _Waiting]]:
        lanes = chain(self._warnings.items(), self._others.items())
        return (item for item in lanes if item[1].due <= now)


def _forget_oldest(remembered: OrderedDict[Key, Any], most: int) -> None:
    while len(remembered) > most:
        remembered.popitem(last=False)
