"""The controller that deletes Events, in batches, an hour after they last occurred.

It deletes the oldest Events earlier if all of them together use too much memory. A heap ordered by
expiry time says which are due, so nothing is scanned. An Event that occurs again gets a new heap
entry, and its stale entry is skipped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.control.controllers.reconcile import (
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheUpdate

RESOURCE = "events"
TTL_S = 3600.0
BYTES_MAX = 96 << 20
"""The most memory that all Events may use, which is enough for about 20,000."""
OBJECT_BYTES = 4_500
"""An Event's memory use in addition to its stored size: 2,900 bytes while its message is decoded,
and the rest in indexes and lists.
"""
ROUND_S = 10.0
"""How long after an Event expires its deletion is scheduled, so that Events go in batches."""
STALE_ENTRIES_MAX = 1_000
"""The heap is rebuilt when its stale entries exceed the number of Events by more than this."""
ALL_EVENTS = ReconcileKey("", "events")
"""The controller's only key: all Events are reconciled together."""


class EventTtlController:
    """Deletes Events `ttl_s` after they last occurred, or when they use more than `bytes_max`."""

    name = "event-expiry"
    interval_s = ROUND_S
    """The minimum time between two reconciles of one key."""

    def __init__(self, ttl_s: float = TTL_S, bytes_max: int = BYTES_MAX) -> None:
        self._ttl_s = ttl_s
        self._bytes_max = bytes_max
        self._bytes = 0
        self._sizes: dict[tuple[str, str], int] = {}
        self._due: list[tuple[float, str, str]] = []  # a heap of (expiry, namespace, name)
        # the expiry of each Event's valid heap entry
        self._latest: dict[tuple[str, str], float] = {}
        self.event_handlers: Mapping[str, EventHandler] = {RESOURCE: self._event_changed}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:  # noqa: ARG002
        """Delete the Events that have expired or that exceed the memory limit."""
        actions: list[WriteAction] = []
        deleted: list[tuple[str, str]] = []
        while self._due and len(actions) < WRITES_MAX:
            if self._due[0][0] > now and self._bytes <= self._bytes_max:
                break
            when, namespace, name = heapq.heappop(self._due)
            entry = view.get(RESOURCE, namespace, name)
            if self._latest.get((namespace, name)) != when or entry is None:
                continue
            actions.append(WriteAction(Intent.deletion_of(entry)))
            deleted.append((namespace, name))
            self._set_size((namespace, name), 0)
        for event_key in deleted:
            self._queue(*event_key, now + ROUND_S)  # retry if the deletion is rejected
        if len(actions) == WRITES_MAX:
            return Decision(actions, now)  # more may be due, so reconcile again at once
        return Decision(actions, self._due[0][0] + ROUND_S if self._due else None)

    def _event_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        event_key = (update.entry.key.namespace, update.entry.key.name)
        if update.new is None:
            self._latest.pop(event_key, None)
            self._set_size(event_key, 0)
            self._compact()
            return ()
        idle = not self._due
        self._set_size(event_key, len(update.new.data) + OBJECT_BYTES)
        self._queue(*event_key, last_seen(update.new.message) + self._ttl_s)
        return (ALL_EVENTS,) if idle or self._bytes > self._bytes_max else ()

    def _set_size(self, event_key: tuple[str, str], size: int) -> None:
        """Record an Event's memory use. A `size` of 0 means that it is gone or being deleted."""
        self._bytes += size - self._sizes.pop(event_key, 0)
        if size:
            self._sizes[event_key] = size

    def _queue(self, namespace: str, name: str, when: float) -> None:
        self._latest[namespace, name] = when
        heapq.heappush(self._due, (when, namespace, name))
        self._compact()

    def _compact(self) -> None:
        if len(self._due) > 2 * len(self._latest) + STALE_ENTRIES_MAX:
            self._due = [(when, *event_key) for event_key, when in self._latest.items()]
            heapq.heapify(self._due)


def last_seen(event: core.Event) -> float:
    """Return when the Event last occurred or was last written, in Unix seconds.

    The time of writing counts so that an Event about something long past can still be read.
    """
    metadata = event.metadata
    return float(
        max(
            event.lastTimestamp.seconds,
            event.series.lastObservedTime.seconds,
            event.eventTime.seconds,
            event.firstTimestamp.seconds,
            metadata.creationTimestamp.seconds,
            *[entry.time.seconds for entry in metadata.managedFields[:]],
        )
    )


REGISTRATION = ControllerRegistration(
    create=lambda _: EventTtlController(), runs_in_plan=False, order=340
)
