"""Copies and edits of protobuf messages that the protobuf library has no single call for.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, MutableSequence
from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from google.protobuf.message import Message

_Message = TypeVar("_Message", bound="Message")
_Item = TypeVar("_Item")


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
