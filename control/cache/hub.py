"""Every watch of the control node: one ring, a cursor a watcher, wake-ups by topic.

A commit adds its records to the ring and wakes the watchers that wait on its topics, a few at a
turn of the loop; it never waits for them. A watcher that waits has missed nothing, so its cursor
is set only when it is woken: idle watchers never fall off the ring. Make the hub when the engine
has started.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from weakref import WeakValueDictionary

from holdfast.api.customs.definitions import DEFINITIONS
from holdfast.api.errors import ApiError, Reason
from holdfast.api.selectors import FieldSelector, LabelSelector
from holdfast.control.cache.cache import Cache
from holdfast.control.cache.entries import Entry, Update
from holdfast.control.cache.events import Record
from holdfast.control.cache.indexes import NAME, NODE_AT, ON_NODES
from holdfast.control.cache.ring import BYTES_MAX, RECORDS_MAX, Ring
from holdfast.control.cache.selections import (
    ANY_COMMIT,
    Lens,
    Selection,
    Topic,
)
from holdfast.control.cache.watcher import Sift, Watcher
from holdfast.control.store.commands import Change

WAKES_MAX = 32
"""Watchers woken in one turn of the loop: each then takes ~100 µs with its reply."""
WAKES_EVERY_S = 0.006
"""While commits keep coming, a large fan-out pauses so long between two turns: it holds half of the
loop, not all of it, and what happens meanwhile reaches those who still wait in the same message."""
BOOKMARK_S = 60.0
HISTORY_READERS_MAX = 4
"""Watchers that read old changes at the same time."""


class Hub:
    """The watches on one cache."""

    def __init__(
        self, cache: Cache, *, bookmark_s: float = BOOKMARK_S, records_max: int = RECORDS_MAX,
        bytes_max: int = BYTES_MAX,
    ) -> None:  # fmt: skip
        """bookmark_s: a watch with nothing to say sends its revision about this often.
        records_max, bytes_max: the bounds of the ring."""
        self.cache = cache
        self.bookmark_s = bookmark_s
        self._new_ring: Callable[[], Ring] = lambda: Ring(cache.revision, records_max, bytes_max)
        self.ring = self._new_ring()
        self.history_readers = asyncio.Semaphore(HISTORY_READERS_MAX)
        self._waiting: dict[Topic, dict[Watcher, None]] = {}
        self._due: deque[Watcher] = deque()  # publish adds, _wake_some takes
        self._woke_at = 0  # the revision when the fan-out began or had its last turn
        self._watchers: dict[Watcher, None] = {}
        # Of the open watchers, by selection and latest_only.
        self._lenses = WeakValueDictionary[tuple[Selection, bool], Lens]()
        cache.follow(self._publish)
        cache.subscribe(DEFINITIONS, self._redefined)
        cache.on_reset(self._reset)
        self._timer = asyncio.get_running_loop().call_later(bookmark_s / 4, self._tick)

    def watch(
        self, resource: str, *, namespace: str = "", labels: LabelSelector | None = None,
        fields: FieldSelector | None = None, after: int = 0, latest_only: bool = False,
        sift: Sift | None = None,
    ) -> Watcher:  # fmt: skip
        """A new watch; close it when done. after: the revision it resumes after, 0 = begin with
        the current objects as ADDED events and a bookmark. Raises ApiError BadRequest for a
        negative one."""
        if after < 0:
            raise ApiError(Reason.BAD_REQUEST, f"after_revision: {after} is below 0")
        selection = Selection(
            resource, namespace, labels or LabelSelector(), fields or FieldSelector()
        )
        lens = Lens(selection, self.cache.decode)
        if sift is None:
            lens = self._lenses.setdefault((selection, latest_only), lens)
        required = selection.fields.required
        initial = None if after else self.cache.among(resource, namespace, required)
        watcher = Watcher(self, lens, after or self.ring.revision, initial, latest_only, sift)
        self._watchers[watcher] = None
        return watcher

    @property
    def watchers(self) -> int:
        """How many watches are open."""
        return len(self._watchers)

    def close(self) -> None:
        """End every watch, for good."""
        self._timer.cancel()
        self.end_watches()

    def end_watches(self) -> None:
        """End every watch: their `next` raises."""
        for watcher in list(self._watchers):
            watcher.close()

    def wait(self, watcher: Watcher, topic: Topic) -> None:
        """Wake this watcher at the next commit that touches the topic. For Watcher only."""
        self._waiting.setdefault(topic, {})[watcher] = None

    def leave(self, watcher: Watcher, topic: Topic) -> bool:
        """Stop waiting. True: it was waiting still, so it has missed nothing."""
        waiting = self._waiting.get(topic)
        if waiting is None or watcher not in waiting:
            return False
        del waiting[watcher]
        if not waiting:
            del self._waiting[topic]
        return True

    def forget(self, watcher: Watcher) -> None:
        """The watcher is closed. For Watcher only."""
        self._watchers.pop(watcher, None)

    def _redefined(self, updates: list[Update]) -> None:
        """End the watches on kinds whose definition has gone or says something else now, when they
        have told all that came before."""
        ended = {
            update.old.key.name: update.revision
            for update in updates
            if update.old is not None and _generation(update.new) != _generation(update.old)
        }
        for watcher in self._watchers if ended else ():
            if watcher.resource in ended:
                watcher.end_after(ended[watcher.resource])

    def _publish(self, changes: Sequence[Change], updates: Sequence[Update]) -> None:
        """One commit: into the ring, and its watchers onto the list of those to wake."""
        before = self.ring.revision
        touched = self.ring.add([*map(_record, changes, updates)])
        touched[ANY_COMMIT] = None
        for change in changes:
            touched[change.key.resource, NAME, change.key.name] = None
        idle = not self._due
        for topic in touched:
            for watcher in self._waiting.pop(topic, ()):
                watcher.missed_nothing_upto(before)
                self._due.append(watcher)
        if idle:
            self._fan_out()

    def _reset(self) -> None:
        """A snapshot took the place of everything: what lies between is in the history alone, so
        the ring begins anew there and every watcher reads up to it."""
        before = self.ring.revision
        self.ring = self._new_ring()
        idle = not self._due
        for waiting in self._waiting.values():
            for watcher in waiting:
                watcher.missed_nothing_upto(before)
                self._due.append(watcher)
        self._waiting.clear()
        if idle:
            self._fan_out()

    def _fan_out(self) -> None:
        """Begin to wake those who are due."""
        if self._due:
            self._woke_at = self.ring.revision
            asyncio.get_running_loop().call_soon(self._wake_some)

    def _wake_some(self) -> None:
        for _ in range(min(WAKES_MAX, len(self._due))):
            self._due.popleft().wake()
        pause_s = 0 if self._woke_at == self.ring.revision else WAKES_EVERY_S
        self._woke_at = self.ring.revision
        if self._due:
            asyncio.get_running_loop().call_later(pause_s, self._wake_some)

    def _tick(self) -> None:
        """Wake those who have been quiet for long; they say their bookmark."""
        quiet = [watcher for waiting in self._waiting.values() for watcher in waiting]
        idle = not self._due
        self._due += [watcher for watcher in quiet if watcher.bookmark_due()]
        if idle:
            self._fan_out()
        self._timer = asyncio.get_running_loop().call_later(self.bookmark_s / 4, self._tick)


def _generation(entry: Entry | None) -> int:
    """It goes up with each change of what an object asks for; 0 = it is gone."""
    return 0 if entry is None else entry.message.metadata.generation


def _record(change: Change, update: Update) -> Record:
    if change.key.resource not in ON_NODES:
        return Record(change)
    return Record(change, (_node(update.old), _node(update.new)))


def _node(entry: Entry | None) -> str:
    """Where it is; "" for one that is not there: no state of it is looked at."""
    return entry.indexed[NODE_AT] if entry else ""
