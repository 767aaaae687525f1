"""The custom resource Widget, for tests that need a CRD."""

from __future__ import annotations

from typing import Any

from holdfast.api import codec
from holdfast.api.apiextensions.v1 import apiextensions_pb2 as wire
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.control.cache.served_kinds import by_resource
from tests.support.crds import Tree, read
from tests.support.registry import RegistryLab

OPEN: Tree = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
"""A schema that accepts any object."""
WIDGETS = "widgets.example.com"
SCHEMA: Tree = {
    "type": "object",
    "properties": {
        "spec": {
            "type": "object",
            "properties": {
                "size": {"type": "integer", "minimum": 1, "default": 3},
                "color": {"type": "string"},
            },
        },
        "status": {"type": "object", "properties": {"ready": {"type": "integer"}}},
    },
}
SUBRESOURCES: Tree = {
    "subresources": {
        "status": {},
        "scale": {"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.ready"},
    }
}


async def define(cluster: RegistryLab, tree: Tree) -> None:
    """Create a CRD and mark it as established, as its controller would."""
    await cluster.create(CRD_RESOURCE, read(tree))
    message: wire.CustomResourceDefinition = cluster.copy(
        CRD_RESOURCE, tree["metadata"]["name"], ""
    )
    message.status.conditions.add(type="Established", status="True")
    message.status.acceptedNames.CopyFrom(message.spec.names)
    await cluster.update(CRD_RESOURCE, message, "status")


def widget(cluster: RegistryLab, version: str = "", **fields: Any) -> Any:
    kind = by_resource(cluster.cache, WIDGETS, version)
    tree = {"metadata": {"name": "one", "namespace": "default"}, **fields}
    message, causes = codec.decode_as(kind, tree)
    assert not causes
    return message
