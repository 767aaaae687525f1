"""Construction and deduplication of core/v1 Events.

Controllers, the scheduler and node agents build their Events here, and count a recurrence with
`increment_count` instead of creating another object. Callers pass in the time, and a suffix that
makes the Event's name unique.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.core.v1 import core_pb2
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind

MESSAGE_BYTES_MAX = 1024
_NAME_MAX = 253


class EventSeverity(StrEnum):
    """The value of `Event.type`."""

    NORMAL = "Normal"
    WARNING = "Warning"


class EventSource(NamedTuple):
    """The source of an Event, such as "deployment-controller", or "kubelet" on a node."""

    component: str
    node: str = ""


class EventInfo(NamedTuple):
    """The content of an Event."""

    severity: EventSeverity
    reason: str
    """One CamelCase word that users can filter by."""
    message: str


class AnnotatedEventInfo(NamedTuple):
    """Like `EventInfo`, for an Event that programs read too."""

    severity: EventSeverity
    reason: str
    message: str
    annotations: tuple[tuple[str, str], ...]
    """The facts that the message states. Equal messages must have equal annotations."""


def object_reference(kind: Kind, message: Any, field_path: str = "") -> core_pb2.ObjectReference:
    """Return a reference to an object, or to a part of it such as "spec.containers{web}"."""
    meta = message.metadata
    return core_pb2.ObjectReference(
        apiVersion=kind.api_version,
        kind=kind.kind,
        namespace=meta.namespace or None,
        name=meta.name,
        uid=meta.uid,
        resourceVersion=meta.resourceVersion or None,
        fieldPath=field_path or None,
    )


def build(
    involved: core_pb2.ObjectReference,
    info: EventInfo | AnnotatedEventInfo,
    source: EventSource,
    now: float,
    suffix: str,
) -> core_pb2.Event:
    """Return a new Event about an object. `now` is in Unix seconds.

    `suffix` consists of lower-case letters and digits and makes the name unique. The Event is in
    the object's namespace, or in "default" for a cluster-scoped object.
    """
    event = core_pb2.Event(
        involvedObject=involved,
        reason=info.reason,
        message=phrases.truncate(info.message, MESSAGE_BYTES_MAX),
        type=info.severity,
        count=1,
        reportingComponent=source.component,
    )
    event.metadata.name = event_name(involved.name, suffix)
    event.metadata.namespace = involved.namespace or "default"
    if isinstance(info, AnnotatedEventInfo):
        event.metadata.annotations.update(dict(info.annotations))
    event.source.component = source.component
    if source.node:
        event.source.host = source.node
        event.reportingInstance = source.node
    event.firstTimestamp.seconds = int(now)
    event.lastTimestamp.seconds = int(now)
    return event


def event_name(involved: str, suffix: str) -> str:
    """Return the name for an Event about the object named `involved`."""
    return f"{involved[: _NAME_MAX - 1 - len(suffix)]}.{suffix}"


def increment_count(event: core_pb2.Event, now: float, times: int = 1) -> None:
    """Increment an Event's count in place. Copy an Event from the cache first."""
    event.count += times
    event.lastTimestamp.seconds = int(now)
