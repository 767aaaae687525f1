"""Endpoint draining: determines when a terminating pod no longer receives new connections.

The pod's agent asks for this by naming the pod in a heartbeat. The heartbeat's ack is held back
until the EndpointSlices no longer route to the pod, and the proxies of all nodes have applied those
slices. Agents report the applied revision in their heartbeats. A node that has never reported one
is not waited for. No wait lasts longer than `LIMIT_S`, and a node that caused such a timeout is
ignored until its proxies have caught up.

A proxy that has no ready endpoint falls back to terminating ones that still serve, so a drained pod
can get connections that would otherwise be refused. The ack does not wait for that to end, because
a replacement may be unable to start before the pod has stopped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Generic, TypeVar

from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.store.commands import Key

LIMIT_S = 1.5
"""The longest wait for one pod to drain."""
WAITS_MAX = 10_000
"""The most pods that are waited for at once. Further requests are answered immediately."""

# A pod's state in a slice: ready (`_SERVED`), not ready (`_UNREADY`) or terminating (`_LEAVING`).
# Instead of `_LEAVING`, the tracker stores the revision at which the slice marked it terminating.
_SERVED = -1
_UNREADY = 0
_LEAVING = 1

DrainWaiter = TypeVar("DrainWaiter")
"""The caller's handle for one drain request. The tracker returns it when the drain is over."""


@dataclass(slots=True)
class _Wait(Generic[DrainWaiter]):
    """A request that waits for a pod to be drained."""

    waiter: DrainWaiter
    since: float
    """When the wait began."""
    revision: int
    """The revision that the proxies must apply, or `_SERVED` while a slice routes to the pod."""


@dataclass(slots=True)
class EndpointDrainTracker(Generic[DrainWaiter]):
    """Tracks the pods that are being drained in one leader term."""

    begun_at: float
    """When the term began, on the same clock as every `now`.

    Nodes that have not connected to this leader yet must be waited for too, so no drain completes
    before `LIMIT_S` after this time.
    """
    _states_by_pod: dict[str, dict[Key, int]] = field(
        default_factory=dict
    )  # states by pod uid and slice
    _waits: dict[str, _Wait[DrainWaiter]] = field(default_factory=dict)  # by pod uid
    _applied: dict[str, int] = field(default_factory=dict)  # revisions by node
    _reported: dict[str, int] = field(default_factory=dict)  # the same, with the nodes that lag
    _lowest_awaited: int = 0  # the lowest revision that is waited for
    _nodes_behind: int = 0  # how many nodes have not applied `_lowest_awaited`
    _highest_awaited: int = 0  # the highest revision that was ever waited for
    _term_is_new: bool = True  # true until `LIMIT_S` after `begun_at`

    def slices_changed(self, updates: Sequence[CacheUpdate]) -> list[DrainWaiter]:
        """Apply EndpointSlice updates, and return the waiters that can be answered now."""
        affected = False
        for update in updates:
            entry = update.entry
            before, after = _endpoint_states(update.old), _endpoint_states(update.new)
            for uid in before.keys() - after.keys():
                multimaps.discard(self._states_by_pod, uid, entry.key)
                affected |= uid in self._waits
            for uid, state in after.items():
                if before.get(uid) != state:
                    state_or_revision = update.revision if state == _LEAVING else state
                    self._states_by_pod.setdefault(uid, {})[entry.key] = state_or_revision
                    affected |= uid in self._waits
        if not affected:
            return []
        for uid, wait in self._waits.items():
            if wait.revision == _SERVED:
                wait.revision = self._revision(uid)
        return self._release()

    def lowest_reported(self) -> float:
        """Return the revision that all reporting proxies have applied, or infinity without any."""
        return 0 if self._term_is_new else min(self._reported.values(), default=math.inf)

    def serves(self, uid: str) -> bool:
        """Return whether a pod receives traffic, or did until it began to terminate."""
        return self._revision(uid) != _UNREADY

    def slices_of(self, uid: str) -> list[Key]:
        """Return the EndpointSlices that list a pod."""
        return list(self._states_by_pod.get(uid, ()))

    def wait_for(self, uid: str, waiter: DrainWaiter, now: float) -> list[DrainWaiter]:
        """Start waiting for a pod to drain, and return the waiters that can be answered now."""
        if len(self._waits) >= WAITS_MAX:
            return [waiter]
        self._waits[uid] = _Wait(waiter, now, self._revision(uid))
        return self._release()

    def applied(self, node: str, revision: int) -> list[DrainWaiter]:
        """Record the revision that a node's proxies have applied, or 0 if it reports none.

        Return the waiters that can be answered now.
        """
        if revision:
            self._reported[node] = revision
        else:
            self._reported.pop(node, None)
        before = self._applied.get(node, 0)
        if revision == before:
            return []
        if not revision:
            del self._applied[node]
            return self._release()
        if not before and revision < self._highest_awaited:
            return []  # a new node counts only once it has caught up, so that it delays no drain
        self._applied[node] = revision
        if not 0 < before < self._lowest_awaited <= revision:
            return []
        self._nodes_behind -= 1
        return [] if self._nodes_behind else self._release()

    def overdue(self, now: float) -> list[DrainWaiter]:
        """Time out old waits, and return the waiters that can be answered now."""
        self._term_is_new = self._term_is_new and now < self.begun_at + LIMIT_S
        expired = [uid for uid, wait in self._waits.items() if wait.since + LIMIT_S <= now]
        timed_out = [self._waits.pop(uid) for uid in expired]
        needed = max((wait.revision for wait in timed_out), default=0)
        for node in [node for node, applied in self._applied.items() if applied < needed]:
            del self._applied[node]
        return [wait.waiter for wait in timed_out] + self._release()

    def _revision(self, uid: str) -> int:
        """Return the revision at which a pod began to terminate, or `_SERVED` or `_UNREADY`."""
        states = self._states_by_pod.get(uid, {}).values()
        return _SERVED if _SERVED in states else max(states, default=_UNREADY)

    def _release(self) -> list[DrainWaiter]:
        """Remove and return the waiters that are done, and recount the nodes that are behind."""
        lowest_applied = 0 if self._term_is_new else min(self._applied.values(), default=math.inf)
        drained = [
            uid for uid, wait in self._waits.items() if _SERVED < wait.revision <= lowest_applied
        ]
        waiters = [self._waits.pop(uid).waiter for uid in drained]
        revisions = [wait.revision for wait in self._waits.values() if wait.revision != _SERVED]
        self._highest_awaited = max((self._highest_awaited, *revisions))
        self._lowest_awaited = min(revisions, default=0)
        self._nodes_behind = sum(
            applied < self._lowest_awaited for applied in self._applied.values()
        )
        return waiters


def _endpoint_states(entry: CacheEntry | None) -> dict[str, int]:
    """Return the state of each pod in a slice, by uid."""
    if entry is None:
        return {}
    states = {}
    for endpoint in entry.message.endpoints:
        conditions = endpoint.conditions
        if conditions.terminating:
            state = _LEAVING
        elif conditions.ready or not conditions.HasField("ready"):
            state = _SERVED
        else:
            state = _UNREADY
        states[endpoint.targetRef.uid] = state
    return states
