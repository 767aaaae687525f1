"""Defaulting of custom resources from their schema, and of CRDs themselves.

A null in a field that is not nullable counts as absent: it is replaced by the default, or removed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

import orjson

from holdfast.api import codec
from holdfast.api.crd.schemas import StructuralSchema
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import webhook_client_config

if TYPE_CHECKING:
    from holdfast.api.apiextensions.v1 import apiextensions_pb2 as wire


ADDED_BYTES_MAX = 1_572_864
"""What defaults may add to an object that is being written. No larger object can be stored."""


def default(value: Any, schema: StructuralSchema, added_bytes_max: float = math.inf) -> None:
    """Apply a schema's defaults to a JSON tree in place.

    Raises ApiError RequestEntityTooLarge as soon as they have added more than `added_bytes_max`.
    """
    _Defaulter(added_bytes_max).visit(value, schema)


class _Defaulter:
    """One pass over a tree, in which each item of a long list may get a large default."""

    def __init__(self, room_bytes: float) -> None:
        self._room_bytes = room_bytes

    def visit(self, value: Any, schema: StructuralSchema) -> None:
        if isinstance(value, dict):
            self._visit_fields(value, schema)
        elif isinstance(value, list) and schema.items is not None:
            items = schema.items
            for index, item in enumerate(value):
                if item is None and not items.nullable:
                    value[index] = self._copy(items.default)
                self.visit(value[index], items)

    def _visit_fields(self, value: dict[str, Any], schema: StructuralSchema) -> None:
        for name in [name for name, item in value.items() if item is None]:
            child_schema = schema.at(name)
            if child_schema is not None and not child_schema.nullable:
                if child_schema.default is None:
                    del value[name]
                else:
                    value[name] = self._copy(child_schema.default)
        for name, default_value in schema.defaults.items():
            if name not in value:
                self._room_bytes -= len(name) + len('"":')
                value[name] = self._copy(default_value)
        for name, item in value.items():
            if isinstance(item, (dict, list)) and (item_schema := schema.at(name)) is not None:
                self.visit(item, item_schema)

    def _copy(self, default_value: Any) -> Any:
        text = orjson.dumps(default_value)
        self._room_bytes -= len(text)
        if self._room_bytes < 0:
            message = "the object is too large once the defaults of its schema are filled in"
            raise ApiError(Reason.TOO_LARGE, message)
        return orjson.loads(text)


def default_definition(definition: wire.CustomResourceDefinition) -> None:
    """Default a CRD's singular name, list kind and conversion, and normalize its schemas."""
    spec = definition.spec
    spec.names.singular = spec.names.singular or spec.names.kind.lower()
    if spec.names.kind and not spec.names.listKind:
        spec.names.listKind = f"{spec.names.kind}List"
    if not spec.HasField("conversion"):
        spec.conversion.strategy = "None"
    if spec.conversion.HasField("webhook"):
        webhook_client_config.default(spec.conversion.webhook.clientConfig)
    # Round-trip each schema through JSON, because only JSON decoding normalizes maps of messages.
    for version in spec.versions:
        schema = version.schema.openAPIV3Schema
        if version.schema.HasField("openAPIV3Schema"):
            schema.CopyFrom(codec.from_json(type(schema), codec.to_json(schema))[0])
