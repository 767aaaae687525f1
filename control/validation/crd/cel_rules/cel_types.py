"""The mapping of CRD schemas to CEL types, and of JSON values and field names to CEL.

Source: SchemaDeclType, UnstructuredToVal and Escape in Kubernetes' apiserver.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Callable
from typing import Any

from holdfast.api.crd.schemas import INT_OR_STRING, StructuralSchema
from holdfast.control import cel
from holdfast.control.cel import EvaluationError, types

Convert = Callable[[Any], Any]

_RESERVED = frozenset(
    ("true", "false", "null", "in", "as", "break", "const", "continue", "else", "for", "function",
     "if", "import", "let", "loop", "package", "namespace", "return", "var", "void", "while")
)  # fmt: skip
_NAME = re.compile(r"[A-Za-z_.\-/][A-Za-z0-9_.\-/]*")
_ESCAPES = {"__": "__underscores__", ".": "__dot__", "-": "__dash__", "/": "__slash__"}
_ESCAPED = re.compile(r"__|[-./]")
_RESOURCE_FIELDS = {
    "apiVersion": types.STRING,
    "kind": types.STRING,
    "metadata": types.object_of("metadata", {"name": types.STRING, "generateName": types.STRING}),
}
"""The fields that every resource has, whatever its schema declares."""
_SCALARS = {
    "string": types.STRING,
    "boolean": types.BOOL,
    "number": types.DOUBLE,
    "integer": types.INT,
}
_STRING_FORMAT_TYPES = {
    "byte": types.BYTES,
    "duration": types.DURATION,
    "date": types.TIMESTAMP,
    "date-time": types.TIMESTAMP,
}
"""The CEL types of strings that have one of these OpenAPI formats."""


def escape(name: str) -> str:
    """Return a field name as CEL expressions must spell it, or "" if it is not accessible."""
    if name in _RESERVED:
        return f"__{name}__"
    if not _NAME.fullmatch(name):
        return ""
    return _ESCAPED.sub(lambda match: _ESCAPES[match[0]], name)


def type_of(schema: StructuralSchema, path: str, *, at_root: bool = False) -> types.CelType | None:
    """Return the CEL type of a schema node, or None if it has none.

    `path` names the type. Set `at_root` for a whole resource (the root or an embedded one), which
    also has apiVersion, kind and metadata.
    """
    if schema.tree.get(INT_OR_STRING):
        return types.DYN
    type_name = schema.types[0] if schema.types else ""
    if type_name == "array":
        element = schema.items and _child_type(schema.items, f"{path}.items")
        return types.list_of(element) if element else None
    if type_name == "string":
        return _STRING_FORMAT_TYPES.get(schema.tree.get("format", ""), types.STRING)
    if type_name != "object":
        return _SCALARS.get(type_name)
    if isinstance(schema.tree.get("additionalProperties"), dict) and schema.additional:
        value = _child_type(schema.additional, f"{path}.values")
        return types.map_of(value) if value else None
    fields = {}
    for name, part in schema.properties.items():
        escaped, field_type = escape(name), _child_type(part, f"{path}.{name}")
        if escaped and field_type:
            fields[escaped] = field_type
    return types.object_of(path, {**fields, **_RESOURCE_FIELDS} if at_root else fields)


def _child_type(schema: StructuralSchema, path: str) -> types.CelType | None:
    """Return the CEL type of a child node, which may be an embedded resource."""
    return type_of(schema, path, at_root=schema.embedded)


def converter(schema: StructuralSchema) -> Convert | None:
    """Return a function that converts JSON values to CEL, or None if they need no conversion."""
    type_name = schema.types[0] if len(schema.types) == 1 else ""
    if type_name == "string":
        return _STRING_CONVERTERS.get(schema.tree.get("format", ""))
    if type_name == "number":
        return lambda value: float(value) if type(value) is int else value
    if type_name == "array" and schema.items is not None:
        return _list_converter(converter(schema.items))
    if type_name == "object":
        return _object_converter(schema)
    return None


def _list_converter(convert: Convert | None) -> Convert | None:
    """Return a converter for lists that applies `convert` to each element."""
    if convert is None:
        return None
    return lambda value: list(map(convert, value)) if isinstance(value, list) else value


def _object_converter(schema: StructuralSchema) -> Convert | None:
    """Return a converter for objects that escapes field names and converts field values."""
    by_name = {
        name: (escape(name) or name, converter(part)) for name, part in schema.properties.items()
    }
    others = converter(schema.additional) if schema.additional is not None else None
    if others is None and all(
        name == escaped and convert is None for name, (escaped, convert) in by_name.items()
    ):
        return None

    def convert_object(value: Any) -> Any:
        if not isinstance(value, dict):
            return value
        converted = {}
        for name, item in value.items():
            escaped, convert = by_name.get(name, (name, others))
            converted[escaped] = item if convert is None else convert(item)
        return converted

    return convert_object


def _parse_with(function: str) -> Convert:
    """Return a converter that parses strings with the given CEL function."""
    program = cel.compile(f"{function}(text)", {"text": types.STRING})

    def read(value: Any) -> Any:
        if not isinstance(value, str):
            return value
        try:
            return program.evaluate({"text": value})
        except EvaluationError:
            return value  # schema validation reports the error

    return read


def _decode_base64(value: Any) -> Any:
    try:
        return base64.b64decode(value, validate=True) if isinstance(value, str) else value
    except binascii.Error:
        return value


_to_timestamp = _parse_with("timestamp")
_STRING_CONVERTERS: dict[str, Convert] = {
    "byte": _decode_base64,
    "duration": _parse_with("duration"),
    "date-time": _to_timestamp,
    "date": lambda value: _to_timestamp(f"{value}T00:00:00Z") if isinstance(value, str) else value,
}
"""The converters of strings, by OpenAPI format."""
