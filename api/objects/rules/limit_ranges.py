"""Defaulting and validation of LimitRanges. Source: Kubernetes' pkg/apis/core.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` reports that result as a field error.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from fractions import Fraction
from typing import TYPE_CHECKING

from holdfast.api.objects.pods import resources
from holdfast.api.objects.quotas.names import name_error as quota_name_error
from holdfast.api.values import names, quantity

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.api.objects.field_errors import FieldErrors

    Table = Mapping[str, meta.Quantity]

CONTAINER, POD, CLAIM = "Container", "Pod", "PersistentVolumeClaim"
TYPES = (CONTAINER, POD, CLAIM)
_ORDERED = (
    ("min", "max", "min", "min value {} is greater than max value {}"),
    ("min", "defaultRequest", "defaultRequest", "min value {} is greater than default request {}"),
    ("defaultRequest", "max", "defaultRequest", "default request {} is greater than max value {}"),
    (
        "defaultRequest",
        "default",
        "defaultRequest",
        "default request {} is greater than default {}",
    ),
    ("min", "default", "default", "min value {} is greater than default value {}"),
    ("default", "max", "default", "default value {} is greater than max value {}"),
)
"""Each row has a field, a field that it must not exceed, the field to report, and the message."""
_FIELDS = ("max", "min", "default", "defaultRequest", "maxLimitRequestRatio")


def default(item: core.LimitRange) -> None:
    """Default container entries: `default` from `max`, `defaultRequest` from `default` or `min`."""
    for limit in item.spec.limits:
        if limit.type == CONTAINER:
            for target, source in (
                (limit.default, limit.max),
                (limit.defaultRequest, limit.default),
                (limit.defaultRequest, limit.min),
            ):
                for name, value in source.items():
                    if name not in target:
                        target.get_or_create(name).CopyFrom(value)


def validate(item: core.LimitRange, errors: FieldErrors) -> None:
    """Check that each type appears once, and that min, the defaults and max are in order."""
    types: set[str] = set()
    for index, limit in enumerate(item.spec.limits):
        path = f"spec.limits[{index}]"
        errors.rule(f"{path}.type", limit.type, _type_error(limit.type))
        errors.unique(f"{path}.type", limit.type, types)
        _validate_limit(limit, path, errors)


def _type_error(text: str) -> str:
    syntax_error = names.qualified(text)
    is_valid = text in TYPES or "/" in text
    return syntax_error or ("" if is_valid else "must be a standard limit type or fully qualified")


def _validate_limit(limit: core.LimitRangeItem, path: str, errors: FieldErrors) -> None:
    tables: dict[str, Table] = {field: getattr(limit, field) for field in _FIELDS}
    if limit.type == POD:
        for field in ("default", "defaultRequest"):
            if tables.pop(field):
                errors.forbidden(f"{path}.{field}", "may not be specified when `type` is 'Pod'")
    elif limit.type == CLAIM and "storage" not in limit.min and "storage" not in limit.max:
        errors.required(f"{path}.limits", "a minimum or maximum of storage")
    name_error = quota_name_error if limit.type == CLAIM else resources.name_error
    values: dict[str, dict[str, Fraction]] = {}
    for field, table in tables.items():
        for name, value in table.items():
            field_path = f"{path}.{field}[{name}]"
            errors.rule(field_path, name, name_error(name))
            parsed = resources.parse_quantity(value.string, field_path, errors)
            if parsed is not None:
                values.setdefault(name, {})[field] = parsed
    for name, values_by_field in sorted(values.items()):
        _compare(name, values_by_field, tables, path, errors)


def _compare(
    name: str,
    values: Mapping[str, Fraction],
    tables: Mapping[str, Table],
    path: str,
    errors: FieldErrors,
) -> None:
    """Check that the limits for the resource `name` are consistent with each other.

    `values` has its parsed amounts by field, such as "min". `tables` has each field's quantities.
    """
    for lower, upper, blamed_field, message_format in _ORDERED:
        if lower in values and upper in values and values[lower] > values[upper]:
            texts = [_text(tables, field, name) for field in (lower, upper)]
            field_path = f"{path}.{blamed_field}[{name}]"
            errors.invalid(
                field_path, _text(tables, blamed_field, name), message_format.format(*texts)
            )
    ratio, field_path = values.get("maxLimitRequestRatio"), f"{path}.maxLimitRequestRatio[{name}]"
    if ratio is not None:
        text = _text(tables, "maxLimitRequestRatio", name)
        if ratio < 1:
            errors.invalid(field_path, text, f"ratio {text} is less than 1")
        if values.get("min") and "max" in values and ratio > values["max"] / values["min"]:
            max_ratio = float(values["max"] / values["min"])
            errors.invalid(
                field_path, text, f"ratio {text} is greater than max/min = {max_ratio:f}"
            )
    if resources.is_overcommittable(name) or not {"default", "defaultRequest"} <= values.keys():
        return
    if values["default"] != values["defaultRequest"]:
        text = _text(tables, "defaultRequest", name)
        detail = f"must be equal to the default value {_text(tables, 'default', name)} of {name}"
        errors.invalid(f"{path}.defaultRequest[{name}]", text, detail)


def _text(tables: Mapping[str, Table], field: str, name: str) -> str:
    value = tables[field].get(name)
    return quantity.canonical(value.string) if value is not None else ""
