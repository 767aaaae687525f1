"""Tracks the objects that may indicate a problem, and wakes the streams of summaries.

The first watcher scans all objects once. After that, a commit only records which of them
changed, and the next summary looks at those. Everything is dropped once nobody watches for a while.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.control.planning.diagnosis import pod_states, signals, table
from holdfast.control.planning.diagnosis.services import SLICES
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.cache.entries import CacheUpdate
    from holdfast.control.store.commands import Change, Key

LINGER_S = 120.0
"""How long tracking continues after the last watcher, so that a user who returns needs no scan."""
_PAGE = 200
_TRACKED = ("pods", "events")
_WATCHED = frozenset(
    (
        *("pods", SLICES),
        *(
            f"{scope}{name}.rbac.authorization.k8s.io"
            for scope in ("", "cluster")
            for name in ("roles", "rolebindings")
        ),
    )
)
"""With the listed kinds, the resources whose changes start a new summary at once."""


class SuspectTracker:
    """The suspect objects of the whole cluster, shared by all streams."""

    def __init__(self, cache: Cache) -> None:
        self.pods: dict[Key, CacheEntry] = {}
        """The pods for which `pod_states.is_suspect` holds."""
        self.events: dict[Key, CacheEntry] = {}
        """The Events that report a fault which no status shows."""
        self.deleting: dict[Key, CacheEntry] = {}
        """The objects of any kind that are being deleted."""
        self._cache = cache
        self._watchers: dict[asyncio.Event, str] = {}
        self._changed: set[Key] = set()
        self._generation = 0  # It grows whenever everything is forgotten, even during a scan.
        self._scanned = -1  # The generation of the last complete scan.
        self._is_subscribed = False
        self._lock = asyncio.Lock()
        self._linger: asyncio.TimerHandle | None = None

    @contextlib.contextmanager
    def watch(self, namespace: str) -> Iterator[asyncio.Event]:
        """Yield an event that is set by each change in a namespace, or in any for ""."""
        if not self._is_subscribed:
            self._is_subscribed = True
            self._cache.subscribe_to_commits(self._on_commit)
            self._cache.on_reset(self._forget)
        if self._linger is not None:
            self._linger.cancel()
            self._linger = None
        changed, loop = asyncio.Event(), asyncio.get_running_loop()
        self._watchers[changed] = namespace
        try:
            yield changed
        finally:
            del self._watchers[changed]
            if not self._watchers:
                self._linger = loop.call_later(LINGER_S, self._stop)

    async def sync(self, now: float) -> None:
        """Bring `pods`, `events` and `deleting` up to date. Call it only inside `watch`."""
        async with self._lock:
            slices = Slices()
            while self._scanned != (generation := self._generation):
                for resource in [*self._cache.resources()]:
                    await self._scan(resource, now, slices)
                self._scanned = generation
            # Later changes wait for the next call, so that this one ends under any write load.
            for key in [*self._changed]:
                self._changed.discard(key)
                self._update(key, self._cache.get(*key), now)
                await slices.pause()

    async def _scan(self, resource: str, now: float, slices: Slices) -> None:
        after = None
        while page := self._cache.list(resource, after=after, limit=_PAGE):
            for entry in page:
                self._update_deleting(entry.key, entry)
                if resource in _TRACKED:
                    self._update(entry.key, entry, now)
            after = page[-1].key
            await slices.pause()

    def _update(self, key: Key, entry: CacheEntry | None, now: float) -> None:
        if key.resource == "pods":
            if entry is not None and pod_states.is_suspect(entry.message, now):
                self.pods[key] = entry
            else:
                self.pods.pop(key, None)
        elif entry is not None and entry.message.reason in signals.REASONS:
            self.events[key] = entry
        else:
            self.events.pop(key, None)

    def _update_deleting(self, key: Key, entry: CacheEntry | None) -> None:
        if entry is not None and entry.is_deleting:
            self.deleting[key] = entry
        else:
            self.deleting.pop(key, None)

    def _stop(self) -> None:
        self._linger = None
        self._forget()

    def _forget(self) -> None:
        self.pods, self.events, self.deleting, self._changed = {}, {}, {}, set()
        self._generation += 1

    def _on_commit(self, changes: Sequence[Change], updates: list[CacheUpdate]) -> None:
        if not self._watchers and self._linger is None:
            return
        namespaces, listed = set(), table.health_rules().ranks
        for change, update in zip(changes, updates, strict=True):
            key, entry = change.key, update.new or update.old
            self._update_deleting(key, update.new)
            if key.resource == "events":
                if entry is None or entry.message.reason not in signals.REASONS:
                    continue
            elif key.resource not in _WATCHED and key.resource not in listed:
                continue
            namespaces.add(key.namespace)
            if key.resource in _TRACKED:
                if update.new is None:  # Short-lived objects must not pile up between summaries.
                    self._changed.discard(key)
                    self._update(key, None, 0.0)
                else:
                    self._changed.add(key)
        if namespaces:
            for changed, namespace in self._watchers.items():
                if not namespace or namespace in namespaces or "" in namespaces:
                    changed.set()
