"""Watch events, and the change records from which they are made.

A record is one change with the object's old and new state. It yields at most one event for each
watch. An event is encoded once and shared by all watchers. Records keep bytes, because decoded
messages would be five times as large.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from holdfast.api.codec import with_revision
from holdfast.api.codec.protowire import encode_varint, tag
from holdfast.api.rpc.v1 import resources_pb2 as rpc
from holdfast.control.cache.entries import CacheEventType
from holdfast.control.store.commands import Change, Key

Decode = Callable[[str, bytes], Any]
"""Takes a resource name and an object's stored bytes, and returns the decoded message."""

_EVENTS = tag(rpc.WatchReply, "events")
(_TYPE,) = tag(rpc.WatchEvent, "type")
(_REVISION,) = tag(rpc.WatchEvent, "revision")
_OBJECT = tag(rpc.WatchEvent, "object")


class CacheEvent:
    """One watch event, at the revision of its change.

    `data` is the object's stored bytes. For DELETED it is the last state that matched the watch,
    and for BOOKMARK it is None. `created` is the revision at which the object was created.
    """

    __slots__ = ("_encoded", "created", "data", "key", "revision", "type")

    def __init__(
        self,
        type_: CacheEventType,
        revision: int,
        key: Key | None,
        data: bytes | None,
        created: int = 0,
    ) -> None:
        self.type = type_
        self.revision = revision
        self.key = key
        self.data = data
        self.created = created
        self._encoded: bytes | None = None

    @property
    def object(self) -> bytes:
        """The object's bytes with the event's revision as its resourceVersion."""
        if self.data is None or self.key is None:
            return b""
        if self.key.resource.startswith("~"):  # An internal row, which has no resourceVersion.
            return self.data
        return with_revision(self.data, self.revision)

    @property
    def encoded(self) -> bytes:
        """The event encoded as field 1 of rpc.v1.WatchReply.

        A reply is a concatenation of these.
        """
        if self._encoded is None:
            body = bytearray((_TYPE, self.type, _REVISION))
            body += encode_varint(self.revision)
            payload = self.object
            if payload:
                body += _OBJECT + encode_varint(len(payload)) + payload
            self._encoded = _EVENTS + encode_varint(len(body)) + body
        return self._encoded

    def __repr__(self) -> str:
        return f"{self.type.name} {'/'.join(self.key or ())}@{self.revision}"


def bookmark(revision: int) -> CacheEvent:
    """Return a bookmark event, which says that everything up to `revision` has been sent."""
    return CacheEvent(CacheEventType.BOOKMARK, revision, None, None)


class ChangeRecord:
    """One change, as the watch cache's ring buffer of recent changes keeps it.

    - `old` and `new` are the stored bytes, or None where the object does not exist.
    - `created` is the revision at which the object was created.
    - `end` is the last revision of the change's commit.
    - `nodes` is the object's node before and after, for resources with a node index. It is None for
      other resources and for changes read from history.
    """

    __slots__ = ("_events", "created", "end", "key", "new", "nodes", "old", "revision", "size")

    def __init__(self, change: Change, nodes: tuple[str, str] | None = None) -> None:
        self.revision, self.key, self.new, self.old, self.created, _, self.end = change
        self.nodes = nodes
        # The bytes charged to the ring buffer: a fixed overhead, both states and one encoded event.
        self.size = 512 + len(self.old or b"") + 2 * len(self.new or b"")
        self._events: dict[CacheEventType, CacheEvent] | None = None

    def event(self, type_: CacheEventType) -> CacheEvent:
        """Return this change as an event of the given type. All callers share the same object."""
        if self._events is None:
            self._events = {}
        event = self._events.get(type_)
        if event is None:
            data = self.old if type_ == CacheEventType.DELETED else self.new
            event = CacheEvent(type_, self.revision, self.key, data, self.created)
            self._events[type_] = event
        return event

    def forget_events(self) -> None:
        """Drop the cached events to save memory. They are rebuilt on demand."""
        self._events = None


class EventBatch(NamedTuple):
    """The events that one call of `CacheWatcher.next` returns."""

    events: tuple[CacheEvent, ...]
    revision: int
    """The revision after which the watch can resume without missing anything.

    It is 0 until the initial state has been sent in full.
    """

    def serialize(self) -> bytes:
        """Return the batch as a serialized rpc.v1.WatchReply."""
        return b"".join([event.encoded for event in self.events])
