"""Updates the managedFields of a changed object.

An object has two parts: its status, and everything else. It is "untracked" as long as each part has
been written by at most one field manager. Its managedFields entries are then stored without field
sets, which are derived when a client reads the object (see `holdfast.api.managedfields.derived`).
Tracking, which stores the field sets, starts with the first apply, the first write to a part by a
second manager, or the first edit of managedFields. Tracking every object would add 0.25 to 0.5 ms
to each write. The price is that gRPC, admission and the audit log see no `fieldsV1` in an untracked
one.

An intent is one requested write.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Any

import holdfast.control.registry.metadata as metadata
from holdfast.api import codec
from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.managedfields import derived, owners
from holdfast.api.managedfields.shapes import shape_of
from holdfast.api.objects.release_marks import RELEASES
from holdfast.control.fieldmanager import apply, updater
from holdfast.control.fieldmanager.updater import FieldWriter
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.intents import Intent

TRACKED_BYTES_MAX = 256 << 10
"""In an object larger than this, a second manager's write does not start tracking, because the
field sets could push the object over the size limit.
"""
_SHARED_BY_CLUSTER = frozenset(("events", "nodes", "pods", RELEASES))
"""Resources that several system components write at high rates. Their writes start no tracking."""


def changes_owners(intent: Intent, old: Any, kind: Kind | None = None) -> bool:
    """Return whether a write explicitly sets managedFields that differ from those of `old`.

    Only an apply or a direct edit of managedFields can do that. Such a write is stored even if
    nothing else changes. Without `kind`, an edit of an untracked object's entries is not detected.
    """
    if intent.applied is None and intent.subresource:
        return False
    if intent.applied is None and not owners.is_tracked(old.metadata):
        return kind is not None and _edits_derived_entries(intent, old, kind)
    sent = intent.message.metadata.managedFields
    if not sent and intent.applied is None:
        return False
    return _without_times(sent) != _without_times(old.metadata.managedFields)


def _edits_derived_entries(intent: Intent, old: Any, kind: Kind) -> bool:
    """Return whether a write edits the derived managedFields of an untracked object."""
    sent = intent.message.metadata
    if _is_reset(sent.managedFields):
        return bool(old.metadata.managedFields)
    if not owners.is_tracked(sent):
        return False
    managed_fields = derived.with_field_sets(old, kind).metadata.managedFields
    return _without_times(sent.managedFields) != _without_times(managed_fields)


def _is_reset(entries: Any) -> bool:
    """Return whether the list is one empty entry, which asks to clear managedFields."""
    return len(entries) == 1 and not entries[0].ListFields()


def _starts_tracking(intent: Intent, old: Any, kind: Kind, context: RequestContext) -> bool:
    """Return whether an untracked object's owners can no longer be derived after this write."""
    subresource = intent.subresource
    if not subresource and _edits_derived_entries(intent, old, kind):
        return True
    if kind.resource in _SHARED_BY_CLUSTER and context.caller.is_system_component:
        return False
    if subresource == derived.BINDING:
        return False
    for entry in old.metadata.managedFields:
        entry_subresource = entry.subresource
        # An object has two parts that may each have one manager: its status, and the rest.
        same_part = entry_subresource != derived.BINDING and (entry_subresource == "status") is (
            subresource == "status"
        )
        if same_part and (entry_subresource != subresource or entry.manager != context.manager):
            return bool(old.ByteSize() <= TRACKED_BYTES_MAX)
    return False


def update(new: Any, old: Any, intent: Intent, kind: Kind, context: RequestContext) -> None:
    """Set the managedFields of `new`, the object after the write."""
    untracked = intent.applied is None and not owners.is_tracked(old.metadata)
    if untracked and not _starts_tracking(intent, old, kind, context):
        # If no entries exist, adding one would make this writer seem to own every field.
        if old.metadata.managedFields:
            metadata.record_manager(new.metadata, kind, context, intent.subresource)
        return
    if intent.applied is None:
        entries = owners.to_entries(_owners_after(new, old, intent, kind, context))
    else:
        entries = list(intent.message.metadata.managedFields)
    del new.metadata.managedFields[:]
    new.metadata.managedFields.extend(entries)


def _owners_after(
    new: Any, old: Any, intent: Intent, kind: Kind, context: RequestContext
) -> owners.FieldOwners:
    """Return the field owners after a write, other than an apply, to a tracked object."""
    subresource = intent.subresource
    sent = [] if subresource else list(intent.message.metadata.managedFields)
    if _is_reset(sent):
        return {}
    field_owners = _owners_before(sent, old, kind)
    if subresource == "status" and isinstance(kind, CustomKind):
        trees = [tree_of(message, kind) for message in (old, new)]
        states = [{"status": tree["status"]} if "status" in tree else {} for tree in trees]
    elif subresource == "status":
        states = [{"status": codec.to_json(message.status)} for message in (old, new)]
    else:
        states = [tree_of(message, kind) for message in (old, new)]
    writer = writer_of(kind, context, subresource)
    return updater.update_owners(states[0], states[1], field_owners, writer, shape_of(kind))


def _owners_before(sent_entries: list[Any], old: Any, kind: Kind) -> owners.FieldOwners:
    """Return the owners before a write: `sent_entries` if valid, else the stored object's."""
    if sent_entries:
        with contextlib.suppress(ValueError):
            return owners.from_entries(sent_entries)
    if owners.is_tracked(old.metadata):
        return owners.from_entries(old.metadata.managedFields)
    return apply.current_owners(old.metadata, tree_of(old, kind), kind)


def writer_of(kind: Kind, context: RequestContext, part: str) -> FieldWriter:
    """Describe the current writer for the ownership algorithms. `part` is the subresource."""
    return FieldWriter(context.manager, part, kind.api_version, int(context.now))


def tree_of(message: Any, kind: Kind) -> dict[str, Any]:
    """Return an object as a JSON tree, without its managedFields."""
    tree = codec.to_json(message, kind)
    tree["metadata"].pop("managedFields", None)
    return tree


def _without_times(entries: Iterable[Any]) -> list[tuple[Any, ...]]:
    return [(e.operation, e.manager, e.subresource, e.apiVersion, e.fieldsV1.Raw) for e in entries]
