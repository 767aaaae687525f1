"""Server-side apply, including the migration of objects that were not written with it.

Call `current_owners` for the live object, then `apply`. If an object's managedFields were stored
without field sets, the sets are derived from the object. Fields that kubectl or `holdfast` set with
a client-side apply are transferred to the same tool's server-side apply.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

import orjson

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.kinds import Kind
from holdfast.api.managedfields import derived, owners
from holdfast.api.managedfields.comparison import compare, fields_of
from holdfast.api.managedfields.fieldsets import NONE, Fields, FieldSet
from holdfast.api.managedfields.owners import APPLY, UPDATE, FieldOwner, FieldOwners, OwnedFields
from holdfast.api.managedfields.shapes import shape_of
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.control.fieldmanager.updater import (
    ApplyConflictError,
    Convert,
    FieldWriter,
    Tree,
    apply_config,
    conflict_error,
)

CLIENT_SIDE = "kubectl-client-side-apply"
KUBECTL_MANAGER = "kubectl"
"""The field manager that kubectl and `holdfast` use for a server-side apply.

It takes over the fields that their client-side applies set.
"""
LAST_APPLIED_MANAGER = "kubectl-last-applied"
"""The manager that keeps the last-applied annotation, so users can return to client-side apply."""
ANNOTATION = ("f:metadata", "f:annotations", f"f:{LAST_APPLIED}")
"""The field path of the last-applied-configuration annotation."""
ANNOTATIONS_BYTES_MAX = 256 << 10


def current_owners(metadata: Any, tree: Tree, kind: Kind) -> FieldOwners:
    """Return the field owners of a stored object. `tree` is the object as JSON.

    Field sets that were not stored are derived. If several managers wrote such an object, the
    last-applied annotation still shows which fields a client-side apply set.
    """
    if owners.is_tracked(metadata):
        return owners.from_entries(metadata.managedFields)
    message: Any = codec.from_json(kind.message, tree)[0]
    del message.metadata.managedFields[:]
    message.metadata.managedFields.extend(metadata.managedFields)
    if not metadata.managedFields:
        message.metadata.managedFields.add(manager=derived.UNKNOWN_MANAGER, operation=UPDATE)
    for entry in message.metadata.managedFields:
        entry.apiVersion = kind.api_version
    derived.fill(message, kind)
    field_owners = owners.from_entries(message.metadata.managedFields)
    untracked = field_owners.get(FieldOwner(UPDATE, derived.UNKNOWN_MANAGER, "", kind.api_version))
    if untracked is not None and ANNOTATION in untracked.fields:
        applied = (_last_applied(tree, kind) & untracked.fields) | {ANNOTATION}
        field_owners[FieldOwner(UPDATE, derived.UNKNOWN_MANAGER, "", kind.api_version)] = replace(
            untracked, fields=untracked.fields - applied
        )
        client_side_owner = FieldOwner(UPDATE, CLIENT_SIDE, "", kind.api_version)
        field_owners[client_side_owner] = replace(untracked, fields=applied)
    return field_owners


def apply(
    live: Tree,
    config: Tree,
    field_owners: FieldOwners,
    writer: FieldWriter,
    kind: Kind,
    *,
    force: bool,
    convert: Convert | None = None,
) -> tuple[Tree, FieldOwners]:
    """Apply `config` to the live object, and return the new object and its owners.

    Raises ApiError: Conflict, naming each field of another manager that would change, or BadRequest
    if list elements have missing or duplicate keys.
    """
    merge = partial(apply_config, writer=writer, shape=shape_of(kind), convert=convert)
    is_kubectl = writer.manager == KUBECTL_MANAGER and not writer.subresource
    try:
        tree, new_owners = merge(live, config, field_owners, force=force)
    except ApplyConflictError as error:
        applied = _last_applied(live, kind) if is_kubectl else NONE
        remaining = {owner: fields - applied for owner, fields in error.conflicts.items()}
        if conflicts := {owner: fields for owner, fields in remaining.items() if fields}:
            raise conflict_error(conflicts, kind.kind, live["metadata"].get("name", "")) from None
        tree, new_owners = merge(live, config, field_owners, force=True)
    if not is_kubectl:
        return tree, new_owners
    client_side_owners = [
        o for o in new_owners if o.operation == UPDATE and ANNOTATION in new_owners[o].fields
    ]
    if client_side_owners:
        # Take over the client-side managers' fields, then apply again to remove those that this
        # manifest no longer lists.
        new_owners = _migrate_client_side(new_owners, client_side_owners, writer)
        try:
            tree, new_owners = merge(tree, config, new_owners, force=force)
        except ApplyConflictError as error:
            name = tree["metadata"].get("name", "")
            raise conflict_error(error.conflicts, kind.kind, name) from None
    return _update_last_applied(tree, config), new_owners


def _last_applied(live: Tree, kind: Kind) -> Fields:
    """Return the fields from the last client-side apply that have not changed since."""
    text = (live["metadata"].get("annotations") or {}).get(LAST_APPLIED)
    try:
        config = orjson.loads(text or "null")
        if not isinstance(config, dict) or config.get("apiVersion") != kind.api_version:
            return NONE
        change = compare(config, live, shape_of(kind))
        return fields_of(config, shape_of(kind)) - change.removed - change.changed
    except (ValueError, ApiError):  # the annotation can contain anything
        return NONE


def _migrate_client_side(
    field_owners: FieldOwners, client_side_owners: list[FieldOwner], writer: FieldWriter
) -> FieldOwners:
    """Return the owners after moving the fields of client-side applies to this apply.

    `client_side_owners` lists the managers that made those applies.
    """
    applier = FieldOwner(APPLY, writer.manager)
    remaining = {
        owner: owned_fields
        for owner, owned_fields in field_owners.items()
        if owner not in client_side_owners
    }
    field_sets = [
        field_owners[owner].fields
        for owner in (*client_side_owners, applier)
        if owner in field_owners
    ]
    if not any(
        owner.operation == APPLY and ANNOTATION in remaining[owner].fields for owner in remaining
    ):
        owned_annotation = OwnedFields(FieldSet((ANNOTATION,)), writer.api_version, writer.now_s)
        remaining[FieldOwner(APPLY, LAST_APPLIED_MANAGER)] = owned_annotation
    remaining[applier] = OwnedFields(NONE.union(*field_sets), writer.api_version, writer.now_s)
    return remaining


def _update_last_applied(tree: Tree, config: Tree) -> Tree:
    """Return the object with its last-applied annotation, if it has one, set to `config`."""
    metadata = tree["metadata"]
    annotations = metadata.get("annotations") or {}
    if not annotations.get(LAST_APPLIED):
        return tree
    config_meta = dict(config.get("metadata") or {})
    sent_annotations = config_meta.pop("annotations", None)
    if sent_annotations is not None:
        config_meta["annotations"] = {
            key: text for key, text in sent_annotations.items() if key != LAST_APPLIED
        }
    data = orjson.dumps({**config, "metadata": config_meta}, option=orjson.OPT_SORT_KEYS)
    new_annotations = {**annotations, LAST_APPLIED: data.decode() + "\n"}
    if sum(len(key) + len(value) for key, value in new_annotations.items()) > ANNOTATIONS_BYTES_MAX:
        del new_annotations[LAST_APPLIED]
    return {**tree, "metadata": {**metadata, "annotations": new_annotations}}
