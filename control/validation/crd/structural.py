"""Validation that a CRD schema is structural.

In a structural schema, every field declares its type outside of `allOf`, `anyOf`, `oneOf` and
`not`. Pruning, defaulting and field ownership depend on this. Schemas are JSON trees here. Source:
ValidateStructural in apiextensions-apiserver.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from holdfast.api.crd import formats
from holdfast.api.crd.schemas import (
    EMBEDDED,
    INT_OR_STRING,
    LIST_KEYS,
    LIST_TYPE,
    MAP_TYPE,
    PRESERVE,
    RULES,
    Tree,
)
from holdfast.api.objects.field_errors import FieldErrors

ROOT, ITEM, FIELD = "at the root", "for specified array items", "for specified object fields"
"""The places where a schema node can be (its `level`), worded for use in error messages."""
_INT_OR_STRING_ANY_OF = [{"type": "integer"}, {"type": "string"}]
"""The one `anyOf` that may declare types, as the expansion of int-or-string."""
_MUST_BE_EMPTY = ("type", "title", "description")
"""The keywords that must be empty inside `allOf`, `anyOf`, `oneOf` and `not`."""
_MUST_BE_FALSE = ("nullable", PRESERVE, EMBEDDED, INT_OR_STRING)
"""The keywords that must be false inside `allOf`, `anyOf`, `oneOf` and `not`."""
_TYPE_FIELDS = ("apiVersion", "kind")


def check(schema: Tree, path: str, errors: FieldErrors) -> None:
    """Report everything that keeps a root schema from being structural."""
    own_errors = FieldErrors()
    _check_node(schema, ROOT, path, own_errors)
    for nested_path, nested in _nested_schemas(schema, path):
        _check_declared_outside(nested, schema, path, nested_path, own_errors)
    # The errors beyond the limit name no field, so they stay at the end.
    errors.extend(sorted(own_errors, key=lambda cause: (not cause.field, str(cause))))


def _check_node(schema: Tree, level: str, path: str, errors: FieldErrors) -> None:
    """Check a node that must declare its own type, and all nodes below it."""
    type_, items = schema.get("type"), schema.get("items")
    additional = schema.get("additionalProperties")
    if type_ == "array" and items is None:
        errors.required(f"{path}.items", "must be specified")
    if isinstance(items, dict):
        _check_node(items, ITEM, f"{path}.items", errors)
    for name, part in (schema.get("properties") or {}).items():
        _check_node(part, FIELD, f"{path}.properties[{name}]", errors)
    if additional is not None and level is ROOT:
        errors.forbidden(f"{path}.additionalProperties", "must not be used at the root")
    if isinstance(additional, dict):
        _check_node(additional, FIELD, f"{path}.additionalProperties", errors)
    _check_extensions(schema, path, errors)
    _check_value_constraints(schema, path, errors)
    embedded = schema.get(EMBEDDED)
    if embedded:
        _check_embedded(schema, path, errors)
    elif not type_ and not schema.get(INT_OR_STRING) and not schema.get(PRESERVE):
        errors.required(f"{path}.type", f"must not be empty {level}")
    if level is ROOT and type_ and type_ != "object":
        errors.invalid(f"{path}.type", type_, "must be object at the root")
    if level is ROOT or embedded:
        _check_type_and_metadata(schema, level, path, errors)


def _check_extensions(schema: Tree, path: str, errors: FieldErrors) -> None:
    """Check that x-kubernetes-int-or-string is not combined with a conflicting extension."""
    for name in (PRESERVE, EMBEDDED):
        if schema.get(INT_OR_STRING) and schema.get(name):
            errors.invalid(
                f"{path}.{name}", value=True, detail=f"must be false if {INT_OR_STRING} is true"
            )


def _check_embedded(schema: Tree, path: str, errors: FieldErrors) -> None:
    """Check a node that has x-kubernetes-embedded-resource."""
    type_ = schema.get("type")
    message = f"must be object if {EMBEDDED} is true"
    if not type_:
        errors.required(f"{path}.type", message)
    elif type_ != "object":
        errors.invalid(f"{path}.type", type_, message)
    if schema.get("additionalProperties") is not None:
        errors.forbidden(f"{path}.additionalProperties", f"must not be used if {EMBEDDED} is set")
    if not schema.get(PRESERVE) and not schema.get("properties"):
        message = f"must not be empty if {EMBEDDED} is true without {PRESERVE}"
        errors.required(f"{path}.properties", message)


def _check_type_and_metadata(schema: Tree, level: str, path: str, errors: FieldErrors) -> None:
    """Check apiVersion, kind and metadata.

    At the root, the schema may constrain no metadata fields other than name and generateName.
    """
    parts = schema.get("properties") or {}
    for name in _TYPE_FIELDS:
        type_ = parts.get(name, {}).get("type", "")
        if name in parts and type_ != "string":
            errors.invalid(f"{path}.properties[{name}].type", type_, "must be string")
    if "metadata" not in parts:
        return
    metadata, metadata_path = parts["metadata"], f"{path}.properties[metadata]"
    if metadata.get("type") != "object":
        errors.invalid(f"{metadata_path}.type", metadata.get("type", ""), "must be object")
    if level is ROOT:
        names = {*(metadata.get("properties") or {})}
        is_allowed = metadata.keys() <= {"type", "default", "properties"}
        if not is_allowed or not names <= {"name", "generateName"}:
            message = "must not specify anything other than name and generateName, but metadata is "
            errors.forbidden(metadata_path, f"{message}implicitly specified")


def _check_value_constraints(schema: Tree, path: str, errors: FieldErrors) -> None:
    """Check a node's pattern, and that its nested schemas constrain values but not structure."""
    pattern = schema.get("pattern")
    if pattern:
        try:
            formats.compile_pattern(pattern)
        except formats.PatternError as error:
            message = f"must be a valid regular expression, but isn't: {error}"
            errors.invalid(f"{path}.pattern", pattern, message)
    for nested_path, nested in _nested_schemas(schema, path):
        _check_nested(nested, nested_path, errors)


