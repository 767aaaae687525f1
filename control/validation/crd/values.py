"""Validation of JSON values against a CRD schema, with the messages of Kubernetes' validator.

Validation ratchets: a value that equals its old value is not checked, so an update is not rejected
for an existing error.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from holdfast.api.crd import formats
from holdfast.api.crd.schemas import StructuralSchema
from holdfast.api.objects.field_errors import FieldErrors, child_path

JSON_TYPE_NAMES = {
    dict: "object",
    list: "array",
    str: "string",
    bool: "boolean",
    int: "integer",
    float: "number",
    type(None): "null",
}
_INTEGER_BOUNDS = {"int32": 2**31, "int64": 2**63}
"""For each integer format, the bound N of its range, -N to N - 1."""
ABSENT: Final = object()
"""The sentinel for `old` when the stored object has no value that corresponds to the new one."""


def check(
    value: Any, schema: StructuralSchema, path: str, errors: FieldErrors, old: Any = ABSENT
) -> None:
    """Validate a value and everything inside it. `old` is its counterpart in the stored object."""
    if old is not ABSENT and json_equal(value, old):
        return
    if not _has_type(value, schema):
        _report_type(value, schema, path, errors)
    if value is not None:
        _check_alternatives(value, schema, path, errors)
        if isinstance(value, str):
            _check_string(value, schema, path, errors)
        elif isinstance(value, int | float) and not isinstance(value, bool):
            _check_number(value, schema, path, errors)
        elif isinstance(value, list):
            _check_list(value, schema, path, errors, old)
        elif isinstance(value, dict):
            _check_object(value, schema, path, errors, old)
    enum = schema.tree.get("enum")
    if enum and not any(json_equal(value, option) for option in enum):
        errors.unsupported(path, value, enum)


def json_equal(value: Any, other: Any) -> bool:
    """Return whether two JSON values are equal. True is not equal to 1."""
    return bool(value == other) and _has_same_booleans(value, other)


def _has_same_booleans(value: Any, other: Any) -> bool:
    """Return whether two values that are equal for Python have booleans in the same places."""
    if isinstance(value, dict):
        return all(map(_has_same_booleans, value.values(), map(other.get, value)))
    if isinstance(value, list):
        return all(map(_has_same_booleans, value, other))
    return isinstance(value, bool) is isinstance(other, bool)


def _has_type(value: Any, schema: StructuralSchema) -> bool:
    types = schema.types
    if not types or (value is None and schema.nullable):
        return True
    type_name = JSON_TYPE_NAMES[type(value)]
    is_integral = type_name == "integer" or (type_name == "number" and value.is_integer())
    return (
        type_name in types
        or (type_name == "integer" and "number" in types)
        or (is_integral and "integer" in types)
    )


def _report_type(value: Any, schema: StructuralSchema, path: str, errors: FieldErrors) -> None:
    type_name = JSON_TYPE_NAMES[type(value)]
    wanted = ",".join(schema.types)
    errors.wrong_type(path, type_name, f'{path} in body must be of type {wanted}: "{type_name}"')


def _check_alternatives(
    value: Any, schema: StructuralSchema, path: str, errors: FieldErrors
) -> None:
    """Validate a value against `anyOf`, `oneOf`, `allOf` and `not`."""
    if schema.any_of:
        errors_per_branch = _validate_each(value, schema.any_of, path)
        if all(errors_per_branch):
            errors.invalid(path, "", f'"{path}" must validate at least one schema (anyOf)')
            errors.extend(min(errors_per_branch, key=lambda branch_errors: len(branch_errors)))
    if schema.one_of:
        errors_per_branch = _validate_each(value, schema.one_of, path)
        valid = sum(not branch_errors for branch_errors in errors_per_branch)
        if valid != 1:
            detail = f"Found {valid} valid alternatives" if valid else "Found none valid"
            errors.invalid(
                path, "", f'"{path}" must validate one and only one schema (oneOf). {detail}'
            )
            errors.extend(min(errors_per_branch, key=lambda branch_errors: len(branch_errors)))
    if schema.all_of:
        errors_per_branch = _validate_each(value, schema.all_of, path)
        for branch_errors in errors_per_branch:
            errors.extend(branch_errors)
        if any(errors_per_branch):
            detail = ". None validated" if all(errors_per_branch) else ""
            errors.invalid(path, "", f'"{path}" must validate all the schemas (allOf){detail}')
    if schema.not_ is not None and not _validate_each(value, (schema.not_,), path)[0]:
        errors.invalid(path, "", f'"{path}" must not validate the schema (not)')


def _validate_each(value: Any, schemas: Sequence[StructuralSchema], path: str) -> list[FieldErrors]:
    errors_per_schema = []
    for schema in schemas:
        errors = FieldErrors()
        check(value, schema, path, errors)
        errors_per_schema.append(errors)
    return errors_per_schema


def _check_string(value: str, schema: StructuralSchema, path: str, errors: FieldErrors) -> None:
    """Validate a string's length, pattern and format."""
    tree = schema.tree
    max_length, min_length = tree.get("maxLength"), tree.get("minLength")
    pattern = tree.get("pattern")
    if max_length is not None and len(value) > max_length:
        errors.too_long(path, max_length)
    elif min_length is not None and len(value) < min_length:
        errors.invalid(path, value, f"{path} in body should be at least {min_length} chars long")
    elif pattern and not formats.matches(pattern, value):
        errors.invalid(path, value, f"{path} in body should match '{pattern}'")
    format_name = schema.format
    if (
        format_name
        and format_name not in _INTEGER_BOUNDS
        and not formats.is_valid(value, format_name)
    ):
        errors.wrong_type(path, value, f'{path} in body must be of type {format_name}: "{value}"')


