"""The text that an editor shows for an object, and the patch for what the user has changed in it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from holdfast.api import codec
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.api.patches.three_way import three_way


def editable_json(kind: Kind, message: Any) -> dict[str, Any]:
    """Return the JSON to edit, which omits managedFields."""
    tree = codec.to_json(message, kind)
    tree["metadata"].pop("managedFields", None)
    return tree


def edit_patch(kind: Kind, original: Any, text: str, find: Callable[[str, str], Kind]) -> bytes:
    """Return the patch from the message `original` to the edited YAML. Raises ApiError.

    It keeps what others have changed meanwhile. It is a strategic merge patch, or a merge patch for
    a custom resource. `find` returns the kind for an apiVersion and kind.
    """
    documents = [document for document in codec.load_yaml(text) if document.tree]
    if len(documents) != 1:
        raise ApiError(Reason.BAD_REQUEST, "the file must hold one object")
    tree = documents[0].tree
    edited: Any
    edited_kind, edited = codec.decode_object(tree, find)  # Rejects unknown kinds and fields.
    if edited_kind is not kind or edited.metadata.name != original.metadata.name:
        raise ApiError(Reason.INVALID, "kind and metadata.name cannot be changed by edit")
    before = editable_json(kind, original)
    for object_json in (before, tree):  # Do not make resourceVersion a precondition of the patch.
        object_json["metadata"].pop("resourceVersion", None)
    return json.dumps(three_way(before, tree, before, kind.message), ensure_ascii=False).encode()
