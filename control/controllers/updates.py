"""Shorthands for controller decisions that update a single object or record an Event about it.

A `Decision` is the result of a reconcile: the writes to make and the Events to record. Each update
but `status_writes` succeeds only if the object is unchanged since it was read.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.objects import conditions, events
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.controllers.reconcile import NOTHING, Decision, ReconcileKey, WriteAction
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.store.commands import Key

SOURCE = events.EventSource("persistentvolume-controller")


def update_object(
    entry: CacheEntry, change: Callable[[Any], None], subresource: str = ""
) -> Decision:
    """Apply `change` to a copy of the object, and return its update if the copy differs."""
    copy = entry.copy_message()
    change(copy)
    if copy == entry.message:
        return NOTHING
    return Decision([WriteAction(Intent.update_of(entry, copy, subresource))])


def update_if_present(
    view: ClusterView, key: Key, change: Callable[[Any], None], subresource: str = ""
) -> Decision:
    """Like `update_object`, for an object that may have been deleted during a CSI call."""
    entry = view.get(*key)
    return NOTHING if entry is None else update_object(entry, change, subresource)


def status_writes(resource: str, stored: Any, status: Message) -> list[WriteAction]:
    """Return the write of `Intent.status_of`, or nothing if the status is unchanged."""
    if stored.HasField("status") and status == stored.status:
        return []
    return [WriteAction(Intent.status_of(resource, stored, status))]


def delete_after_ttl(entry: CacheEntry, now: float) -> Decision:
    """Delete a finished object once `ttlSecondsAfterFinished` have passed since its completion."""
    stored = entry.message
    if not stored.spec.HasField("ttlSecondsAfterFinished") or entry.is_deleting:
        return NOTHING
    expires_at = stored.status.completionTime.seconds + stored.spec.ttlSecondsAfterFinished
    if now < expires_at:
        return Decision(requeue_at=expires_at)
    return Decision([WriteAction(Intent.deletion_of(entry))])


def add_finalizer(entry: CacheEntry, finalizer: str) -> Decision:
    """Return the update that adds a finalizer, unless the object has it or is being deleted."""
    meta = entry.message.metadata
    if finalizer in meta.finalizers or meta.HasField("deletionTimestamp"):
        return NOTHING
    return update_object(entry, lambda copy: copy.metadata.finalizers.append(finalizer))


def remove_finalizer(entry: CacheEntry, finalizer: str) -> Decision:
    """Return the update that removes a finalizer from the object."""

    def release(copy: Any) -> None:
        copy.metadata.finalizers[:] = [f for f in copy.metadata.finalizers if f != finalizer]

    return update_object(entry, release)


def remove_conditions(claim: Any, types: Container[str]) -> None:
    """Remove the conditions of these types in place. Pass a copy of the cached claim."""
    conditions.remove_conditions(claim.status.conditions, types)


def event_decision(
    entry: CacheEntry, reason: str, message: str, *, warning: bool = False
) -> Decision:
    """Return a decision that only records a `volume_event`."""
    return Decision(events=[volume_event(entry, reason, message, warning=warning)])


def report_csi_error(
    reason: str, key: Key, view: ClusterView, error: Exception, _now: float
) -> Decision:
    """Record a driver's error as a warning about an object, unless the object is gone."""
    entry = view.get(*key)
    return NOTHING if entry is None else event_decision(entry, reason, str(error), warning=True)


def volume_event(
    entry: CacheEntry, reason: str, message: str, *, warning: bool = False
) -> RecordedEvent:
    """Return an Event of the storage controllers about the object."""
    return event_about(SOURCE, entry, reason, message, warning=warning)


def event_about(
    source: events.EventSource,
    entry: CacheEntry,
    reason: str,
    message: str,
    *,
    warning: bool = False,
) -> RecordedEvent:
    """Return an Event about an object of a built-in kind."""
    severity = events.EventSeverity.WARNING if warning else events.EventSeverity.NORMAL
    reference = events.object_reference(kinds.by_resource(entry.key.resource), entry.message)
    return RecordedEvent(reference, events.EventInfo(severity, reason, message), source)


def key_of(entry: CacheEntry) -> ReconcileKey:
    """Return the object's reconcile key."""
    return ReconcileKey(entry.key.namespace, entry.key.name)
