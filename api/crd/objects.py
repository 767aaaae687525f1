"""Decoding, pruning and defaulting of whole custom resources.

A custom resource is a message with typed metadata and everything else as JSON. All kinds share that
message, because the field numbers of one message for each schema would have to survive every change
of the CRD.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import orjson

from holdfast.api import codec
from holdfast.api.codec.decode_errors import UnknownField
from holdfast.api.codec.special_types import json_text
from holdfast.api.crd import defaulting, embedded, pruning
from holdfast.api.errors import Cause, CauseReason
from holdfast.api.objects.field_errors import FieldErrors

if TYPE_CHECKING:
    from holdfast.api.crd.kind import CustomKind


def content_of(message: Any) -> dict[str, Any]:
    """Return a new tree with everything except the object's apiVersion, kind and metadata."""
    content: dict[str, Any] = orjson.loads(message.json) if message.json else {}
    return content


def decode_tree(kind: CustomKind, tree: Any) -> tuple[Any, list[Cause]]:
    """Decode a JSON tree, and return the message and the errors in the tree.

    Fields that are not in the schema are pruned and reported as unknown.
    """
    message, causes = codec.from_json(kind.message, tree)
    custom_object: Any = message
    content, field_errors = content_of(custom_object), FieldErrors()
    # `embedded.normalize_metadata` checks and prunes the metadata of embedded resources, in place.
    pruned = embedded.normalize_metadata(content, kind.schema, "", field_errors)
    pruned += pruning.prune(content, kind.schema)
    custom_object.json, custom_object.version = json_text(content), kind.version
    unknown = [
        UnknownField(CauseReason.INVALID, path, f'unknown field "{path}"')
        for path in sorted(pruned)
    ]
    return custom_object, [*causes, *field_errors, *unknown]


def default(kind: CustomKind, message: Any) -> None:
    """Prepare an object for storage: prune it, apply defaults and set the storage version.

    Raises ApiError RequestEntityTooLarge.
    """
    content = content_of(message)
    embedded.normalize_metadata(content, kind.schema, "", FieldErrors())
    pruning.prune(content, kind.schema)
    defaulting.default(content, kind.schema, defaulting.ADDED_BYTES_MAX)
    message.json, message.version = json_text(content), kind.storage_version


def default_stored(kind: CustomKind, message: Any) -> None:
    """Apply defaults to a stored object, because its schema may have gained new defaults since."""
    if kind.schema.has_defaults:
        content = content_of(message)
        defaulting.default(content, kind.schema)
        message.json = json_text(content)


def value_at(tree: Any, steps: tuple[str, ...]) -> Any:
    """Return the value at a path of field names, or None."""
    for step in steps:
        tree = tree.get(step) if isinstance(tree, dict) else None
    return tree
