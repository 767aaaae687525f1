"""Validation of a CRD's OpenAPI v3 schema: the keywords that it may use, and its defaults.

Schemas are JSON trees here. Source: ValidateCustomResourceDefinitionOpenAPISchema and
ValidateDefaults in apiextensions-apiserver.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Iterator

from holdfast.api.crd import embedded, pruning
from holdfast.api.crd.schemas import (
    EMBEDDED,
    LIST_KEYS,
    LIST_TYPE,
    MAP_TYPE,
    PRESERVE,
    StructuralSchema,
    Tree,
)
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.validation.crd import lists, values

TYPES = ("array", "boolean", "integer", "number", "object", "string")
DEPTH_MAX = 64
"""The nesting limit of schemas. Deeper objects could not be parsed anyway."""
_UNSUPPORTED = ("id", "additionalItems", "patternProperties", "definitions", "dependencies", "$ref")
_NOT_AT_ROOT = frozenset(
    ("$schema", "default", "enum", "allOf", "anyOf", "oneOf", "not", "additionalProperties",
     "maxProperties", "minProperties", LIST_TYPE, LIST_KEYS, MAP_TYPE, EMBEDDED)
)  # fmt: skip
"""The keywords that the root schema may not use if the status subresource is enabled.

The status is then validated on its own, without the rest of the object.
"""


def check_root(schema: Tree, path: str, errors: FieldErrors, *, has_status: bool) -> None:
    """Validate the root schema of a CRD version."""
    if schema.get("nullable"):
        errors.forbidden(f"{path}.nullable", "nullable cannot be true at the root")
    if has_status and (forbidden := sorted(_NOT_AT_ROOT & schema.keys())):
        message = "must not be used at the root of the schema if the status subresource is enabled"
        errors.invalid(path, ",".join(forbidden), message)
    check(schema, path, errors)


def check(schema: Tree, path: str, errors: FieldErrors, depth: int = 0) -> None:
    """Validate a schema node and all nodes below it."""
    if depth > DEPTH_MAX:
        errors.invalid(path, "", f"is nested deeper than {DEPTH_MAX} schemas")
        return
    _check_keywords(schema, path, errors)
    _check_list_type(schema, path, errors)
    if schema.get("properties") and schema.get("additionalProperties") not in (None, True):
        message = "additionalProperties and properties are mutual exclusive"
        errors.forbidden(f"{path}.additionalProperties", message)
    for part_path, part in _subschemas(schema, path):
        check(part, part_path, errors, depth + 1)


def _subschemas(schema: Tree, path: str) -> Iterator[tuple[str, Tree]]:
    """Yield each direct subschema with its path."""
    for name in ("properties", "patternProperties", "definitions"):
        for key, part in (schema.get(name) or {}).items():
            yield f"{path}.{name}[{key}]", part
    for name in ("items", "additionalProperties", "not"):
        if isinstance(schema.get(name), dict):
            yield f"{path}.{name}", schema[name]
    for name in ("allOf", "anyOf", "oneOf"):
        for index, part in enumerate(schema.get(name) or ()):
            yield f"{path}.{name}[{index}]", part


def _check_keywords(schema: Tree, path: str, errors: FieldErrors) -> None:
    type_ = schema.get("type")
    if type_ == "null":
        message = "type cannot be set to null, use nullable as an alternative"
        errors.forbidden(f"{path}.type", message)
    elif type_ and type_ not in TYPES:
        errors.unsupported(f"{path}.type", type_, TYPES)
    for name in _UNSUPPORTED:
        if schema.get(name):
            errors.forbidden(f"{path}.{name}", f"{name} is not supported")
    if isinstance(schema.get("items"), list):
        errors.forbidden(f"{path}.items", "items must be a schema object and not an array")
    if schema.get("uniqueItems"):
        message = "uniqueItems cannot be set to true since the runtime complexity becomes quadratic"
        errors.forbidden(f"{path}.uniqueItems", message)
    if schema.get(PRESERVE) is False:
        errors.invalid(f"{path}.{PRESERVE}", value=False, detail="must be true or undefined")
    for name, required_type, allowed_values in (
        (MAP_TYPE, "object", ("atomic", "granular")),
        (LIST_TYPE, "array", ("atomic", "set", "map")),
    ):
        if name in schema and type_ != required_type:
            message = f"must be {required_type} if {name} is specified"
            if type_:
                errors.invalid(f"{path}.type", type_, message)
            else:
                errors.required(f"{path}.type", message)
        if name in schema and schema[name] not in allowed_values:
            errors.unsupported(f"{path}.{name}", schema[name], allowed_values)


def _check_list_type(schema: Tree, path: str, errors: FieldErrors) -> None:
    """Validate the schema of a set or map list, so that its elements can always be told apart."""
    kind, keys, items = schema.get(LIST_TYPE), schema.get(LIST_KEYS) or [], schema.get("items")
    if keys and kind != "map":
        message = f"must be map if {LIST_KEYS} is non-empty"
        if kind is None:
            errors.required(f"{path}.{LIST_TYPE}", message)
        else:
            errors.invalid(f"{path}.{LIST_TYPE}", kind, message)
    if kind not in ("set", "map") or not isinstance(items, dict):
        return
    if items.get("nullable"):
        message = f"cannot be nullable when {LIST_TYPE} is {kind}"
        errors.forbidden(f"{path}.items.nullable", message)
    if kind == "set":
        _check_set_items(items, f"{path}.items", errors)
        return
    if not keys:
        errors.required(f"{path}.{LIST_KEYS}", f"must not be empty if {LIST_TYPE} is map")
    if items.get("type") != "object":
        message = f"must be object if parent array's {LIST_TYPE} is map"
        errors.invalid(f"{path}.items.type", items.get("type", ""), message)
        return
    if len({*keys}) < len(keys):
        errors.invalid(f"{path}.{LIST_KEYS}", keys, "must not contain duplicate entries")
    for key in keys:
        _check_map_key(key, items, path, errors)


def _check_set_items(items: Tree, path: str, errors: FieldErrors) -> None:
    message = f"must be atomic as item of a list with {LIST_TYPE}=set"
    if items.get("type") == "array" and items.get(LIST_TYPE, "atomic") != "atomic":
        errors.invalid(f"{path}.{LIST_TYPE}", items[LIST_TYPE], message)
    if items.get("type") == "object" and items.get(MAP_TYPE) != "atomic":
        errors.invalid(f"{path}.{MAP_TYPE}", items.get(MAP_TYPE), message)


def _check_map_key(key: str, items: Tree, path: str, errors: FieldErrors) -> None:
    """Validate one entry of x-kubernetes-list-map-keys against the schema of the list's items."""
    part = (items.get("properties") or {}).get(key)
    key_path = f"{path}.items.properties[{key}]"
    if part is None:
        errors.invalid(f"{path}.{LIST_KEYS}", [key], "entries must all be names of item properties")
        return
    if part.get("type") in ("array", "object"):
        message = f"must be a scalar type if parent array's {LIST_TYPE} is map"
        errors.invalid(f"{key_path}.type", part["type"], message)
    prefix = f"this property is in {LIST_KEYS}, so it"
    if key not in (items.get("required") or ()) and "default" not in part:
        errors.required(
            f"{key_path}.default", f"{prefix} must have a default or be a required property"
        )
    if part.get("nullable"):
        errors.forbidden(f"{key_path}.nullable", f"{prefix} cannot be nullable")


