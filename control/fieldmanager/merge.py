"""Structured merge for server-side apply: merging a configuration and removing fields.

Source: Merge and RemoveItems in structured-merge-diff.

A shape (`MergeShape`) is the merge schema of a value: it says whether the value is atomic, or is
merged by field or by list key. A step is one element of a field path, such as the key of a list
item. `MISSING` stands for an absent value.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.managedfields import fieldsets
from holdfast.api.managedfields.comparison import MISSING, is_whole, step_to
from holdfast.api.managedfields.fieldsets import FieldNode, Fields, FieldSet
from holdfast.api.managedfields.shapes import Granularity, MergeShape


def merge_values(live: Any, applied: Any, shape: MergeShape) -> Any:
    """Return `applied` merged over `live`, or `MISSING` if the result is empty."""
    if is_whole(shape, live, applied):
        return live if applied is MISSING else applied
    if shape.unit is not Granularity.FIELDS:
        return _merged_list(live or [], applied or [], shape) or MISSING
    live, applied = live or {}, applied or {}
    result = {}
    for name in {**live, **applied}:
        inner = merge_values(live.get(name, MISSING), applied.get(name, MISSING), shape.of(name))
        if inner is not MISSING:
            result[name] = inner
    return result or MISSING


def _merged_list(live: list[Any], applied: list[Any], shape: MergeShape) -> list[Any]:
    """Merge the items of an applied list into those of the live list, by key."""
    applied_by_step: dict[str, Any] = {}
    for item in applied:
        step = step_to(item, shape)
        if step in applied_by_step:
            message = (
                f"two elements of a merged list have the same key {fieldsets.format_path((step,))}"
            )
            raise ApiError(Reason.BAD_REQUEST, message)
        applied_by_step[step] = item
    steps = [step_to(item, shape) for item in live]
    live_by_step: dict[str, Any] = {}
    for step, item in zip(steps, live, strict=True):
        # Live items that share a key are replaced by the applied item instead of merged with it.
        live_by_step[step] = None if step in live_by_step else item
    result = []
    for step, index in _in_order(steps, list(applied_by_step)):
        before = live_by_step.get(step, MISSING) if index is None else live[index]
        result.append(merge_values(before, applied_by_step.get(step, MISSING), shape.element))
    return result


def _in_order(live: list[str], applied: list[str]) -> Iterator[tuple[str, int | None]]:
    """Yield the steps (item keys) of a merged list in order, each with a live index or None.

    Applied items keep their order and are paired with None. Every other item stays after its live
    predecessor and is paired with its index in the live list.
    """
    live_steps, wanted, emitted = set(live), set(applied), set[str]()
    shared = iter([step for step in applied if step in live_steps])
    next_shared = next(shared, None)
    live_index = applied_index = 0
    while live_index < len(live) or applied_index < len(applied):
        step = live[live_index] if live_index < len(live) else None
        if step is not None and applied_index < len(applied):
            if step == applied[applied_index]:
                emitted.add(step)
                yield step, None
                live_index += 1
                applied_index += 1
                next_shared = next(shared, None)
                continue
            if step in wanted and next_shared is not None and next_shared != step:
                live_index += 1
                continue
        if step is not None and step not in wanted:
            yield step, live_index
            live_index += 1
            continue
        live_index += step in emitted
        if applied_index < len(applied):
            emitted.add(applied[applied_index])
            yield applied[applied_index], None
            if applied[applied_index] == next_shared:
                next_shared = next(shared, None)
            applied_index += 1


def remove_fields(tree: Any, lost: Fields, shape: MergeShape) -> Any:
    """Return the object without the fields in `lost`. A map or list left empty becomes None."""
    return _drop_fields(tree, FieldSet(lost).tree, shape)


def _drop_fields(value: Any, lost: FieldNode, shape: MergeShape) -> Any:
    """Return a value without the fields below `lost`."""
    if shape.unit is Granularity.WHOLE or not isinstance(value, dict | list):
        return value
    # Leave a value alone if it does not match its schema, such as a list in place of a map.
    if isinstance(value, list) is (shape.unit is Granularity.FIELDS):
        return value
    if isinstance(value, dict):
        remaining = {}
        for name, inner in value.items():
            lost_below = lost.get(fieldsets.field_element(name))
            if lost_below is None:
                remaining[name] = inner
            elif not fieldsets.is_member(lost_below):
                remaining[name] = _drop_fields(inner, lost_below, shape.of(name))
        return remaining or None
    items = []
    for item in value:
        lost_below = lost.get(step_to(item, shape))
        if lost_below is None:
            items.append(item)
        elif not fieldsets.is_member(lost_below):
            items.append(_drop_fields(item, lost_below, shape.element))
    return items or None
