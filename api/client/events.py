"""The client's data types: lists, watch events, batched writes and their outcomes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Any, Generic, NamedTuple

from holdfast.api.errors import ApiError
from holdfast.api.messages import MessageT_co


class EventType(StrEnum):
    """The type of a watch event.

    Types are relative to the watch's selectors: an object that stops matching is DELETED.
    """

    ADDED = "ADDED"
    MODIFIED = "MODIFIED"
    DELETED = "DELETED"  # the event carries the object's last state
    BOOKMARK = "BOOKMARK"  # no object: everything up to this revision has been sent


class Event(NamedTuple):
    """One watch event."""

    type: EventType
    revision: int
    """The revision of the change. Pass it as `after` to resume a watch."""
    object: Any
    """The object, with `metadata.resourceVersion` set, or None for a bookmark."""


class Listed(NamedTuple, Generic[MessageT_co]):
    """The result of `Client.list`."""

    objects: list[MessageT_co]
    revision: int
    """The revision of the list. A watch that starts after it misses no change."""
    continue_token: str = ""
    """The token for the next page, or "" if the list is complete."""


class WriteVerb(StrEnum):
    """The operation of a batched write."""

    CREATE = "create"
    UPDATE = "update"
    DELETE = "delete"


class Write(NamedTuple):
    """One write for `Client.batch`."""

    verb: WriteVerb
    resource: str
    message: Any = None
    """The object to create or update. Its `metadata.resourceVersion`, if set, is a precondition."""
    namespace: str = ""
    """Defaults to the namespace in `message`."""
    name: str = ""
    """Defaults to the name in `message`."""
    subresource: str = ""
    uid: str = ""
    """If set, the write applies only to the object with this UID."""
    grace_period_s: int | None = None
    """For DELETE: the grace period, or None for the object's own."""
    propagation: str = "Background"
    """For DELETE: "Background", "Foreground" or "Orphan"."""
    evicts: bool = False
    """For DELETE of a pod: mark it as evicted with the DisruptionTarget condition."""


class Outcome(NamedTuple):
    """The result of one write in a batch."""

    revision: int
    """The revision of the write, or 0 if it was rejected."""
    error: ApiError | None = None
    """The reason for the rejection, or None on success."""
    name: str = ""
    """The object's name, which the server may have generated."""
