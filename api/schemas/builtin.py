"""The OpenAPI v3 schemas of built-in types, in the form of Kubernetes' own documents.

Names, types, required fields, and the extensions for patches and server-side apply all come from
the protobuf descriptors and their field options.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from functools import cache
from types import MappingProxyType
from typing import Any

from google.protobuf import descriptor_pool
from google.protobuf.descriptor import Descriptor, FieldDescriptor

from holdfast.api import kinds
from holdfast.api.codec.fields import Cardinality, FieldRules, JsonForm, has_type, json_fields
from holdfast.api.meta.v1 import rules_pb2
from holdfast.api.schemas import descriptions

Schema = dict[str, Any]

REFERENCE = "#/components/schemas/"
"""The prefix of every `$ref`. The type's name follows."""
_META = "holdfast.api.meta.v1."
_K8S_PACKAGES: Mapping[str, str] = MappingProxyType(
    {
        "Quantity": "io.k8s.apimachinery.pkg.api.resource.",
        "IntOrString": "io.k8s.apimachinery.pkg.util.intstr.",
        "RawExtension": "io.k8s.apimachinery.pkg.runtime.",
    }
)
"""The Kubernetes packages of types that Holdfast keeps in meta/v1."""

_SPECIAL: Mapping[str, Schema] = MappingProxyType(
    {
        "Duration": {"type": "string"},
        "FieldsV1": {"type": "object"},
        "IntOrString": {
            "oneOf": [{"type": "integer"}, {"type": "string"}],
            "format": "int-or-string",
        },
        "MicroTime": {"type": "string", "format": "date-time"},
        "Quantity": {"oneOf": [{"type": "string"}, {"type": "number"}]},
        "RawExtension": {"type": "object"},
        "Time": {"type": "string", "format": "date-time"},
    }
)
"""The meta/v1 types whose JSON is not an object with their fields."""

_EXTENSIONS = "holdfast.api.apiextensions.v1."
_OTHER_PACKAGES = (
    (_EXTENSIONS, "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1."),
    ("holdfast.api.apiregistration.v1.", "io.k8s.kube-aggregator.pkg.apis.apiregistration.v1."),
)
"""(Protobuf package prefix, Kubernetes name prefix) for the API groups outside k8s.io/api."""
_UNION_TYPES = (
    "JSON",
    "JSONSchemaPropsOrArray",
    "JSONSchemaPropsOrBool",
    "JSONSchemaPropsOrStringArray",
)
"""The apiextensions types whose JSON can have several types."""
_STRING_LIST_TYPES = ("ExtraValue", "Verbs")  # messages that JSON writes as a list of strings
_STRING_SCHEMA: Schema = {"type": "string", "default": ""}
_SCALARS: Mapping[JsonForm, Schema] = MappingProxyType(
    {
        JsonForm.STRING: _STRING_SCHEMA,
        JsonForm.BOOLEAN: {"type": "boolean", "default": False},
        JsonForm.BYTES: {"type": "string", "format": "byte"},
        JsonForm.NUMBER: {"type": "number", "format": "double", "default": 0},
    }
)


def name_of(descriptor: Descriptor) -> str:
    """Return Kubernetes' name for a type, such as "io.k8s.api.core.v1.Pod"."""
    full_name: str = descriptor.full_name
    for proto_prefix, k8s_prefix in _OTHER_PACKAGES:
        if full_name.startswith(proto_prefix):
            return k8s_prefix + descriptor.name
    if not full_name.startswith(_META):
        return full_name.replace("holdfast.", "io.k8s.", 1)
    return (
        _K8S_PACKAGES.get(descriptor.name, "io.k8s.apimachinery.pkg.apis.meta.v1.")
        + descriptor.name
    )


def schema_named(name: str) -> Schema:
    """Return the schema of the type with this Kubernetes name."""
    k8s_package, _, short_name = name.rpartition(".")
    package = k8s_package.replace("io.k8s.", "holdfast.", 1) + "."
    full_name = (package if k8s_package.startswith("io.k8s.api.") else _META) + short_name
    for proto_prefix, k8s_prefix in _OTHER_PACKAGES:
        if name.startswith(k8s_prefix):
            full_name = proto_prefix + short_name
    return schema_of(descriptor_pool.Default().FindMessageTypeByName(full_name))


def reference(descriptor: Descriptor) -> Schema:
    """Return a `$ref` to a type."""
    return {"$ref": REFERENCE + name_of(descriptor)}


def definitions(roots: Iterable[Descriptor]) -> dict[str, Schema]:
    """Return the schemas of `roots` and of all types that they refer to, by name."""
    schemas: dict[str, Schema] = {}
    todo = list(roots)
    while todo:
        descriptor = todo.pop()
        name = name_of(descriptor)
        if name not in schemas:
            schemas[name] = schema_of(descriptor)
            todo += _referenced_types(descriptor)
    return dict(sorted(schemas.items()))


