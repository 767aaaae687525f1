"""Selects the writes that the change history records, and queues them until they are compared.

`add` runs on the write path, so it decodes nothing and keeps only references. Each user has a
bounded queue, and `take` serves the queues in turn, so a busy writer delays and loses only its own
changes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError
from holdfast.api.identity import Identity, for_controller
from holdfast.api.objects import configuration, rollouts
from holdfast.api.objects.conditions import BY_EVICTION
from holdfast.control.cache import served_kinds
from holdfast.control.features.changes.rows import ChangeSeries
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.control.cache import Cache
    from holdfast.control.registry.drafts import Draft
    from holdfast.control.registry.observers import ObservedCommit
    from holdfast.control.store.commands import Key

CREATED, CHANGED, DELETED = "created", "changed", "deleted"
SCALE, EVICTION, ROLLBACK, TAINT = "scale", "eviction", "rollback", "taint"

USER_WEIGHT_MAX = 8 << 20
WEIGHT_MAX = 32 << 20
"""Above this total, only users with less than `RESERVED_WEIGHT` may queue more, up to twice it."""
RESERVED_WEIGHT = 64 << 10
WRITE_WEIGHT = 300
COMPARISON_WEIGHT = 2500
"""A write's weight measures its memory and the work to record it: `WRITE_WEIGHT` and, if its fields
must be compared, this number and the bytes of both versions."""

_UNRECORDED_RESOURCES = frozenset(("events", "leases.coordination.k8s.io"))
_UNRECORDED_SUBRESOURCES = frozenset(("status", "binding"))
_DECISIONS = {
    for_controller(name).name: operation
    for name, operation in (
        ("horizontal-pod-autoscaler", SCALE),
        ("service-level-objective", SCALE),
        ("deployment-controller", ROLLBACK),
        ("statefulset-controller", ROLLBACK),
        ("daemonset-controller", ROLLBACK),
        ("node-lifecycle", TAINT),
        ("node-sessions", TAINT),
    )
}
"""The built-in controllers that appear in the history, each with the decision that is recorded."""
_ROLLED_BACK = rollouts.ROLLED_BACK.encode()


class QueuedWrite(NamedTuple):
    """A committed write whose fields have not been compared yet."""

    series: ChangeSeries
    impersonator: str
    time: float
    """In Unix seconds."""
    revision: int
    kind: Kind
    name: str
    action: str
    operation: str
    old: bytes
    """The stored object before the write, or b"" unless the action is `CHANGED`."""
    new: bytes
    weight: int


@dataclass(slots=True)
class _UserQueue:
    writes: deque[QueuedWrite] = field(default_factory=deque)
    weight: int = 0


def may_record(caller: Identity) -> bool:
    """Return whether any write of this caller can appear in the history."""
    return caller.name in _DECISIONS or not _is_system(caller)


def _is_system(caller: Identity) -> bool:
    return caller.is_system_component and not caller.impersonator


class ChangeBacklog:
    """The writes that wait to be recorded. It is true if there are any."""

    def __init__(self, cache: Cache) -> None:
        self._dropped_at: dict[str, float] = {}  # by namespace
        self._cache = cache
        self._queues: dict[str, _UserQueue] = {}
        self._weight = 0

    def __bool__(self) -> bool:
        return bool(self._queues or self._dropped_at)

    def add(self, commit: ObservedCommit) -> None:
        """Queue those writes of a commit that are recorded. `may_record` holds for its caller."""
        caller, now = commit.caller, commit.request.context.now
        decision = _DECISIONS[caller.name] if _is_system(caller) else ""
        queue = self._queues.get(caller.name) or _UserQueue()
        series: ChangeSeries | None = None
        for intent, draft, revision in commit.writes():
            if not (_is_decision(decision, intent, draft) if decision else _is_edit(intent, draft)):
                continue
            resource, namespace, name = draft.key
            total_max = WEIGHT_MAX if queue.weight >= RESERVED_WEIGHT else 2 * WEIGHT_MAX
            if queue.weight >= USER_WEIGHT_MAX or self._weight >= total_max:
                self._dropped_at[namespace] = now
                continue
            try:
                kind = served_kinds.by_resource(self._cache, resource)
            except ApiError:  # its CRD has just been removed
                continue
            old, new, weight = b"", b"", WRITE_WEIGHT
            if draft.base is None:
                action = CREATED
            elif intent.verb is IntentVerb.DELETE or not draft.data:
                action = DELETED
            else:
                action, old, new = CHANGED, draft.base.data, draft.data
                weight += COMPARISON_WEIGHT + len(old) + len(new)
            operation = decision or (
                EVICTION if intent.disruption == BY_EVICTION else intent.subresource
            )
            if series is None or series.namespace != namespace:
                series = self._series(namespace, caller.name)
            actor = caller.impersonator
            queue.writes.append(
                QueuedWrite(
                    series, actor, now, revision, kind, name, action, operation, old, new, weight
                )
            )
            queue.weight += weight
            self._weight += weight
        if queue.writes:
            self._queues[caller.name] = queue

    def take_gaps(self) -> list[tuple[Key, float]]:
        """Return and forget when writes last found no room, with the key of each gap row."""
        dropped_at, self._dropped_at = self._dropped_at, {}
        return [(self._series(name, "").gap_key(), time) for name, time in dropped_at.items()]

    def take(self, weight_max: int) -> Iterator[QueuedWrite]:
        """Remove and yield writes, one of each user in turn, until their weight reaches a limit."""
        while self._queues and weight_max > 0:
            user = next(iter(self._queues))
            queue = self._queues.pop(user)
            write = queue.writes.popleft()
            queue.weight -= write.weight
            self._weight -= write.weight
            weight_max -= write.weight
            if queue.writes:
                self._queues[user] = queue
            yield write

    def _series(self, namespace: str, user: str) -> ChangeSeries:
        entry = self._cache.get("namespaces", "", namespace)
        return ChangeSeries(namespace, entry.message.metadata.uid if entry else "", user)


def _is_edit(intent: Intent, draft: Draft) -> bool:
    """Return whether a user's write is recorded."""
    resource = draft.key.resource
    if resource in _UNRECORDED_RESOURCES or intent.subresource in _UNRECORDED_SUBRESOURCES:
        return False
    if intent.caller is not None and _is_system(intent.caller):
        return False  # A controller that writes for the user notes its own progress.
    if resource == "pods" and draft.base is None and intent.message is not None:
        return not any(owner.controller for owner in intent.message.metadata.ownerReferences)
    return True


def _is_decision(decision: str, intent: Intent, draft: Draft) -> bool:
    """Return whether a built-in controller's write may be its recorded decision."""
    if draft.base is None or not draft.data:
        return False
    if decision == SCALE:
        return intent.subresource == SCALE
    if decision == TAINT:
        return draft.key.resource == "nodes"
    return draft.key.resource in configuration.WORKLOADS and _ROLLED_BACK in draft.data
