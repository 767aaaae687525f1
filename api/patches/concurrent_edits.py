"""Merges a user's edit of an object with what others have changed since the edit began.

Objects and the lists that have a merge key are merged element by element. Any other value, such as
the rules of an Ingress or a file in a ConfigMap, is one unit. If both sides have changed a unit in
different ways, that is a conflict, and the result has the stored value.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import Any, NamedTuple

from holdfast.api.patches.merge import json_equal
from holdfast.api.patches.schema import PatchSchema, child_path


class _Absent(Enum):
    ABSENT = "absent"


ABSENT = _Absent.ABSENT
"""The value of a field or a list's element that a version does not have."""


class ValueVersions(NamedTuple):
    """The JSON of one value in each version of an object, or `ABSENT`."""

    original: Any
    """When the edit began."""
    edited: Any
    stored: Any


class ValueConflict(NamedTuple):
    """A value that both the user and someone else have changed."""

    path: str
    """Such as "spec.rules" or "spec.containers[name=web].image"."""
    versions: ValueVersions


def merge_edit(
    versions: ValueVersions, schema: PatchSchema, conflicts: list[ValueConflict], path: str = ""
) -> Any:
    """Return the value with the changes of both sides, and add to `conflicts`."""
    original, edited, stored = versions
    if json_equal(original, edited) or json_equal(edited, stored):
        return stored
    if json_equal(original, stored):
        return edited
    if objects := _as_objects(versions, schema):
        merged = {}
        for key in dict.fromkeys((*objects.stored, *objects.edited, *objects.original)):
            values = ValueVersions(*(each.get(key, ABSENT) for each in objects))
            merged[key] = merge_edit(values, schema.of(key), conflicts, child_path(path, key))
        return {key: value for key, value in merged.items() if value is not ABSENT}
    if (lists := _by_key(versions, schema)) and (order := _merged_order(lists)) is not None:
        element = PatchSchema(message=schema.message, retains=schema.retains)
        items = (
            merge_edit(
                ValueVersions(*(each.get(key, ABSENT) for each in lists)),
                element,
                conflicts,
                f"{path}[{schema.key}={key}]",
            )
            for key in order
        )
        return [item for item in items if item is not ABSENT]
    conflicts.append(ValueConflict(path, versions))
    return stored


def _as_objects(versions: ValueVersions, schema: PatchSchema) -> ValueVersions | None:
    """Return the versions of an object whose fields can be merged one by one, or None."""
    if schema.null_entry is not None:  # A map of scalars disappears with its last entry.
        versions = ValueVersions(*({} if each is ABSENT else each for each in versions))
    elif versions.original is ABSENT:
        versions = versions._replace(original={})
    if schema.replaces or not all(isinstance(each, dict) for each in versions):
        return None
    # The fields of such an object exclude each other, as a volume's sources do.
    has_other_fields = versions.edited.keys() != versions.stored.keys()
    return None if schema.retains and has_other_fields else versions


def _by_key(versions: ValueVersions, schema: PatchSchema) -> ValueVersions | None:
    """Return the elements of each version of a list by their merge keys, or None if it has none."""
    if not schema.merges:
        return None
    indexed = []
    for version in versions:
        items = [] if version is ABSENT else version
        if not isinstance(items, list):
            return None
        keys = (
            item.get(schema.key) if schema.key and isinstance(item, dict) else item
            for item in items
        )
        indexed.append(dict(zip(map(str, keys), items, strict=True)))
        if len(indexed[-1]) < len(items):  # such as one port for TCP and UDP
            return None
    return ValueVersions(*indexed)


def _merged_order(lists: ValueVersions) -> list[str] | None:
    """Return the keys of both sides in order, or None if they have reordered it differently."""
    original, edited, stored = lists
    if not _is_reordered(original, stored):
        return _interleave([*edited], [*stored])
    if _is_reordered(original, edited) and _is_reordered(stored, edited):
        return None
    return _interleave([*stored], [*edited])


def _is_reordered(first: dict[str, Any], second: dict[str, Any]) -> bool:
    return [key for key in first if key in second] != [key for key in second if key in first]


def _interleave(keys: Sequence[str], others: Sequence[str]) -> list[str]:
    """Return `keys`, and each further one of `others` after the key that precedes it there."""
    known = set(keys)
    following: dict[str | None, list[str]] = {}
    previous = None
    for key in others:
        if key in known:
            previous = key
        else:
            following.setdefault(previous, []).append(key)
    ordered = following.get(None, [])
    for key in keys:
        ordered += [key, *following.get(key, ())]
    return ordered
