"""What a write makes of an object and of its owners: a plain one takes fields, an apply merges.

Plain writes take the fields that they change from whoever had them. An apply says all that its
owner wants: what he no longer names goes, unless somebody else has it, and what others have he may
change only by force. Source: merge.Updater of structured-merge-diff. Pure module.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, NamedTuple

from holdfast.api.ownership import fields
from holdfast.api.ownership.comparing import Comparison, compare, fields_of
from holdfast.api.ownership.conflicts import ConflictError, Conflicts
from holdfast.api.ownership.fields import Fields
from holdfast.api.ownership.merging import merged, without
from holdfast.api.ownership.owners import APPLY, UPDATE, Owner, Share, Shares, bounded
from holdfast.api.ownership.shapes import Shape

Tree = dict[str, Any]
Convert = Callable[[Tree, str], tuple[Tree, Shape]]
"""An object, or a part of one, in an apiVersion; and the shape that it has there."""
_OWNERLESS = frozenset(
    {("f:apiVersion",), ("f:kind",), ("f:metadata",)}
    | {
        ("f:metadata", fields.field(name))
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
"""What says which object it is, or is the system's."""
_PARTS = {
    "approval": ("f:status", {"f:conditions"}),
    "ephemeralcontainers": ("f:spec", {"f:ephemeralContainers"}),
    "resize": ("f:spec", {"f:resources", "f:resizePolicy"}),
}
"""Subresources that write a few fields: the first step to those, and one of the further ones."""


class Writer(NamedTuple):
    """Who writes, which part of an object, in which version of the API, and when."""

    manager: str
    subresource: str
    api_version: str
    now_s: int


def updated(old: Any, new: Any, shares: Shares, writer: Writer, shape: Shape) -> Shares:
    """The owners after a plain write that made `new` of `old`."""
    change = _reached(compare(old, new, shape), writer)
    if not (change.removed or change.changed):
        return shares
    after = _less(shares, change.removed | change.changed)
    own = change.changed - _OWNERLESS
    if own:
        owner = Owner(UPDATE, writer.manager, writer.subresource, writer.api_version)
        had = after[owner].fields if owner in after else fields.NONE
        after[owner] = Share(had | own, writer.api_version, writer.now_s)
    return bounded(after)


def applied(
    live: Tree, config: Tree, shares: Shares, writer: Writer, shape: Shape, *, force: bool,
    convert: Convert | None = None,
) -> tuple[Tree, Shares]:  # fmt: skip
    """The object with `config` applied to it, and the owners after that. convert: each owner's
    fields are judged in the version that he wrote; None = all versions name them alike.

    Raises ConflictError for fields of others that it would change, unless by force; ApiError
    BadRequest for lists whose elements cannot be told apart.
    """
    owner = Owner(APPLY, writer.manager, writer.subresource)
    before = shares.get(owner)
    own = _of_part(fields_of(config, shape), writer)
    everyone = {**shares, owner: Share(own, writer.api_version, writer.now_s)}
    tree = merged(live, config, shape)
    if before is not None and convert is not None:
        tree = _pruned_across(tree, everyone, before, everyone[owner], convert)
    elif before is not None:
        tree = _pruned(tree, everyone, before.fields, shape)
    others = {other: share for other, share in shares.items() if other != owner}
    changes = _changes(live, tree, others, writer, shape, convert)
    conflicts: Conflicts = {}
    after: Shares = {}
    for other, share in others.items():
        change = changes[share.api_version]
        if lost := share.fields & change.changed:
            conflicts[other] = lost
        after |= _less({other: share}, change.removed | change.changed)
    if conflicts and not force:
        raise ConflictError(conflicts)
    own -= _OWNERLESS
    if own:
        is_same = before is not None and before.fields == own and tree == live
        since = before.time_s if before is not None and is_same else writer.now_s
        after[owner] = Share(own, writer.api_version, since)
    return tree, after


def _changes(
    old: Tree, new: Tree, shares: Shares, writer: Writer, shape: Shape, convert: Convert | None
) -> dict[str, Comparison]:
    """What differs, by the versions of these owners."""
    versions = dict.fromkeys(share.api_version for share in shares.values())
    if convert is None or old == new:
        return dict.fromkeys(versions, _reached(compare(old, new, shape), writer))
    return {
        version: _reached(compare(convert(old, version)[0], *convert(new, version)), writer)
        for version in versions
    }


def _less(shares: Shares, lost: Fields) -> Shares:
    """The owners without fields that they lost, and without those who have none left."""
    kept = {owner: share.fields - lost for owner, share in shares.items()}
    return {owner: replace(shares[owner], fields=left) for owner, left in kept.items() if left}


def _reached(change: Comparison, writer: Writer) -> Comparison:
    return Comparison(_of_part(change.removed, writer), _of_part(change.changed, writer))


def _of_part(found: Fields, writer: Writer) -> Fields:
    """The fields that this write can reach: those of its part, the status, or all others."""
    if steps := _PARTS.get(writer.subresource):
        top, inner = steps
        return frozenset(path for path in found if path[0] == top and not inner.isdisjoint(path))
    own = writer.subresource == "status"
    return frozenset(path for path in found if (path[0] == "f:status") is own)


def _pruned(tree: Tree, everyone: Shares, last: Fields, shape: Shape) -> Tree:
    """The merged object without what its owner applied last time and now nobody has.

    Elements go as a whole, so what others have in them is looked for and put back.
    """
    last = fields.with_parents(last, shape)
    everything = _present(tree, shape)
    left = _present(without(tree, last, shape), shape)
    pruned = without(tree, everything - (left | _owned(everyone.values(), shape)), shape)
    found: Tree = without(tree, (everything - _present(pruned, shape)) & last, shape)
    return found


def _pruned_across(tree: Tree, everyone: Shares, last: Share, own: Share, convert: Convert) -> Tree:
    """The same where versions name fields differently: each step in the version of its owners."""
    if last.api_version == own.api_version and last.fields <= own.fields:
        return tree  # nothing is given up, and no webhook need be asked
    whole, shape = convert(tree, last.api_version)
    had = fields.with_parents(last.fields, shape)
    pruned = without(whole, had, shape)
    for version in dict.fromkeys(share.api_version for share in everyone.values()):
        there, its = convert(tree, version)
        owned = _owned((each for each in everyone.values() if each.api_version == version), its)
        kept = _present(*convert(pruned, version)) | owned
        pruned = without(there, _present(there, its) - kept, its)
    lost = (_present(whole, shape) - _present(*convert(pruned, last.api_version))) & had
    return convert(without(whole, lost, shape), own.api_version)[0] if lost else tree


def _present(tree: Tree, shape: Shape) -> Fields:
    return fields.with_parents(fields_of(tree, shape), shape)


def _owned(shares: Iterable[Share], shape: Shape) -> Fields:
    return fields.with_parents(fields.NONE.union(*(share.fields for share in shares)), shape)
