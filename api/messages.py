"""Static types for objects of several kinds, and the copies and edits that protobuf lacks.

The unions and `UnknownObject` exist only under TYPE_CHECKING, so that this loads no messages.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, MutableSequence, Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

if TYPE_CHECKING:
    import typing_extensions
    from google.protobuf.message import Message

    from holdfast.api.apps.v1.apps_pb2 import DaemonSet, Deployment, ReplicaSet, StatefulSet
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta

    RollingWorkload = Deployment | StatefulSet | DaemonSet
    Workload = RollingWorkload | ReplicaSet | Job

    class UnknownObject(Any):  # type: ignore[misc]
        """An object whose kind is known only at run time. mypy checks only its metadata."""

        metadata: ObjectMeta

    MessageT_co = typing_extensions.TypeVar("MessageT_co", covariant=True, default=Any)
else:
    MessageT_co = TypeVar("MessageT_co", covariant=True)  # A default needs Python 3.13.

_Message = TypeVar("_Message", bound="Message")
_Item = TypeVar("_Item")


class ApiObject(Protocol):
    """An object of any kind."""

    DESCRIPTOR: Any

    @property
    def metadata(self) -> ObjectMeta: ...


class ObjectEntry(Protocol[MessageT_co]):
    """The control node's `CacheEntry`, which `holdfast.api` cannot import."""

    key: Any
    created: int
    data: bytes

    @property
    def message(self) -> MessageT_co: ...


class ObjectView(Protocol):
    """The control node's cache, or a view of it."""

    def get(self, resource: str, namespace: str, name: str) -> ObjectEntry | None: ...
    def list(self, resource: str, namespace: str = "") -> Sequence[ObjectEntry]: ...
    def by_index(self, resource: str, index: str, value: str) -> Sequence[ObjectEntry]: ...


def copy_of(message: _Message) -> _Message:
    """Return a deep copy of a message, which the caller may modify."""
    copy = type(message)()
    copy.CopyFrom(message)
    return copy


def set_defaults(message: Message, **defaults: str | int) -> None:
    """Set those of the given optional fields that are unset. An explicit 0 or "" stays."""
    for field, value in defaults.items():
        if not message.HasField(field):
            setattr(message, field, value)


def remove_where(items: MutableSequence[_Item], matches: Callable[[_Item], bool]) -> None:
    """Remove the matching items from a repeated field, and keep the order of the others."""
    for index in reversed(range(len(items))):
        if matches(items[index]):
            del items[index]