def _check_number(value: float, schema: StructuralSchema, path: str, errors: FieldErrors) -> None:
    tree = schema.tree
    format_bound = _INTEGER_BOUNDS.get(schema.format)
    if format_bound is not None and not -format_bound <= value < format_bound:
        detail = f"Checked value must be of type integer with format {schema.format} in {path}"
        errors.invalid(path, "", detail)
    factor = tree.get("multipleOf")
    if factor and not _is_multiple(value, factor):
        errors.invalid(path, value, f"{path} in body should be a multiple of {factor}")
    maximum, minimum = tree.get("maximum"), tree.get("minimum")
    if maximum is not None:
        exclusive = tree.get("exclusiveMaximum", False)
        if value > maximum or (exclusive and value == maximum):
            bound = "less than" if exclusive else "less than or equal to"
            errors.invalid(path, value, f"{path} in body should be {bound} {maximum}")
    if minimum is not None:
        exclusive = tree.get("exclusiveMinimum", False)
        if value < minimum or (exclusive and value == minimum):
            bound = "greater than" if exclusive else "greater than or equal to"
            errors.invalid(path, value, f"{path} in body should be {bound} {minimum}")


def _is_multiple(value: float, factor: float) -> bool:
    if isinstance(value, int) and isinstance(factor, int):
        return value % factor == 0
    quotient = value / factor
    return abs(quotient - round(quotient)) < 1e-9 * max(1.0, abs(quotient))


def _check_list(
    value: list[Any], schema: StructuralSchema, path: str, errors: FieldErrors, old: Any
) -> None:
    if schema.items is not None:
        before = by_key(old, schema)
        for index, item in enumerate(value):
            old_item = before.get(key_of(item, schema), ABSENT) if before else ABSENT
            check(item, schema.items, f"{path}[{index}]", errors, old_item)
    min_items, max_items = schema.tree.get("minItems"), schema.tree.get("maxItems")
    if min_items is not None and len(value) < min_items:
        errors.invalid(path, len(value), f"{path} in body should have at least {min_items} items")
    if max_items is not None and len(value) > max_items:
        errors.too_many(path, len(value), max_items)


def by_key(old: Any, schema: StructuralSchema) -> dict[Any, Any]:
    """Index the elements of an old list by key. The result is empty unless it is a map list."""
    if schema.list_type != "map" or not isinstance(old, list):
        return {}
    return {key_of(item, schema): item for item in old}


def key_of(item: Any, schema: StructuralSchema) -> Any:
    """Return the key of an element of a map list."""
    fields = item if isinstance(item, dict) else {}
    return tuple(repr(fields.get(name)) for name in schema.list_keys)


def _check_object(
    value: dict[str, Any], schema: StructuralSchema, path: str, errors: FieldErrors, old: Any
) -> None:
    tree = schema.tree
    min_properties, max_properties = tree.get("minProperties"), tree.get("maxProperties")
    if min_properties is not None and len(value) < min_properties:
        errors.invalid(
            path, len(value), f"{path} in body should have at least {min_properties} properties"
        )
    if max_properties is not None and len(value) > max_properties:
        errors.too_many(path, len(value), max_properties)
    before = old if isinstance(old, dict) else {}
    for name, item in value.items():
        child = schema.at(name)
        if schema.closed and name not in schema.properties:
            errors.invalid(path, name, f"{path}.{name} in body is a forbidden property")
        elif child is not None:
            check(item, child, child_path(path, name), errors, before.get(name, ABSENT))
    for name in tree.get("required") or ():
        if name not in value:
            errors.required(child_path(path, name))
