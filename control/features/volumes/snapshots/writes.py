"""Writes and Events for the custom resources of the VolumeSnapshot API.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from holdfast.api.codec.special_types import json_text
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.crd.objects import content_of
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects import events
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.controllers import updates
from holdfast.control.controllers.reconcile import Decision

if TYPE_CHECKING:
    from holdfast.api.meta.v1.custom_pb2 import CustomObject
    from holdfast.control.cache import CacheEntry

MESSAGE_CHARACTERS_MAX = 2000
_SOURCE = events.EventSource("snapshot-controller")
_KINDS = {snapshots.SNAPSHOTS: "VolumeSnapshot", snapshots.CONTENTS: "VolumeSnapshotContent"}


def set_fields(entry: CacheEntry, part: str, fields: Mapping[str, Any]) -> Decision:
    """Return the write that sets fields of the "spec" or "status". The value None removes one."""
    tree = content_of(entry.message)
    merged = {**(tree.get(part) or {}), **fields}
    tree[part] = {name: value for name, value in merged.items() if value is not None}

    def replace_json(copy: CustomObject) -> None:
        copy.json = json_text(tree)

    return updates.update_object(entry, replace_json, "status" if part == "status" else "")


def set_annotation(entry: CacheEntry, name: str, *, present: bool) -> Decision:
    """Return the write that adds or removes an annotation whose value is "yes"."""

    def change(copy: CustomObject) -> None:
        if present:
            copy.metadata.annotations[name] = "yes"
        else:
            copy.metadata.annotations.pop(name, None)

    return updates.update_object(entry, change)


def report_error(entry: CacheEntry, reason: str, message: str, now: float) -> Decision:
    """Put an error in the object's status and in an Event, unless the status already has it."""
    message = message[:MESSAGE_CHARACTERS_MAX]
    status = content_of(entry.message).get("status") or {}
    if (status.get("error") or {}).get("message") == message:
        return Decision()
    fields: dict[str, Any] = {"error": {"message": message, "time": format_time(now)}}
    # A snapshot whose deletion has failed is still intact.
    if not entry.message.metadata.HasField("deletionTimestamp"):
        fields["readyToUse"] = False
    warning = event(entry, reason, message, warning=True)
    return Decision(set_fields(entry, "status", fields).actions, events=[warning])


def reference(entry: CacheEntry) -> core.ObjectReference:
    """Return a reference to a VolumeSnapshot or VolumeSnapshotContent."""
    return core.ObjectReference(
        apiVersion=snapshots.API_VERSION,
        kind=_KINDS[entry.key.resource],
        namespace=entry.key.namespace or None,
        name=entry.key.name,
        uid=entry.message.metadata.uid,
    )


def event(entry: CacheEntry, reason: str, message: str, *, warning: bool = False) -> RecordedEvent:
    """Return an Event about a VolumeSnapshot or VolumeSnapshotContent."""
    severity = events.EventSeverity.WARNING if warning else events.EventSeverity.NORMAL
    return RecordedEvent(reference(entry), events.EventInfo(severity, reason, message), _SOURCE)


def format_time(unix_s: float) -> str:
    """Return a time as RFC 3339 text."""
    return datetime.fromtimestamp(int(unix_s), UTC).isoformat().replace("+00:00", "Z")
