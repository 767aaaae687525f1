"""Test the validation and defaults of CustomResourceDefinitions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from holdfast.api import kinds
from holdfast.control.validation import objects
from tests.support.crds import OBJECT, Tree, read, tree_of

DEFINITION = kinds.by_word("crd")
SCHEMA = "spec.versions[0].schema.openAPIV3Schema"
LIST_TYPE = "x-kubernetes-list-type"


def _error_fields(tree: Tree) -> list[str]:
    return [cause.field for cause in objects.check(DEFINITION, read(tree))]


def test_names_and_conversion_strategy_are_defaulted() -> None:
    message = read(tree_of(OBJECT))
    assert (message.spec.names.singular, message.spec.names.listKind) == ("widget", "WidgetList")
    assert message.spec.conversion.strategy == "None"
    assert not objects.check(DEFINITION, message)


def _set_spec(**changed: Any) -> Callable[[Tree], None]:
    return lambda tree: tree["spec"].update(changed)


def _set_name(name: str) -> Callable[[Tree], None]:
    return lambda tree: tree["metadata"].update(name=name)


@pytest.mark.parametrize(
    ("change", "fields"),
    [
        (_set_name("widgets"), ["metadata.name"]),
        (_set_spec(scope="Global"), ["spec.scope"]),
        (
            _set_spec(names={"plural": "widgets", "kind": "a_b"}),
            ["spec.names.singular", "spec.names.kind", "spec.names.listKind"],
        ),
        (_set_spec(preserveUnknownFields=True), ["spec.preserveUnknownFields"]),
        (
            _set_spec(conversion={"strategy": "Webhook"}),
            [
                "spec.conversion.webhook.clientConfig",
                "spec.conversion.webhook.conversionReviewVersions",
            ],
        ),
        (_set_spec(versions=[]), ["spec.versions"]),
    ],
)
def test_invalid_crds_are_rejected(change: Callable[[Tree], None], fields: list[str]) -> None:
    tree = tree_of(OBJECT)
    change(tree)
    assert _error_fields(tree) == fields


@pytest.mark.parametrize(
    ("schema", "fields"),
    [
        ({}, [".type"]),
        ({"type": "string"}, [".type"]),
        ({**OBJECT, "properties": {"a": {}}}, [".properties[a].type"]),
        ({**OBJECT, "properties": {"a": {"type": "array"}}}, [".properties[a].items"]),
        ({**OBJECT, "properties": {"a": {"type": "text"}}}, [".properties[a].type"]),
        ({**OBJECT, "anyOf": [{"type": "object"}]}, [".anyOf[0].type"]),
        ({**OBJECT, "anyOf": [{"required": ["a"]}]}, []),
        ({**OBJECT, "anyOf": [{"properties": {"a": {"minimum": 1}}}]}, [".properties[a]"]),
        ({**OBJECT, "additionalProperties": {"type": "string"}}, [".additionalProperties"]),
        (
            {**OBJECT, "properties": {"a": {"type": "integer", "default": "x"}}},
            [".properties[a].default"],
        ),
        (
            {**OBJECT, "properties": {"a": {**OBJECT, "default": {"b": 1}}}},
            [".properties[a].default"],
        ),
        (
            {**OBJECT, "properties": {"a": {"type": "string", "pattern": "("}}},
            [".properties[a].pattern"],
        ),
        (
            {**OBJECT, "properties": {"a": {"type": "array", LIST_TYPE: "map", "items": OBJECT}}},
            [".properties[a].x-kubernetes-list-map-keys"],
        ),
        (
            {**OBJECT, "properties": {"metadata": {**OBJECT, "properties": {"labels": OBJECT}}}},
            [".properties[metadata]"],
        ),
    ],
)
def test_invalid_schemas_are_rejected(schema: Tree, fields: list[str]) -> None:
    assert _error_fields(tree_of(schema)) == [SCHEMA + field for field in fields]


def test_conversion_webhook_is_validated() -> None:
    tree = tree_of(OBJECT)
    webhook: Tree = {"clientConfig": {"url": "https://a/b"}, "conversionReviewVersions": ["v1"]}
    tree["spec"]["conversion"] = {"strategy": "Webhook", "webhook": webhook}
    (version,) = tree["spec"]["versions"]
    tree["spec"]["versions"].append({**version, "name": "v2", "storage": False})
    assert _error_fields(tree) == []
    path = "spec.conversion.webhook."
    webhook["conversionReviewVersions"] = ["v1beta1", "v1beta2"]
    assert _error_fields(tree) == []
    webhook |= {"clientConfig": {"url": "http://a"}, "conversionReviewVersions": ["v1beta2"]}
    assert _error_fields(tree) == [path + "clientConfig.url", path + "conversionReviewVersions"]


def test_crd_may_not_redefine_a_built_in_resource() -> None:
    tree = tree_of(OBJECT)
    tree["metadata"] = {"name": "leases.coordination.k8s.io"}
    tree["spec"] |= {"group": "coordination.k8s.io", "names": {"plural": "leases", "kind": "Lease"}}
    assert _error_fields(tree) == [
        "metadata.name",
        "metadata.annotations[api-approved.kubernetes.io]",
    ]


@pytest.mark.parametrize(
    ("approval", "is_valid"), [("https://a.test/1", True), ("yes", False), ("http://[", False)]
)
def test_approval_of_a_protected_group_must_be_a_url(approval: str, is_valid: bool) -> None:
    tree, key = tree_of(OBJECT), "api-approved.kubernetes.io"
    tree["metadata"] = {"name": "widgets.a.k8s.io", "annotations": {key: approval}}
    tree["spec"]["group"] = "a.k8s.io"
    assert _error_fields(tree) == ([] if is_valid else [f"metadata.annotations[{key}]"])
