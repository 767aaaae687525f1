"""The effect of updates and applies on an object and its field owners.

An update takes ownership of the fields that it changes. An apply lists all fields that its manager
wants. Fields that it no longer lists are removed unless another manager owns them, and changing
another manager's fields requires force. Source: merge.Updater in structured-merge-diff.

A shape (`MergeShape`) is the merge schema of a value: it says whether the value is atomic, or is
merged by field or by list key.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Any, NamedTuple

from holdfast.api.errors import ApiError, Cause, CauseReason, Reason
from holdfast.api.managedfields import fieldsets
from holdfast.api.managedfields.comparison import FieldComparison, compare, fields_of
from holdfast.api.managedfields.fieldsets import Fields, FieldSet, Path
from holdfast.api.managedfields.owners import (
    APPLY,
    UPDATE,
    FieldOwner,
    FieldOwners,
    OwnedFields,
    cap_updaters,
)
from holdfast.api.managedfields.shapes import MergeShape
from holdfast.control.fieldmanager.merge import merge_values, remove_fields

Tree = dict[str, Any]
Convert = Callable[[Tree, str], tuple[Tree, MergeShape]]
"""Converts a full or partial object to an apiVersion, and returns it with its shape there."""
_OWNERLESS = FieldSet(
    {("f:apiVersion",), ("f:kind",), ("f:metadata",)}
    | {
        ("f:metadata", fieldsets.field_element(name))
        for name in (
            "creationTimestamp",
            "generation",
            "managedFields",
            "name",
            "namespace",
            "resourceVersion",
            "selfLink",
            "uid",
        )
    }
)
"""Fields without an owner, because they identify the object or are set by the server."""
_SUBRESOURCE_FIELDS = {
    "approval": ("f:status", {"f:conditions"}),
    "ephemeralcontainers": ("f:spec", {"f:ephemeralContainers"}),
    "resize": ("f:spec", {"f:resources", "f:resizePolicy"}),
}
"""The subresources that write only a few fields, as (top-level field, writable fields below it)."""
Conflicts = dict[FieldOwner, Fields]
CONFLICT_BYTES_MAX = 64 << 10
"""An error names no more conflicts once their paths have this size."""


class FieldWriter(NamedTuple):
    """The field manager, subresource, API version and time of a write."""

    manager: str
    subresource: str
    api_version: str
    now_s: int


def update_owners(
    old: Any, new: Any, field_owners: FieldOwners, writer: FieldWriter, shape: MergeShape
) -> FieldOwners:
    """Return the owners after an update from `old` to `new`."""
    change = _restrict(compare(old, new, shape), writer)
    if not (change.removed or change.changed):
        return field_owners
    new_owners = _without_fields(field_owners, change.removed | change.changed)
    changed = change.changed - _OWNERLESS
    if changed:
        owner = FieldOwner(UPDATE, writer.manager, writer.subresource, writer.api_version)
        previous = new_owners[owner].fields if owner in new_owners else fieldsets.NONE
        new_owners[owner] = OwnedFields(previous | changed, writer.api_version, writer.now_s)
    return cap_updaters(new_owners)


def apply_config(
    live: Tree,
    config: Tree,
    field_owners: FieldOwners,
    writer: FieldWriter,
    shape: MergeShape,
    *,
    force: bool,
    convert: Convert | None = None,
) -> tuple[Tree, FieldOwners]:
    """Apply `config` to the live object, and return the new object and its owners.

    With `convert`, each owner's fields are compared in the API version that it wrote. Pass None if
    all versions have the same fields.

    Raises ApplyConflictError if another manager's fields would change and `force` is false. Raises
    ApiError (BadRequest) if list elements have missing or duplicate keys.
    """
    owner = FieldOwner(APPLY, writer.manager, writer.subresource)
    before = field_owners.get(owner)
    applied = _within_subresource(fields_of(config, shape), writer)
    all_owners = {**field_owners, owner: OwnedFields(applied, writer.api_version, writer.now_s)}
    tree = merge_values(live, config, shape)
    if before is not None and convert is not None:
        tree = _prune_across_versions(tree, all_owners, before, all_owners[owner], convert)
    elif before is not None and before.fields - applied:
        tree = _prune(tree, all_owners, before.fields, shape)
    others = {other: owned for other, owned in field_owners.items() if other != owner}
    changes = _changes(live, tree, others, writer, shape, convert)
    conflicts: Conflicts = {}
    new_owners: FieldOwners = {}
    for other, owned in others.items():
        change = changes[owned.api_version]
        if lost := owned.fields & change.changed:
            conflicts[other] = lost
        new_owners |= _without_fields({other: owned}, change.removed | change.changed)
    if conflicts and not force:
        raise ApplyConflictError(conflicts)
    applied -= _OWNERLESS
    if applied:
        is_same = before is not None and before.fields == applied and tree == live
        time_s = before.time_s if before is not None and is_same else writer.now_s
        new_owners[owner] = OwnedFields(applied, writer.api_version, time_s)
    return tree, new_owners


def _changes(
    old: Tree,
    new: Tree,
    field_owners: FieldOwners,
    writer: FieldWriter,
    shape: MergeShape,
    convert: Convert | None,
) -> dict[str, FieldComparison]:
    """Return the changes in each API version that these owners use."""
    versions = dict.fromkeys(owned.api_version for owned in field_owners.values())
    if not versions:
        return {}
    if convert is None or old == new:
        return dict.fromkeys(versions, _restrict(compare(old, new, shape), writer))
    return {
        version: _restrict(compare(convert(old, version)[0], *convert(new, version)), writer)
        for version in versions
    }


def _without_fields(field_owners: FieldOwners, lost: Fields) -> FieldOwners:
    """Remove `lost` from every owner's fields, and drop owners that have none left."""
    remaining = {owner: owned.fields - lost for owner, owned in field_owners.items()}
    return {
        owner: replace(field_owners[owner], fields=fields)
        for owner, fields in remaining.items()
        if fields
    }


