"""Shorthands for controller decisions that update a single object or record an Event about it.

A `Decision` is the result of a reconcile: the writes to make and the Events to record. Each update
succeeds only if the object is unchanged since it was read. The Events are meant for the storage
controllers, so their source is `persistentvolume-controller`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Container
from typing import TYPE_CHECKING, Any

from holdfast.api import kinds
from holdfast.api.event_correlator import RecordedEvent
from holdfast.api.objects import events
from holdfast.control.controllers.reconcile import NOTHING, Decision, ReconcileKey, WriteAction
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

SOURCE = events.EventSource("persistentvolume-controller")


def update_object(
    entry: CacheEntry, change: Callable[[Any], None], subresource: str = ""
) -> Decision:
    """Apply `change` to a copy of the object, and return its update if the copy differs."""
    copy = type(entry.message)()
    copy.CopyFrom(entry.message)
    change(copy)
    if copy == entry.message:
        return NOTHING
    revision = entry.revision
    intent = Intent(IntentVerb.UPDATE, *entry.key, copy, subresource, expect_revision=revision)
    return Decision([WriteAction(intent)])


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
    for condition in [
        candidate for candidate in claim.status.conditions if candidate.type in types
    ]:
        claim.status.conditions.remove(condition)


def event_decision(
    entry: CacheEntry, reason: str, message: str, *, warning: bool = False
) -> Decision:
    """Return a decision that only records an Event about the object."""
    return Decision(events=[volume_event(entry, reason, message, warning=warning)])


def volume_event(
    entry: CacheEntry, reason: str, message: str, *, warning: bool = False
) -> RecordedEvent:
    """Return an Event about the object."""
    severity = events.EventSeverity.WARNING if warning else events.EventSeverity.NORMAL
    reference = events.object_reference(kinds.by_resource(entry.key.resource), entry.message)
    return RecordedEvent(reference, events.EventInfo(severity, reason, message), SOURCE)


def key_of(entry: CacheEntry) -> ReconcileKey:
    """Return the object's reconcile key."""
    return ReconcileKey(entry.key.namespace, entry.key.name)
