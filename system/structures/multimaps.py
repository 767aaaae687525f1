"""Indexes that map a key to several members, and must not keep the keys that have none left.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, TypeVar

Key = TypeVar("Key")
Member = TypeVar("Member")


def grouped(members: Iterable[Member], key_of: Callable[[Member], Key]) -> dict[Key, list[Member]]:
    """Return the members by their keys, in their order."""
    index: dict[Key, list[Member]] = {}
    for member in members:
        index.setdefault(key_of(member), []).append(member)
    return index


def discard(
    index: dict[Key, list[Member]] | dict[Key, set[Member]] | dict[Key, dict[Member, Any]],
    key: Key,
    member: Member,
) -> None:
    """Remove a member if it is present, and its key if it was the last."""
    members = index.get(key)
    if isinstance(members, dict):
        members.pop(member, None)
    elif members and member in members:
        members.remove(member)
    if not members:
        index.pop(key, None)
