"""Pruning of the fields of a custom resource that its schema does not declare.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.crd.schemas import EMPTY_SCHEMA, StructuralSchema
from holdfast.api.errors import FIELD_ERRORS_MAX
from holdfast.api.objects.field_errors import child_path

TYPE_AND_NAME = ("apiVersion", "kind", "metadata")
"""The fields of an embedded resource that are never pruned."""


def prune(value: Any, schema: StructuralSchema) -> list[str]:
    """Remove unknown fields from a JSON tree in place, and return their sorted paths.

    Only the first `FIELD_ERRORS_MAX` are returned.
    """
    pruned: list[str] = []
    _prune(value, schema, "", pruned, keeps=schema.preserves)
    return sorted(pruned)


def _prune(
    value: Any, schema: StructuralSchema, path: str, pruned: list[str], *, keeps: bool
) -> None:
    """Prune one value, and append the paths of the removed fields to `pruned`.

    If `keeps` is true, the value's unknown fields are preserved, and so are those of its list
    elements.
    """
    if isinstance(value, dict):
        for name in tuple(value):
            if schema.embedded and name in TYPE_AND_NAME:
                continue
            child_schema = schema.at(name)
            if child_schema is not None and not isinstance(value[name], (dict, list)):
                continue
            field_path = child_path(path, name)
            if child_schema is not None:
                _prune(value[name], child_schema, field_path, pruned, keeps=child_schema.preserves)
            elif not keeps:
                if len(pruned) < FIELD_ERRORS_MAX:
                    pruned.append(field_path)
                del value[name]
    elif isinstance(value, list):
        items = schema.items or EMPTY_SCHEMA
        for index, item in enumerate(value):
            _prune(item, items, f"{path}[{index}]", pruned, keeps=keeps or items.preserves)
