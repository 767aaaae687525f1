"""Test the content of the OpenAPI v2 and v3 documents, and that every reference resolves.

`kind.built` means that Holdfast supports the kind. `kind_of` returns the custom kind Widget with a
given schema, and `version_2_packed` returns the v2 document as protobuf.
"""

from __future__ import annotations

import json

import pytest

from holdfast.api import kinds
from holdfast.api.codec.fields import json_fields
from holdfast.api.codec.special_types import FORMS
from holdfast.api.objects import field_support
from holdfast.api.schemas import custom_resources, descriptions
from holdfast.control import openapi
from tests.support.crds import kind_of

DOCUMENTS = {root: json.loads(served.data) for root, served in openapi.documents().items()}
VERSION_2 = json.loads(openapi.version_2().data)


def _references(tree):
    if isinstance(tree, dict):
        if isinstance(tree.get("$ref"), str):  # JSONSchemaProps also has a property named $ref
            yield tree["$ref"]
        tree = list(tree.values())
    if isinstance(tree, list):
        for item in tree:
            yield from _references(item)


def test_only_supported_kinds_have_paths():
    supported = {kind.plural for kind in kinds.all_kinds() if kind.built}
    for document in DOCUMENTS.values():
        segments = {step for url_path in document["paths"] for step in url_path.split("/")}
        assert segments & {kind.plural for kind in kinds.all_kinds()} <= supported
    assert (
        "/apis/apps/v1/namespaces/{namespace}/deployments/{name}/scale"
        in (DOCUMENTS["apis/apps/v1"]["paths"])
    )


@pytest.mark.parametrize("root", DOCUMENTS)
def test_every_reference_resolves(root):
    document = DOCUMENTS[root]
    defined = {f"#/components/schemas/{name}" for name in document["components"]["schemas"]}
    assert set(_references(document)) <= defined


def test_the_index_names_every_document_with_its_hash():
    paths = json.loads(openapi.index().data)["paths"]
    assert paths == {
        root: {"serverRelativeURL": f"/openapi/v3/{root}?hash={document.hash}"}
        for root, document in openapi.documents().items()
    }


def test_patch_has_the_field_validation_parameter():
    """kubectl looks for this parameter before it leaves field validation to the server."""
    path = DOCUMENTS["api/v1"]["paths"]["/api/v1/namespaces/{namespace}/configmaps/{name}"]
    assert "fieldValidation" in [parameter["name"] for parameter in path["patch"]["parameters"]]


def test_version_2_has_the_same_paths_and_its_own_references():
    assert set(VERSION_2["paths"]) == {
        url_path for document in DOCUMENTS.values() for url_path in document["paths"]
    }
    defined = {f"#/definitions/{name}" for name in VERSION_2["definitions"]}
    assert set(_references(VERSION_2)) <= defined


def test_version_2_drops_crd_schema_features_that_it_cannot_express():
    text, preserve = {"type": "string"}, {"x-kubernetes-preserve-unknown-fields": True}
    fields = {
        "any": {"type": "object", "additionalProperties": True},
        "open": {"type": "object", "properties": {"a": text}, **preserve},
        "perhaps": {**text, "nullable": True},
        "either": {"type": "object", "properties": {"a": text}, "oneOf": [{"required": ["a"]}]},
        "rule": {**text, "allOf": [{"maxLength": 3}], "default": "a"},
    }
    kind = kind_of({"type": "object", "properties": fields})
    definition = json.loads(openapi.version_2((kind,)).data)["definitions"]["com.example.v1.Widget"]
    assert {name: definition["properties"][name] for name in fields} == {
        "any": {"type": "object", "additionalProperties": True},
        "open": preserve,
        "perhaps": {},
        "either": {"type": "object", "properties": {"a": text}},
        "rule": text,
    }
    assert b"com.example.v1.Widget" in openapi.version_2_packed((kind,)).data


def test_version_2_converts_built_in_schemas_as_kubernetes_does():
    definitions = VERSION_2["definitions"]
    assert definitions["io.k8s.apimachinery.pkg.util.intstr.IntOrString"] == {
        "type": "string",
        "format": "int-or-string",
    }
    protocol = definitions["io.k8s.api.core.v1.ContainerPort"]["properties"]["protocol"]
    assert set(protocol) == {"type", "description"}
    put = VERSION_2["paths"]["/api/v1/nodes/{name}"]["put"]
    [body] = [parameter for parameter in put["parameters"] if parameter["in"] == "body"]
    assert body["schema"] == {"$ref": "#/definitions/io.k8s.api.core.v1.Node"}


def test_supported_fields_have_descriptions():
    """If a type has a description, each of its supported fields has one too."""
    undocumented = []
    for kind in kinds.all_kinds():
        if kind.built:
            undocumented += _undocumented_fields(kind.message.DESCRIPTOR, set())
    assert not undocumented, f"write a comment above them in proto/: {sorted(set(undocumented))}"
    pod = DOCUMENTS["api/v1"]["components"]["schemas"]["io.k8s.api.core.v1.PodSpec"]
    assert "When to restart containers" in pod["properties"]["restartPolicy"]["description"]
    assert "When to restart containers" in json.dumps(VERSION_2)


def _undocumented_fields(message, seen):
    if message.full_name in FORMS or message.full_name in seen:
        return
    seen.add(message.full_name)
    for field in json_fields(message).values():
        owner = field.descriptor.containing_type
        short_name = owner.full_name.removeprefix("holdfast.api.")
        if (
            short_name in field_support.SUPPORTED_FIELDS
            and field.name not in field_support.SUPPORTED_FIELDS[short_name].split()
        ):
            continue
        if descriptions.of_type(owner) and not descriptions.of_field(field.descriptor):
            yield f"{short_name}.{field.name}"
        if field.message is not None:
            yield from _undocumented_fields(field.message, seen)


def test_standard_fields_of_custom_resources_have_descriptions():
    properties = custom_resources.object_schema(kind_of({"type": "object"}))["properties"]
    assert all(properties[name]["description"] for name in ("apiVersion", "kind", "metadata"))
