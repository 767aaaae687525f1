"""Decoding of whole API objects, including custom resources and other API versions.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from google.protobuf.message import Message

from holdfast.api import kinds
from holdfast.api.codec.decode import from_json
from holdfast.api.codec.decode_errors import refusal
from holdfast.api.codec.special_types import json_type_name
from holdfast.api.errors import ApiError, Cause, Reason
from holdfast.api.kinds.table import conversion


class SelfDecodingKind(kinds.Kind):
    """A kind that decodes its own objects, because its protobuf message does not describe them.

    Custom resources are such kinds: `api.crd.kind.CustomKind` implements this class.
    """

    __slots__ = ()

    def decode(self, tree: Any) -> tuple[Any, list[Cause]]:
        """Return the message for a JSON tree, and the errors in the tree."""
        raise NotImplementedError


def decode_as(kind: kinds.Kind, tree: Any) -> tuple[Any, list[Cause]]:
    """Decode a JSON tree as an object of `kind`, which may be a custom resource.

    Returns the message and the errors in the tree, including unknown fields.
    """
    if isinstance(kind, SelfDecodingKind):
        return kind.decode(tree)
    return from_json(kind.message, tree)


def decode_object(
    tree: Any, find: Callable[[str, str], kinds.Kind] = kinds.by_kind
) -> tuple[kinds.Kind, Message]:
    """Decode an object from a manifest or request body, and return its kind and message.

    `find` looks up the kind by apiVersion and kind, and raises ApiError if there is none. The
    default knows only built-in kinds. An object in another API version is converted to the storage
    version.

    Raises ApiError (BadRequest) if the tree is not an object, if its apiVersion or kind is missing
    or unknown, or if it has unknown fields or values of the wrong type. The causes give the field
    paths.
    """
    if not isinstance(tree, dict):
        raise ApiError(Reason.BAD_REQUEST, f"expected an object, got {json_type_name(tree)}")
    for field in ("apiVersion", "kind"):
        if not isinstance(tree.get(field), str) or not tree[field]:
            raise ApiError(Reason.BAD_REQUEST, f"the object's {field} is not set")
    kind = find(tree["apiVersion"], tree["kind"])
    group, _, version = tree["apiVersion"].rpartition("/")
    if (group, version) not in kind.older_versions:
        message, causes = decode_as(kind, tree)
    else:
        message, causes = conversion(kind, group, version).to_stored(tree)
    if causes:
        raise refusal(causes, kind.kind, name_in(tree))
    return kind, message


def name_in(tree: dict[str, Any]) -> str:
    """Return the name in a JSON tree that has not been validated, or ""."""
    metadata = tree.get("metadata")
    name = metadata.get("name") if isinstance(metadata, dict) else None
    return name if isinstance(name, str) else ""
