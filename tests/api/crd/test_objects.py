"""Test the pruning, defaulting and validation of custom resources against their schema."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.crd.objects import content_of
from holdfast.control.validation import objects
from tests.support.crds import OBJECT, kind_of

BOUNDED_INTEGER = {"type": "integer", "minimum": 1, "maximum": 10, "multipleOf": 3}
PRESERVE = "x-kubernetes-preserve-unknown-fields"
LIST, KEYS = "x-kubernetes-list-type", "x-kubernetes-list-map-keys"
OBJECT_WITH_NAME = {
    "type": "object",
    "required": ["name"],
    "properties": {"name": {"type": "string"}},
}


def _with_field(schema: dict[str, Any]) -> dict[str, Any]:
    """Return the schema of an object whose field `a` has the given schema."""
    return {"type": "object", "properties": {"a": schema}}


def _object(value: dict[str, Any]) -> dict[str, Any]:
    type_meta = {"apiVersion": "example.com/v1", "kind": "Widget"}
    return {**type_meta, "metadata": {"name": "w", "namespace": "n"}, **value}


@pytest.mark.parametrize(
    ("schema", "sent", "stored", "unknown"),
    [
        (OBJECT, {"a": 1}, {}, ["a"]),
        ({**OBJECT, PRESERVE: True}, {"a": {"b": 1}}, {"a": {"b": 1}}, []),
        (_with_field(OBJECT), {"a": {"b": 1}, "c": 1}, {"a": {}}, ["a.b", "c"]),
        (
            _with_field({"type": "array", "items": OBJECT}),
            {"a": [{"b": 1}]},
            {"a": [{}]},
            ["a[0].b"],
        ),
        (
            _with_field({**OBJECT, "additionalProperties": {"type": "string"}}),
            {"a": {"x": "1"}},
            {"a": {"x": "1"}},
            [],
        ),
        (_with_field({"type": "integer", "default": 3}), {}, {"a": 3}, []),
        (_with_field({"type": "integer", "default": 3}), {"a": None}, {"a": 3}, []),
        (
            _with_field({"type": "integer", "nullable": True, "default": 3}),
            {"a": None},
            {"a": None},
            [],
        ),
        (_with_field({"type": "integer"}), {"a": None}, {}, []),
        (_with_field({"type": "integer"}), {"a": 2.0}, {"a": 2}, []),
    ],
)
def test_pruning_and_defaulting(
    schema: dict[str, Any], sent: dict[str, Any], stored: dict[str, Any], unknown: list[str]
) -> None:
    kind = kind_of(schema)
    message, causes = codec.decode_as(kind, _object(sent))
    assert [cause.field for cause in causes if codec.is_unknown(cause)] == unknown
    objects.default(kind, message)
    assert content_of(message) == stored
    assert not objects.check(kind, message)


@pytest.mark.parametrize(
    ("schema", "value", "expected_error"),
    [
        (
            {"type": "integer"},
            "x",
            'a: Invalid value: "string": a in body must be of type integer: "string"',
        ),
        (BOUNDED_INTEGER, 0, "a: Invalid value: 0: a in body should be greater than or equal to 1"),
        (BOUNDED_INTEGER, 12, "a: Invalid value: 12: a in body should be less than or equal to 10"),
        (BOUNDED_INTEGER, 4, "a: Invalid value: 4: a in body should be a multiple of 3"),
        ({"type": "string", "maxLength": 1}, "ab", "a: Too long: may not be more than 1 bytes"),
        (
            {"type": "string", "enum": ["x", "y"]},
            "z",
            'a: Unsupported value: "z": supported values: "x", "y"',
        ),
        (
            {"type": "string", "pattern": "^b+$"},
            "c",
            "a: Invalid value: \"c\": a in body should match '^b+$'",
        ),
        (
            {"type": "string", "format": "date"},
            "today",
            'a: Invalid value: "today": a in body must be of type date: "today"',
        ),
        (
            {"type": "array", "maxItems": 1, "items": {"type": "string"}},
            ["x", "y"],
            "a: Too many: 2: must have at most 1 items",
        ),
        (
            {"type": "array", LIST: "set", "items": {"type": "string"}},
            ["x", "x"],
            'a[1]: Duplicate value: "x"',
        ),
        (
            {"type": "array", LIST: "map", KEYS: ["name"], "items": OBJECT_WITH_NAME},
            [{"name": "x"}, {"name": "x"}],
            'a[1]: Duplicate value: {"name":"x"}',
        ),
        (OBJECT_WITH_NAME, {}, "a.name: Required value"),
    ],
)
def test_schema_violations(schema: dict[str, Any], value: Any, expected_error: str) -> None:
    kind = kind_of(_with_field(schema))
    message, causes = codec.decode_as(kind, _object({"a": value}))
    assert not causes
    objects.default(kind, message)
    assert [*map(str, objects.check(kind, message))] == [expected_error]


def test_validation_ratcheting_allows_unchanged_invalid_fields() -> None:
    kind = kind_of({"type": "object", "properties": {"a": BOUNDED_INTEGER, "b": BOUNDED_INTEGER}})
    old, _ = codec.decode_as(kind, _object({"a": 99, "b": 3}))
    new, _ = codec.decode_as(kind, _object({"a": 99, "b": 0}))
    assert [cause.field for cause in objects.check(kind, new, old)] == ["b"]


def test_columns_and_selectable_fields() -> None:
    columns = [
        {"name": "Ready", "type": "string", "jsonPath": '.status.c[?(@.type=="Ready")].status'},
        {"name": "Size", "type": "integer", "jsonPath": ".a"},
        {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
        {"name": "None", "type": "string", "jsonPath": ".nothing[0]"},
    ]
    kind = kind_of(
        {"type": "object", "properties": {"a": {"type": "integer"}}, PRESERVE: True},
        additionalPrinterColumns=columns,
        selectableFields=[{"jsonPath": ".a"}],
    )
    fields = {"a": 3, "status": {"c": [{"type": "Ready", "status": "True"}]}}
    message, _ = codec.decode_as(kind, _object(fields))
    message.metadata.creationTimestamp.seconds = 1000
    assert [column.getter(message, 1060) for column in kind.columns] == [
        "w",
        "True",
        "3",
        "60s",
        "",
    ]
    assert kind.selectable["a"](message) == "3"


def test_embedded_resources_are_pruned_and_validated() -> None:
    kind = kind_of(_with_field({**OBJECT, PRESERVE: True, "x-kubernetes-embedded-resource": True}))
    embedded = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "p", "x": 1},
        "spec": {"y": 1},
    }
    message, causes = codec.decode_as(kind, _object({"a": embedded}))
    assert [cause.field for cause in causes] == ["a.metadata.x"]
    assert content_of(message)["a"] == {**embedded, "metadata": {"name": "p"}}
    message, _ = codec.decode_as(kind, _object({"a": {"kind": "Pod"}}))
    assert [*map(str, objects.check(kind, message))] == ["a.apiVersion: Required value"]


def test_finalizer_name_need_not_be_qualified() -> None:
    kind, tree = kind_of(OBJECT), _object({})
    tree["metadata"]["finalizers"] = ["resources-finalizer.example.com"]
    assert objects.check(kind, codec.decode_as(kind, tree)[0]) == []
