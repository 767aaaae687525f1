"""Build CustomResourceDefinitions for tests."""

from __future__ import annotations

import copy
from typing import Any

from holdfast.api.apiextensions.v1 import apiextensions_pb2 as wire
from holdfast.api.crd import defaulting, definitions
from holdfast.api.crd.kind import CustomKind
from tests.support.objects import decoded

Tree = dict[str, Any]
"""A decoded JSON object."""
OBJECT: Tree = {"type": "object"}
"""The smallest valid schema: an object without properties."""


def tree_of(schema: Tree, **version: Any) -> Tree:
    """Return the manifest of a Widget CRD. `version` adds fields to its only version."""
    version_spec = {"name": "v1", "served": True, "storage": True, **version}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "widgets.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"plural": "widgets", "kind": "Widget", "shortNames": ["wd"]},
            "versions": [{**version_spec, "schema": {"openAPIV3Schema": copy.deepcopy(schema)}}],
        },
    }


def read(tree: Tree) -> wire.CustomResourceDefinition:
    """Decode a CRD manifest and apply its defaults, as the server does before storing it."""
    message = decoded(wire.CustomResourceDefinition, tree)
    defaulting.default_definition(message)
    return message


def kind_of(schema: Tree, **version: Any) -> CustomKind:
    """Return the custom resource kind that the Widget CRD with this schema defines."""
    return definitions.from_message(read(tree_of(schema, **version))).storage
