"""Test CEL validation rules in CRD schemas.

`tree_of` wraps a schema in a CRD manifest, and `read` decodes that manifest. `kind_of` returns the
custom resource kind that such a CRD defines.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.crd.schemas import StructuralSchema
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.validation import objects
from holdfast.control.validation.crd import crds
from holdfast.control.validation.crd.cel_rules import evaluation
from tests.support.crds import Tree, kind_of, read, tree_of


def schema(*spec_rules: Tree, **properties: Tree) -> Tree:
    """Return a root schema whose `spec` has these CEL rules and these properties."""
    spec = {"type": "object", "properties": properties, "x-kubernetes-validations": [*spec_rules]}
    return {"type": "object", "properties": {"spec": spec}}


def object_errors(schema: Tree, spec: Any, old: Any = None) -> list[str]:
    """Return the field errors of a custom resource with this schema and spec.

    If `old` is given, validate an update from the spec `old`.
    """
    kind = kind_of(schema)

    def build(spec: Any) -> Any:
        tree = {"metadata": {"name": "one", "namespace": "default"}, "spec": spec}
        message, causes = codec.decode_as(kind, tree)
        assert not causes
        return message

    before = None if old is None else build(old)
    return [str(cause) for cause in objects.validate(kind, build(spec), before)]


def crd_errors(schema: Tree) -> list[str]:
    """Return the field errors of a CRD with this schema."""
    errors = FieldErrors()
    crds.validate(read(tree_of(schema)), errors)
    return [str(cause).partition("openAPIV3Schema.")[2] for cause in errors]


INTEGER: Tree = {"type": "integer"}
TABLE = {"seats": INTEGER}


def test_failed_rule_reports_its_message() -> None:
    rule = {"rule": "!self.benches || self.seats % 2 == 0"}
    fields = TABLE | {"benches": {"type": "boolean"}}
    uneven = {"benches": True, "seats": 7}
    assert object_errors(schema(rule, **fields), uneven | {"benches": False}) == []
    assert object_errors(schema(rule, **fields), uneven) == [
        f"spec: Invalid value: failed rule: {rule['rule']}"
    ]
    advice = {"messageExpression": "self.seats > 1 ? 'remove one' : 'add one'"}
    assert object_errors(schema(rule | advice | {"fieldPath": ".seats"}, **fields), uneven) == [
        "spec.seats: Invalid value: remove one"
    ]


def test_transition_rule_makes_a_field_immutable() -> None:
    color = {"type": "string", "x-kubernetes-validations": [
        {"rule": "self == oldSelf", "message": "is fixed"}
    ]}  # fmt: skip
    assert object_errors(schema(color=color), {"color": "red"}) == []
    assert object_errors(schema(color=color), {"color": "red"}, {"color": "red"}) == []
    assert object_errors(schema(color=color), {"color": "red"}, {}) == []
    assert object_errors(schema(color=color), {"color": "red"}, {"color": "blue"}) == [
        'spec.color: Invalid value: "red": is fixed'
    ]


def test_elements_are_compared_by_their_keys() -> None:
    items = {
        "type": "object",
        "required": ["name"],
        "properties": {"name": {"type": "string"}, "size": INTEGER},
        "x-kubernetes-validations": [{"rule": "self.size >= oldSelf.size"}],
    }
    disks = {"type": "array", "items": items}
    keyed = {**disks, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    old = {"disks": [{"name": "a", "size": 5}, {"name": "b", "size": 1}]}
    new = {"disks": [{"name": "b", "size": 1}, {"name": "a", "size": 4}, {"name": "c", "size": 0}]}
    assert object_errors(schema(disks=keyed), new, old) == [
        "spec.disks[1]: Invalid value: failed rule: self.size >= oldSelf.size"
    ]
    assert (
        "oldSelf cannot be used on the uncorrelatable portion" in crd_errors(schema(disks=disks))[0]
    )


def test_unchanged_invalid_value_is_ratcheted() -> None:
    rule = {"rule": "self.seats < 3"}
    inner = {"type": "object", "properties": TABLE, "x-kubernetes-validations": [rule]}
    root_schema = schema(inner=inner, other=INTEGER)
    old = {"inner": {"seats": 9}, "other": 1}
    assert object_errors(root_schema, {"inner": {"seats": 9}, "other": 2}, old) == []
    assert len(object_errors(root_schema, {"inner": {"seats": 8}, "other": 1}, old)) == 1


@pytest.mark.parametrize(
    ("rule", "passes"),
    [
        ("self.at > timestamp('2020-01-01T00:00:00Z')", True),
        ("self.at.getFullYear() == 2019", False),
        ("self.wait <= duration('1m')", True),
        ("self.wait > duration('1m')", False),
        ("self.a__dash__b == 1 && self.__namespace__ == 'x'", True),
        ("self.ratio == 1.0 && type(self.ratio) == double", True),
        ("self.raw == b'hi'", True),
        ("type(self.port) == int ? self.port == 80 : self.port == 'http'", True),
        ("has(self.missing)", False),
    ],
)
def test_values_have_the_types_of_their_schemas(rule: str, passes: bool) -> None:
    string_schema: Tree = {"type": "string"}
    fields: Tree = {
        "at": {**string_schema, "format": "date-time"},
        "wait": {**string_schema, "format": "duration"},
        "raw": {**string_schema, "format": "byte"},
        "a-b": INTEGER,
        "namespace": string_schema,
        "ratio": {"type": "number"},
        "port": {"x-kubernetes-int-or-string": True},
        "missing": string_schema,
    }
    values = {
        "at": "2024-05-01T00:00:00Z", "wait": "30s", "raw": "aGk=", "a-b": 1, "namespace": "x",
        "ratio": 1, "port": "http",
    }  # fmt: skip
    errors = object_errors(schema({"rule": rule}, **fields), values)
    assert errors == ([] if passes else [f"spec: Invalid value: failed rule: {rule}"])


def test_root_rules_can_read_the_object_name() -> None:
    root_schema = {
        **schema(),
        "x-kubernetes-validations": [{"rule": "self.metadata.name == 'two'"}],
    }
    assert object_errors(root_schema, {}) == [
        "Invalid value: failed rule: self.metadata.name == 'two'"
    ]


def test_invalid_rule_is_rejected_with_its_crd() -> None:
    errors = crd_errors(schema({"rule": "self.size > 1"}, **TABLE))
    assert "x-kubernetes-validations[0].rule" in errors[0]
    assert "compilation failed" in errors[0]
    errors = crd_errors(schema({"rule": "true", "reason": "Why", "fieldPath": ".x"}, **TABLE))
    assert [text.partition(":")[0].rpartition(".")[2] for text in errors] == ["reason", "fieldPath"]


def test_rules_are_limited_by_the_cost_budget() -> None:
    numbers = {"type": "array", "items": INTEGER}
    rule = {"rule": "self.n.all(x, self.n.all(y, self.n.all(z, x + y + z >= 0)))"}
    (error,) = object_errors(schema(rule, n=numbers), {"n": [*range(300)]})
    assert "running out of cost budget" in error


def repeated_errors(schema: Tree, *writes: tuple[Any, Any]) -> list[list[str]]:
    """Return the errors of each write, given as spec and old spec, to one compiled schema."""
    structural, results = StructuralSchema(schema), []
    for spec, old in writes:
        errors = FieldErrors()
        evaluation.check({"spec": spec}, structural, errors, old and {"spec": old})
        results.append([str(cause) for cause in errors])
    return results


def test_a_value_that_has_passed_still_meets_the_transition_rules_below_it() -> None:
    growing = INTEGER | {"x-kubernetes-validations": [{"rule": "self > oldSelf"}]}
    spec = {"seats": 2}
    tree = schema({"rule": "self.seats > 0"}, seats=growing)
    errors = repeated_errors(tree, (spec, None), (spec, {"seats": 1}), (spec, spec))
    assert list(map(len, errors)) == [0, 0, 1]


@pytest.mark.parametrize(
    ("rule", "counts"), [("self.seats > 0", [0, 1, 0]), ("1 / self.seats > 0", [1, 1, 1])]
)
def test_only_a_false_rule_is_ratcheted_and_that_is_no_pass(rule: str, counts: list[int]) -> None:
    spec = {"seats": 0}
    tree = schema({"rule": rule}, **TABLE)
    errors = repeated_errors(tree, (spec, spec), (spec, None), (spec, spec))
    assert list(map(len, errors)) == counts


def test_a_value_that_has_passed_is_charged_again() -> None:
    rule = {"rule": "self.all(a, self.all(b, a == b))"}
    row = {"type": "array", "items": INTEGER, "x-kubernetes-validations": [rule]}
    tree = schema(rows={"type": "array", "items": row})
    few, many = ({"rows": [[1] * 30] * count} for count in (1, 2000))
    passed, [exhausted] = repeated_errors(tree, (few, None), (many, many))
    assert not passed
    assert "running out of cost budget" in exhausted


def test_the_path_of_an_error_has_a_map_key_in_brackets() -> None:
    positive = {**INTEGER, "x-kubernetes-validations": [{"rule": "self > 0"}]}
    sizes = {"type": "object", "additionalProperties": positive}
    (error,) = object_errors(schema(sizes=sizes), {"sizes": {"a.b": 0}})
    assert error.startswith("spec.sizes[a.b]: ")


@pytest.mark.parametrize(
    ("rule", "error_count"),
    [("self.seats > oldSelf.seats", 1), ("self == oldSelf", 0), ("self.seats > 5", 0)],
)
def test_only_transition_rules_reject_a_change_of_the_metadata(rule: str, error_count: int) -> None:
    kind = kind_of(schema({"rule": rule}, **TABLE))
    tree = {"metadata": {"name": "one", "namespace": "default"}, "spec": {"seats": 1}}
    message, _ = codec.decode_as(kind, tree)
    assert len(objects.validate_metadata(kind, message, message)) == error_count
