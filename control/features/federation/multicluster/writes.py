"""Turns a stored object and its desired state into the write between them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.control.controllers.reconcile import WriteAction, accepts_new_objects
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.messages import ApiObject
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


def put(view: ClusterView, resource: str, desired: ApiObject) -> list[WriteAction]:
    """Return the write, if one is needed, that creates or updates an object.

    `desired` replaces the object's content, labels and annotations, and its owners if it has any.
    It receives the rest of the stored metadata.
    """
    wanted = desired.metadata
    entry = view.get(resource, wanted.namespace, wanted.name)
    if entry is None:
        create = Intent(IntentVerb.CREATE, resource, wanted.namespace, wanted.name, desired)
        return [WriteAction(create)] if accepts_new_objects(view, wanted.namespace) else []
    metadata = type(wanted)()
    metadata.CopyFrom(entry.message.metadata)
    metadata.ClearField("labels")
    metadata.ClearField("annotations")
    if wanted.ownerReferences:
        metadata.ClearField("ownerReferences")
    metadata.MergeFrom(wanted)
    wanted.CopyFrom(metadata)
    if desired == entry.message:
        return []
    return [WriteAction(Intent.update_of(entry, desired))]


def delete(*entries: CacheEntry | None) -> list[WriteAction]:
    """Return the deletions of those objects that exist and are not being deleted."""
    return [
        WriteAction(Intent.deletion_of(entry))
        for entry in entries
        if entry is not None and not entry.message.metadata.HasField("deletionTimestamp")
    ]
