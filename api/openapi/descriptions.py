"""What messages and their fields mean, in a sentence: the comments beside them in proto/.

The texts are modules of their own, which only those load that show them: `explain`, and control
nodes for the OpenAPI documents. Pure module.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from importlib import import_module

from google.protobuf.descriptor import Descriptor, FieldDescriptor

# Kubernetes' conformance tests look for the first words of apiVersion's, of METADATA and of
# ObjectMeta.creationTimestamp's in what `kubectl explain` prints.
METADATA = "Standard object's metadata, the same for every kind."
OWN = {
    "apiVersion": "APIVersion defines the kind's group and version.",
    "kind": "The object's kind.",
}
"""Of every object, though no field of its message."""
_LIKE = {"EphemeralContainerCommon": "Container"}
"""Types whose fields are also those of another one."""


def of_type(descriptor: Descriptor) -> str:
    """What a message is; "" = nothing is written."""
    return _of_file(descriptor.file.name).get(descriptor.name, "")


def of_field(field: FieldDescriptor) -> str:
    """What a field means. One without words of its own is what its type is."""
    owner = field.containing_type
    assert owner is not None, "a field of a message"
    texts = _of_file(owner.file.name)
    name = _LIKE.get(owner.name, owner.name)
    if text := texts.get(f"{owner.name}.{field.name}") or texts.get(f"{name}.{field.name}"):
        return text
    if owner.name.endswith("Condition"):
        return _of_file("holdfast/api/meta/v1/meta.proto").get(f"Condition.{field.name}", "")
    return "" if field.message_type is None else of_type(field.message_type)


@cache
def _of_file(name: str) -> Mapping[str, str]:
    module = name.removesuffix(".proto").replace("/", ".") + "_pb2_descriptions"
    try:
        found: Mapping[str, str] = import_module(module).DESCRIPTIONS
    except ModuleNotFoundError:  # a file without objects
        return {}
    return found
