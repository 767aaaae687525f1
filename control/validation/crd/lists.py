"""Uniqueness validation for custom resource lists of type set or map.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

import orjson

from holdfast.api.crd.schemas import StructuralSchema
from holdfast.api.objects.field_errors import FieldErrors, child_path


def check(value: Any, schema: StructuralSchema, path: str, errors: FieldErrors) -> None:
    """Report duplicate elements in every set or map list (x-kubernetes-list-type) in a value."""
    if not schema.has_unique_lists:
        return
    if isinstance(value, dict):
        for name, item in value.items():
            child = schema.at(name)
            if child is not None:
                check(item, child, child_path(path, name), errors)
    elif isinstance(value, list):
        if schema.list_type in ("set", "map"):
            _check_unique(value, schema, path, errors)
        if schema.items is not None:
            for index, item in enumerate(value):
                check(item, schema.items, f"{path}[{index}]", errors)


def _check_unique(
    value: list[Any], schema: StructuralSchema, path: str, errors: FieldErrors
) -> None:
    counts: dict[bytes, int] = {}
    for index, item in enumerate(value):
        identity: Any = item
        if schema.list_type == "map":
            if item is not None and not isinstance(item, dict):
                errors.invalid(
                    f"{path}[{index}]", item, "must be an object for an array of list-type map"
                )
                return
            fields = item or {}
            identity = {name: fields[name] for name in schema.list_keys if name in fields}
        text = orjson.dumps(identity, option=orjson.OPT_SORT_KEYS)
        counts[text] = counts.get(text, 0) + 1
        if counts[text] == 2:
            errors.duplicate(f"{path}[{index}]", identity)
