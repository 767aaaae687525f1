"""The three-way merge of client-side apply, and the removal of server-set fields from manifests.

Ignoring server-set fields lets you use the output of `get -o yaml` as a manifest. The last applied
configuration is stored in kubectl's annotation, so both tools can apply the same object.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.api.objects.labels import ANNOTATIONS_BYTES_MAX, LAST_APPLIED

if TYPE_CHECKING:
    from holdfast.cli.input.manifests import ObjectManifest

Tree = dict[str, Any]

_SERVER_FIELDS = frozenset(
    (
        "uid",
        "creationTimestamp",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "generation",
        "managedFields",
        "resourceVersion",
        "selfLink",
    )
)
"""Metadata fields that only the server sets. An exported object has stale values in them."""


def user_fields(tree: Tree) -> Tree:
    """Return a manifest without status, server-set metadata and the last-applied annotation."""
    fields = {key: value for key, value in tree.items() if key != "status"}
    metadata = tree.get("metadata") or {}
    fields["metadata"] = {
        key: value for key, value in metadata.items() if key not in _SERVER_FIELDS
    }
    annotations = dict(fields["metadata"].pop("annotations", None) or {})
    annotations.pop(LAST_APPLIED, None)
    if annotations:
        fields["metadata"]["annotations"] = annotations
    return fields


def to_create(manifest: ObjectManifest) -> Any:
    """Return the object to create. A last-applied annotation in it is updated to match the file."""
    message = copy_of(manifest.message)
    message.metadata.ClearField("resourceVersion")
    if LAST_APPLIED in message.metadata.annotations:
        message.metadata.annotations[LAST_APPLIED] = _serialize(user_fields(manifest.tree))
    return message


def to_replace(manifest: ObjectManifest) -> Any:
    """Return the object for a replace. Its resourceVersion, if set, acts as a precondition."""
    message = to_create(manifest)
    message.metadata.resourceVersion = manifest.message.metadata.resourceVersion
    return message


def with_last_applied(manifest: ObjectManifest) -> Any:
    """Return the object that apply creates: the manifest with the last-applied annotation.

    Raises ApiError if the object is too large for the annotation.
    """
    message = to_create(manifest)
    message.metadata.annotations[LAST_APPLIED] = _serialize(user_fields(manifest.tree))
    _check_size(manifest, message.metadata.annotations)
    return message


def three_way_patch(manifest: ObjectManifest, current: Any) -> Tree:
    """Return the strategic merge patch from the live object to the manifest, or {} if equal.

    Raises ApiError if the live last-applied annotation is not a JSON object, or if the object is
    too large for the annotation.
    """
    from holdfast.api import codec, patches

    live = codec.to_json(current, manifest.kind)
    modified, original = user_fields(manifest.tree), _last_applied_config(current)
    # Another tool may have serialized the same configuration differently, which is not a change.
    is_unchanged = original == modified
    text = (
        current.metadata.annotations.get(LAST_APPLIED, "") if is_unchanged else _serialize(modified)
    )
    annotations = {**(modified["metadata"].get("annotations") or {}), LAST_APPLIED: text}
    if not is_unchanged:
        _check_size(manifest, annotations)
    modified = {**modified, "metadata": {**modified["metadata"], "annotations": annotations}}
    return patches.three_way(original, modified, live, manifest.kind.message)


def to_bytes(patch: Tree) -> bytes:
    """Encode a patch as a request body."""
    return json.dumps(patch, ensure_ascii=False).encode()


def _last_applied_config(current: Any) -> Tree:
    """Return the last applied configuration, or {} if the object was never applied."""
    text = current.metadata.annotations.get(LAST_APPLIED, "")
    if not text:
        return {}
    try:
        tree = json.loads(text)
    except ValueError:
        tree = None
    if not isinstance(tree, dict):
        message = f"the annotation {LAST_APPLIED} of {current.metadata.name} is not a JSON object"
        raise ApiError(Reason.INVALID, message)
    return user_fields(tree)


def _serialize(tree: Tree) -> str:
    """Serialize a configuration for the last-applied annotation."""
    return json.dumps(tree, ensure_ascii=False, separators=(",", ":"), sort_keys=True) + "\n"


def _check_size(manifest: ObjectManifest, annotations: Any) -> None:
    """Raise ApiError if the last-applied annotation pushes the annotations over the size limit."""
    last_applied_bytes = len(annotations[LAST_APPLIED].encode())
    size = sum(len(key.encode()) + len(value.encode()) for key, value in annotations.items())
    if size > ANNOTATIONS_BYTES_MAX >= size - last_applied_bytes:
        message = (
            f'{manifest.kind.kind} "{manifest.name}" is too large for apply, which keeps a copy of '
            f"it in an annotation ({ANNOTATIONS_BYTES_MAX >> 10} KiB at most): create it with "
            "`holdfast create -f FILE`, change it with `holdfast replace -f FILE`"
        )
        raise ApiError(Reason.TOO_LARGE, message, manifest.kind.kind, manifest.name)