def _restrict(change: FieldComparison, writer: FieldWriter) -> FieldComparison:
    """Limit a comparison to the fields that the writer's subresource can change."""
    return FieldComparison(
        _within_subresource(change.removed, writer), _within_subresource(change.changed, writer)
    )


def _within_subresource(fields: Fields, writer: FieldWriter) -> Fields:
    """Return those fields that a write to this subresource, or to the main resource, can change."""
    if steps := _SUBRESOURCE_FIELDS.get(writer.subresource):
        top, inner = steps
        return FieldSet(path for path in fields if path[0] == top and not inner.isdisjoint(path))
    is_status, tree = writer.subresource == "status", FieldSet(fields).tree
    return FieldSet.below({top: tree[top] for top in tree if (top == "f:status") is is_status})


def _prune(tree: Tree, all_owners: FieldOwners, last: Fields, shape: MergeShape) -> Tree:
    """Remove the fields that the manager applied last time (`last`) and that no manager owns now.

    Removing a list element removes all of its fields, so those that still have an owner are
    restored afterwards.
    """
    last = fieldsets.with_parents(last, shape)
    all_fields = _paths_in(tree, shape)
    remaining = _paths_in(remove_fields(tree, last, shape), shape)
    pruned = remove_fields(
        tree, all_fields - (remaining | _owned_paths(all_owners.values(), shape)), shape
    )
    result: Tree = remove_fields(tree, (all_fields - _paths_in(pruned, shape)) & last, shape)
    return result


def _prune_across_versions(
    tree: Tree, all_owners: FieldOwners, last: OwnedFields, current: OwnedFields, convert: Convert
) -> Tree:
    """Like `_prune`, for API versions with different fields.

    `last` is the manager's previous field set, and `current` its new one. Each manager's fields are
    evaluated in the API version that it wrote.
    """
    if last.api_version == current.api_version and last.fields <= current.fields:
        return tree  # no field is dropped, so no conversion webhook is needed
    full_tree, shape = convert(tree, last.api_version)
    previous = fieldsets.with_parents(last.fields, shape)
    pruned = remove_fields(full_tree, previous, shape)
    for version in dict.fromkeys(owned_fields.api_version for owned_fields in all_owners.values()):
        version_tree, version_shape = convert(tree, version)
        in_version = (owned for owned in all_owners.values() if owned.api_version == version)
        retained = _owned_paths(in_version, version_shape) | _paths_in(*convert(pruned, version))
        pruned = remove_fields(
            version_tree, _paths_in(version_tree, version_shape) - retained, version_shape
        )
    lost = (_paths_in(full_tree, shape) - _paths_in(*convert(pruned, last.api_version))) & previous
    return convert(remove_fields(full_tree, lost, shape), current.api_version)[0] if lost else tree


def _paths_in(tree: Tree, shape: MergeShape) -> Fields:
    """Return the paths of all fields in an object, and of their parents."""
    return fieldsets.with_parents(fields_of(tree, shape), shape)


def _owned_paths(field_owners: Iterable[OwnedFields], shape: MergeShape) -> Fields:
    """Return the paths of all fields that these managers own, and of their parents."""
    return fieldsets.with_parents(
        fieldsets.NONE.union(*(owned.fields for owned in field_owners)), shape
    )


class ApplyConflictError(Exception):
    """An apply would change other managers' fields. `conflicts` lists them by owner."""

    def __init__(self, conflicts: Conflicts) -> None:
        super().__init__(conflicts)
        self.conflicts = conflicts


def conflict_error(conflicts: Conflicts, kind: str, name: str) -> ApiError:
    """Return the Conflict error, worded exactly as in Kubernetes because tools parse it."""
    owned_paths, count = [*_named_conflicts(conflicts)], sum(map(len, conflicts.values()))
    causes = tuple(
        Cause(CauseReason.FIELD_MANAGER, path, f"conflict with {manager}")
        for manager, path in owned_paths
    )
    if count == 1:
        manager, path = owned_paths[0]
        message = f"Apply failed with 1 conflict: conflict with {manager}: {path}"
    else:
        lines: list[str] = []
        previous_manager = ""
        for manager, path in owned_paths:
            if manager != previous_manager:
                lines.append(f"conflicts with {manager}:")
            lines.append(f"- {path}")
            previous_manager = manager
        if count > len(owned_paths):
            lines.append(f"and {count - len(owned_paths)} more")
        message = f"Apply failed with {count} conflicts: " + "\n".join(lines)
    return ApiError(Reason.CONFLICT, message, kind, name, causes)


def _named_conflicts(conflicts: Conflicts) -> Iterator[tuple[str, str]]:
    """Yield the owner and the path of as many conflicts as an error names."""
    room = CONFLICT_BYTES_MAX
    for owner in sorted(conflicts, key=lambda owner: (owner.manager, owner)):
        paths = []
        for path in conflicts[owner]:
            if room <= 0:
                break
            room -= sum(map(len, path))
            paths.append(path)
        for path in sorted(paths, key=_sort_key):
            yield _describe_owner(owner), fieldsets.format_path(path)


def _describe_owner(owner: FieldOwner) -> str:
    part = f' with subresource "{owner.subresource}"' if owner.subresource else ""
    version = f" using {owner.api_version}" if owner.operation == UPDATE else ""
    return f'"{owner.manager}"{part}{version}'


def _sort_key(path: Path) -> list[tuple[bool, str]]:
    """Return a sort key that puts leaf fields before nested fields at the same depth."""
    return [(depth < len(path), step) for depth, step in enumerate(path, 1)]