def check_defaults(schema: Tree, path: str, errors: FieldErrors, *, at_root: bool = True) -> None:
    """Validate each default against its own schema, and reject defaults where none is allowed."""
    if schema.get("default") is not None:
        _check_default(schema, f"{path}.default", errors)
    for name, part in (schema.get("properties") or {}).items():
        child_path = f"{path}.properties[{name}]"
        if at_root and name in pruning.TYPE_AND_NAME:
            if any("default" in inner for inner in _walk(part)):
                errors.forbidden(f"{child_path}.default", f"must not be set in top-level {name}")
            continue
        check_defaults(part, child_path, errors, at_root=False)
    for name in ("items", "additionalProperties"):
        if isinstance(schema.get(name), dict):
            check_defaults(schema[name], f"{path}.{name}", errors, at_root=False)


def _walk(schema: Tree) -> Iterator[Tree]:
    """Yield a schema and all its subschemas, recursively."""
    yield schema
    for _, part in _subschemas(schema, ""):
        yield from _walk(part)


def _check_default(tree: Tree, path: str, errors: FieldErrors) -> None:
    """Validate a node's `default` against the node's own schema."""
    schema, value = StructuralSchema(tree), copy.deepcopy(tree["default"])
    if pruning.prune(value, schema):
        errors.invalid(path, tree["default"], "must not have unknown fields")
    default_errors = FieldErrors()
    embedded.normalize_metadata(value, schema, path, default_errors)
    embedded.check(value, schema, path, default_errors)
    values.check(value, schema, path, default_errors)
    lists.check(value, schema, path, default_errors)
    errors.extend(default_errors)
