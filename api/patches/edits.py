"""The text that an editor shows for an object, and the patch for what the user has changed in it.

The patch keeps what others have changed meanwhile. Do not send it if the edit has conflicts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api import codec
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.api.patches.concurrent_edits import ABSENT, ValueConflict, ValueVersions, merge_edit
from holdfast.api.patches.schema import schema_of
from holdfast.api.patches.three_way import three_way
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.messages import ApiObject

CONFLICTS_SHOWN_MAX = 10
_COUNTERS = ("resourceVersion", "generation")


def editable_json(kind: Kind, message: Any) -> dict[str, Any]:
    """Return the JSON to edit, which omits managedFields."""
    tree = codec.to_json(message, kind)
    tree["metadata"].pop("managedFields", None)
    return tree


class MergedEdit(NamedTuple):
    """A user's edit, merged with the object as it is stored now."""

    stored: dict[str, Any]
    """The `editable_json` of the stored object."""
    merged: dict[str, Any]
    """That with the user's changes, except for the `conflicts`."""
    conflicts: list[ValueConflict]
    changes: dict[str, Any]
    """The strategic merge patch between the two, or the merge patch for a custom resource."""

    def patch(self) -> bytes:
        """Return the patch that the server rejects with Conflict if `stored` is outdated."""
        version = {"resourceVersion": self.stored["metadata"]["resourceVersion"]}
        tree = self.changes | {"metadata": self.changes.get("metadata", {}) | version}
        return json.dumps(tree, ensure_ascii=False).encode()

    @property
    def conflict_message(self) -> str:
        """A sentence that names the conflicts. It has no values, which may be secret."""
        paths = join_first([conflict.path for conflict in self.conflicts], CONFLICTS_SHOWN_MAX)
        return f"nothing was applied, because someone else has also changed {paths}"


def parse_edit(
    kind: Kind, original: ApiObject, text: str, find: Callable[[str, str], Kind]
) -> dict[str, Any]:
    """Return the JSON of the YAML that a user has made of `original`. Raises ApiError.

    `find` returns the kind for an apiVersion and kind.
    """
    documents = [document for document in codec.load_yaml(text) if document.tree]
    if len(documents) != 1:
        raise ApiError(Reason.BAD_REQUEST, "the file must hold one object")
    tree: dict[str, Any] = documents[0].tree
    edited: Any
    edited_kind, edited = codec.decode_object(tree, find)  # Rejects unknown kinds and fields.
    if edited_kind is not kind or edited.metadata.name != original.metadata.name:
        raise ApiError(Reason.INVALID, "kind and metadata.name cannot be changed by edit")
    return tree


def rebase(
    kind: Kind, original: ApiObject, edited: dict[str, Any], stored: ApiObject
) -> MergedEdit:
    """Merge the result of `parse_edit` with the stored object. Raises ApiError."""
    before, current = editable_json(kind, original), editable_json(kind, stored)
    # These change by themselves, so it is no conflict if the user has deleted them from the text.
    edited = _part(before, "status") | _with_string_data_moved(kind, edited)
    edited["metadata"] = edited["metadata"] | _part(before["metadata"], *_COUNTERS)
    conflicts: list[ValueConflict] = []
    merged = merge_edit(ValueVersions(before, edited, current), schema_of(kind.message), conflicts)
    return MergedEdit(current, merged, conflicts, three_way(current, merged, current, kind.message))


def _with_string_data_moved(kind: Kind, tree: dict[str, Any]) -> dict[str, Any]:
    """Return a Secret as the server stores it, so that both ways to write a key conflict."""
    if kind.resource != "secrets" or not (texts := tree.get("stringData")):
        return tree
    moved = {key: base64.b64encode((text or "").encode()).decode() for key, text in texts.items()}
    others = {field: value for field, value in tree.items() if field != "stringData"}
    return others | {"data": (tree.get("data") or {}) | moved}


def _part(tree: dict[str, Any], *keys: str) -> dict[str, Any]:
    return {key: tree[key] for key in keys if key in tree}


def conflict_texts(conflict: ValueConflict) -> list[str]:
    """Return the original, edited and stored value as people read them, or "" for an absent one."""
    return list(map(_value_text, conflict.versions))


def _value_text(value: object) -> str:
    if isinstance(value, dict | list):
        return codec.dump_yaml(value)
    if value is ABSENT:
        return ""
    return (value if isinstance(value, str) else json.dumps(value)).removesuffix("\n") + "\n"