def _check_nested(nested: Tree, path: str, errors: FieldErrors) -> None:
    """Check that a schema inside `allOf`, `anyOf`, `oneOf` or `not` constrains only values."""
    for name in _MUST_BE_EMPTY:
        if nested.get(name):
            errors.forbidden(f"{path}.{name}", "must be empty to be structural")
    for name in _MUST_BE_FALSE:
        if nested.get(name):
            errors.forbidden(f"{path}.{name}", "must be false to be structural")
    for name in ("additionalProperties", "default", LIST_TYPE, MAP_TYPE):
        if nested.get(name) not in (None, False) or (name == "default" and name in nested):
            errors.forbidden(f"{path}.{name}", "must be undefined to be structural")
    for name in (LIST_KEYS, RULES):
        if nested.get(name):
            errors.forbidden(f"{path}.{name}", "must be empty to be structural")
    parts = nested.get("properties") or {}
    if "metadata" in parts:
        errors.forbidden(
            f"{path}.properties[metadata]", "must not be specified in a nested context"
        )
    for name, part in parts.items():
        _check_nested(part, f"{path}.properties[{name}]", errors)
    if isinstance(nested.get("items"), dict):
        _check_nested(nested["items"], f"{path}.items", errors)
    _check_value_constraints(nested, path, errors)


def _nested_schemas(schema: Tree, path: str) -> Iterator[tuple[str, Tree]]:
    """Yield the schemas in `allOf`, `anyOf`, `oneOf` and `not`, each with its path.

    The `anyOf` that expands int-or-string is left out.
    """
    for name in ("allOf", "anyOf", "oneOf"):
        parts = schema.get(name) or []
        for index, part in enumerate(parts):
            if name == "anyOf" and parts == _INT_OR_STRING_ANY_OF:
                continue
            if name == "allOf" and index == 0 and part.get("anyOf") == _INT_OR_STRING_ANY_OF:
                part = {key: value for key, value in part.items() if key != "anyOf"}
            yield f"{path}.{name}[{index}]", part
    if "not" in schema:
        yield f"{path}.not", schema["not"]


def _check_declared_outside(
    nested: Any, schema: Any, path: str, nested_path: str, errors: FieldErrors
) -> None:
    """Check that each field named in `allOf`, `anyOf`, `oneOf` or `not` is declared outside too.

    `nested` is the inner schema, at the path `nested_path`. `schema` is the outer one, at `path`.
    """
    if not isinstance(nested, dict):
        return
    if not isinstance(schema, dict):
        errors.required(path, f"because it is defined in {nested_path}")
        return
    declared = schema.get("properties") or {}
    for name, part in (nested.get("properties") or {}).items():
        step = f"properties[{name}]"
        _check_declared_outside(
            part, declared.get(name), f"{path}.{step}", f"{nested_path}.{step}", errors
        )
    _check_declared_outside(
        nested.get("items"), schema.get("items"), f"{path}.items", f"{nested_path}.items", errors
    )
    for deeper_path, part in _nested_schemas(nested, nested_path):
        _check_declared_outside(part, schema, path, deeper_path, errors)
