"""The managedFields field set of an object, and the difference between two versions of it.

Objects are JSON trees. `MISSING` stands for an absent value, which differs from null. A shape
(`MergeShape`) says whether a value is atomic, or is merged by field, by list key or as a set. A
step is one element of a field path. Source: Compare and ToFieldSet in structured-merge-diff.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.api.managedfields import fieldsets
from holdfast.api.managedfields.fieldsets import LEAF, FieldNode, Fields, FieldSet, with_itself
from holdfast.api.managedfields.shapes import Granularity, MergeShape


class _Missing:
    """The type of MISSING."""

    def __bool__(self) -> bool:
        return False


MISSING: Final = _Missing()
_Difference = tuple[FieldNode | None, FieldNode | None]
"""What was removed and what was changed at one path and below it."""


class FieldComparison(NamedTuple):
    """The fields that differ between two versions of an object."""

    removed: Fields
    changed: Fields  # includes added fields


def step_to(item: Any, shape: MergeShape) -> str:
    """Return the path element for a list item. Raises ApiError (BadRequest) if it has no key."""
    if shape.unit is Granularity.VALUES:
        return fieldsets.value(item)
    keys = {}
    for name, default in shape.keys:
        key_value = item.get(name, default) if isinstance(item, dict) else None
        if key_value is not None or (isinstance(item, dict) and name in item):
            keys[name] = key_value
    if not keys:
        names = ", ".join(name for name, _ in shape.keys)
        message = f"an element of a list that is merged by {names} has none of these fields"
        raise ApiError(Reason.BAD_REQUEST, message)
    return fieldsets.key_element(keys)


def is_whole(shape: MergeShape, *states: Any) -> bool:
    """Return whether a value is compared as a unit, because it is atomic or empty.

    `states` are the versions of the value, such as the old and the new one. It is also compared as
    a unit if one of them does not have the type that `shape` expects.
    """
    if shape.unit is Granularity.WHOLE or not any(states):
        return True
    expected_type = dict if shape.unit is Granularity.FIELDS else list
    return not all(isinstance(state, expected_type) for state in states if state)


def fields_of(tree: Any, shape: MergeShape) -> Fields:
    """Return the fields that a server-side apply of this tree would set."""
    return FieldSet.below(_collect(tree, shape))


def _collect(state: Any, shape: MergeShape) -> FieldNode | None:
    node: FieldNode = {}
    if shape.unit is Granularity.WHOLE:
        return LEAF
    if isinstance(state, dict) and shape.unit is Granularity.FIELDS:
        for name, child_value in state.items():
            child = _collect(child_value, shape.of(name))
            if child_value is None or child_value == {} or not shape.has(name):
                child = with_itself(child)
            if child is not None:
                node[fieldsets.field_element(name)] = child
    elif isinstance(state, list) and shape.unit is not Granularity.FIELDS:
        for step, items in _by_step(state, shape).items():
            node[step] = with_itself(_collect(items[0], shape.element)) if len(items) == 1 else LEAF
    elif state is not None:
        return LEAF
    return node or None


def compare(old: Any, new: Any, shape: MergeShape) -> FieldComparison:
    """Return the fields removed and changed from `old` to `new`.

    The changed fields include added fields and their newly added parents.
    """
    return FieldComparison(*map(FieldSet.below, _compare(old, new, shape)))


def _compare(old: Any, new: Any, shape: MergeShape) -> _Difference:
    if is_whole(shape, old, new):
        if new is MISSING:
            return LEAF, None
        return None, LEAF if old is MISSING or old != new else None
    removed, changed = {}, {}
    for step, pair, child_shape in _pairs(old, new, shape):
        if child_shape is None:  # elements with duplicate keys
            lost, gained = _compare_duplicates(*pair, shape.element)
        else:
            lost, gained = _compare(*pair, child_shape)
        if lost is not None:
            removed[step] = lost
        if gained is not None:
            changed[step] = gained
    return (
        with_itself(removed) if new is MISSING else removed or None,
        with_itself(changed) if old is MISSING else changed or None,
    )


def _pairs(
    old: Any, new: Any, shape: MergeShape
) -> Iterator[tuple[str, tuple[Any, Any], MergeShape | None]]:
    """Yield each path element with its old and new value and its shape.

    For duplicate keys, the values are lists and the shape is None.
    """
    if shape.unit is Granularity.FIELDS:
        old, new = old or {}, new or {}
        for name in {**old, **new}:
            pair = old.get(name, MISSING), new.get(name, MISSING)
            if pair[0] != pair[1]:
                yield fieldsets.field_element(name), pair, shape.of(name)
        return
    before, after = _by_step(old or [], shape), _by_step(new or [], shape)
    for step in {**before, **after}:
        left, right = before.get(step, []), after.get(step, [])
        if len(left) > 1 or len(right) > 1:
            yield step, (left, right), None
        else:
            yield step, (_first_or_missing(left), _first_or_missing(right)), shape.element


def _compare_duplicates(old: list[Any], new: list[Any], shape: MergeShape) -> _Difference:
    """Compare elements with the same key as one value, so one manager owns them all."""
    if len(old) > 1 and len(new) > 1:
        return None, LEAF if old != new else None
    if len(old) > 1:
        return LEAF, _compare(MISSING, new[0], shape)[1] if new else None
    return _compare(old[0], MISSING, shape)[0] if old else None, LEAF


def _by_step(items: list[Any], shape: MergeShape) -> dict[str, list[Any]]:
    items_by_step: dict[str, list[Any]] = {}
    for item in items:
        items_by_step.setdefault(step_to(item, shape), []).append(item)
    return items_by_step


def _first_or_missing(items: list[Any]) -> Any:
    return items[0] if items else MISSING