@cache  # one entry per message type; callers must not modify the result
def schema_of(descriptor: Descriptor) -> Schema:
    """Return the schema of one type. It refers to other types by name."""
    if _is_special(descriptor):
        return dict(_SPECIAL.get(descriptor.name, {}))
    fields = json_fields(descriptor)
    properties = {name: _property(field) for name, field in fields.items()}
    if has_type(descriptor) or descriptor.full_name in _top_level_gvks():
        properties |= {
            name: {"type": "string", "description": text}
            for name, text in descriptions.TYPE_META.items()
        }
    schema: Schema = {"type": "object"}
    if text := descriptions.of_type(descriptor):
        schema["description"] = text
    if properties:
        schema["properties"] = dict(sorted(properties.items()))
    required = [name for name, field in fields.items() if _is_required(field)]
    if required:
        schema["required"] = required
    if descriptor.GetOptions().Extensions[rules_pb2.atomic]:
        schema["x-kubernetes-map-type"] = "atomic"
    if descriptor.full_name in _top_level_gvks():
        group, version, kind = _top_level_gvks()[descriptor.full_name]
        gvks = [{"group": group, "kind": kind, "version": version}]
        schema["x-kubernetes-group-version-kind"] = gvks
    return schema


@cache
def _top_level_gvks() -> dict[str, tuple[str, str, str]]:
    """Return the group, version and kind of each top-level message, by its full name."""
    gvks = {
        _META + "Status": ("", "v1", "Status"),
        _META + "DeleteOptions": ("", "v1", "DeleteOptions"),
    }
    for kind in kinds.all_kinds():
        full_name: str = kind.message.DESCRIPTOR.full_name
        gvks[full_name] = (kind.group, kind.version, kind.kind)
        gvks[full_name + "List"] = (kind.group, kind.version, kind.list_kind)
    return gvks


def _referenced_types(descriptor: Descriptor) -> list[Descriptor]:
    """Return the types that a type's schema refers to."""
    if _is_special(descriptor):
        return []
    messages = (field.message for field in json_fields(descriptor).values())
    return [
        message
        for message in messages
        if message is not None and message.name not in _STRING_LIST_TYPES
    ]


def _is_special(descriptor: Descriptor) -> bool:
    """Return whether a type's JSON is something other than an object with the type's fields."""
    full_name: str = descriptor.full_name
    if full_name.startswith(_EXTENSIONS):
        return descriptor.name in _UNION_TYPES
    return full_name.startswith(_META) and descriptor.name in _SPECIAL


def _rules(field: FieldRules) -> Any:
    return field.descriptor.GetOptions().Extensions[rules_pb2.rules]


def _is_required(field: FieldRules) -> bool:
    rules = _rules(field)
    return bool(rules.required) if rules.HasField("required") else field.always


def _property(field: FieldRules) -> Schema:
    rules = _rules(field)
    schema = _element(field)
    if field.many is Cardinality.LIST:
        schema = {"type": "array", "items": schema}
    elif field.many is Cardinality.MAP:
        schema = {"type": "object", "additionalProperties": schema}
    elif rules.default:
        schema["default"] = json.loads(rules.default)
    elif "$ref" in schema:
        schema = {"allOf": [schema]}  # $ref allows no sibling keywords
    elif field.pointer or not (field.always or field.message is not None):
        schema.pop("default", None)
    if text := descriptions.of_field(field.descriptor):
        schema["description"] = text
    if rules.list_type:
        container_type = (
            "list" if field.many is Cardinality.LIST or field.form is JsonForm.BYTES else "map"
        )
        schema[f"x-kubernetes-{container_type}-type"] = rules.list_type
    if rules.list_key:
        schema["x-kubernetes-list-map-keys"] = list(rules.list_key)
    if rules.patch_strategy:
        schema["x-kubernetes-patch-strategy"] = rules.patch_strategy
    if rules.patch_key:
        schema["x-kubernetes-patch-merge-key"] = rules.patch_key
    return schema


def _element(field: FieldRules) -> Schema:
    """Return the schema of one value of a field, with its zero value as the default."""
    if field.message is not None:
        if field.message.name in _STRING_LIST_TYPES:
            return {"type": "array", "items": dict(_STRING_SCHEMA)}
        if not _is_special(field.message):
            return {"allOf": [reference(field.message)], "default": {}}
        return reference(field.message)
    if field.accepts_number:
        return dict(_SPECIAL["Quantity"])
    if field.form is JsonForm.INTEGER:
        int_format = "int64" if field.descriptor.type == FieldDescriptor.TYPE_INT64 else "int32"
        return {"type": "integer", "format": int_format, "default": 0}
    return dict(_SCALARS[field.form])
