"""Lists the fields in which two versions of an object differ, with their values as short texts.

A list item is named by its merge key, as in "containers[web].image". A list without keys, such as
a container's arguments, is one value. The status and the fields that the system maintains are left
out, and so is the last-applied annotation, which repeats the whole object.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import orjson

from holdfast.api import codec
from holdfast.api.kinds import Kind
from holdfast.api.managedfields.shapes import MergeShape, shape_of
from holdfast.api.objects import configuration, labels
from holdfast.api.rpc.v1 import changes_pb2 as wire
from holdfast.control.features.changes import redaction

VALUE_CHARACTERS_MAX = 200
PATH_CHARACTERS_MAX = 400
SHOWN_CHARACTERS_MAX = 8 << 10
"""Only the size of a longer value is recorded, because a search for credentials takes too long."""
DEPTH_MAX = 32
"""Anything that is nested more deeply is one value."""
_CONTEXT_CHARACTERS = 20
"""How much of a long value is kept before its first difference."""
_METADATA = ("labels", "annotations", "finalizers", "ownerReferences")
_IGNORED_ANNOTATIONS = (
    labels.LAST_APPLIED,
    configuration.RECORD,
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
)


class FieldDifference(NamedTuple):
    """One field with its JSON values, which may be secret. None stands for an unset field."""

    path: str
    before: Any
    after: Any
    has_secret_name: bool


def compare(kind: Kind, old: bytes, new: bytes) -> Iterator[FieldDifference | None]:
    """Yield the differences between two stored objects, and None wherever the caller may pause."""
    before = _tree(kind, old)
    yield None
    after = _tree(kind, new)
    yield None
    yield from _walk(FieldDifference("", before, after, has_secret_name=False), shape_of(kind), 0)


def to_field_change(resource: str, difference: FieldDifference) -> wire.FieldChange:
    """Return a difference as it may be stored: shortened, and without secret values."""
    path, before, after, has_secret_name = difference
    texts = (_text(before), _text(after))
    is_switch = isinstance(before if after is None else after, bool) and (
        before is None or isinstance(before, bool)
    )
    change = wire.FieldChange(path=path[:PATH_CHARACTERS_MAX])
    change.redacted = not is_switch and redaction.is_secret(
        resource, path, texts, has_secret_name=has_secret_name
    )
    start = 0
    if max(map(len, texts)) > VALUE_CHARACTERS_MAX:
        unequal = (at for at, (old, new) in enumerate(zip(*texts, strict=False)) if old != new)
        start = max(0, next(unequal, min(map(len, texts))) - _CONTEXT_CHARACTERS)
    if before is not None:
        change.before = "" if change.redacted else _excerpt(texts[0], start)
    if after is not None:
        change.after = "" if change.redacted else _excerpt(texts[1], start)
    return change


def _tree(kind: Kind, data: bytes) -> dict[str, Any]:
    message: Any = kind.message.FromString(data)
    message.metadata.ClearField("managedFields")
    tree = codec.to_json(message)
    tree.pop("status", None)
    metadata = tree.get("metadata", {})
    for name in _IGNORED_ANNOTATIONS:
        metadata.get("annotations", {}).pop(name, None)
    tree["metadata"] = {name: metadata[name] for name in _METADATA if metadata.get(name)}
    if kind.resource == "nodes" and message.spec.taints:  # in the notation of `holdfast taint`
        tree["spec"]["taints"] = ", ".join(
            f"{taint.key}{'=' if taint.value else ''}{taint.value}:{taint.effect}"
            for taint in message.spec.taints
        )
    return tree


def _walk(
    field: FieldDifference, shape: MergeShape, depth: int
) -> Iterator[FieldDifference | None]:
    path, before, after, has_secret_name = field
    yield None
    if before == after:
        return
    present = [value for value in (before, after) if value is not None]
    if depth == DEPTH_MAX or not any(present):
        yield field
    elif all(isinstance(value, dict) for value in present):
        before, after = before or {}, after or {}
        for name in {**before, **after}:
            if before.get(name) == after.get(name):
                continue
            # "key" is a credential in a ConfigMap, but not beside the name of a Secret.
            is_reference = name == "key" and shape.has("key") and shape.has("name")
            is_secret = has_secret_name or (not is_reference and redaction.is_secret_name(name))
            child_path = f"{path}.{name}" if path else name
            child = FieldDifference(child_path, before.get(name), after.get(name), is_secret)
            yield from _walk(child, shape.of(name), depth + 1)
    elif all(isinstance(value, list) for value in present):
        yield from _walk_list(field, shape, depth)
    else:
        yield field


def _walk_list(
    field: FieldDifference, shape: MergeShape, depth: int
) -> Iterator[FieldDifference | None]:
    keys = shape.keys or (("name", None),)
    before, after = _by_key(field.before or [], keys), _by_key(field.after or [], keys)
    if before is None or after is None:
        yield field
        return
    if before == after:  # only the order has changed
        yield field._replace(before=[*before], after=[*after])
    for key in {**before, **after}:
        old, new = before.get(key), after.get(key)
        if old is None or new is None:  # the path has the key, so do not repeat it as a field
            only = before[key] if new is None else after[key]
            rest = {name: value for name, value in only.items() if name not in dict(keys)}
            old, new = (None, rest) if old is None else (rest, None)
        is_variable = "value" in (old or {}) or "value" in (new or {})
        is_secret = field.has_secret_name or (is_variable and redaction.is_secret_name(key))
        item = FieldDifference(f"{field.path}[{key}]", old, new, is_secret)
        yield from _walk(item, shape.element, depth + 1)


def _by_key(items: list[Any], keys: tuple[tuple[str, Any], ...]) -> dict[str, Any] | None:
    """Return a list's items by their keys, or None if the keys do not identify them."""
    by_key = {}
    for item in items:
        if not isinstance(item, dict):
            return None
        parts = [item.get(name, default) for name, default in keys]
        if None in parts:
            return None
        by_key["/".join(map(str, parts))] = item
    return by_key if len(by_key) == len(items) else None


def _text(value: Any) -> str:
    if value is None:
        return ""
    text = value if isinstance(value, str) else orjson.dumps(value).decode()
    return text if len(text) <= SHOWN_CHARACTERS_MAX else f"({len(text)} characters)"


def _excerpt(text: str, start: int) -> str:
    end = start + VALUE_CHARACTERS_MAX
    return ("…" if start else "") + text[start:end] + ("…" if len(text) > end else "")
