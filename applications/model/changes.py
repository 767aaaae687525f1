"""Decide what a described object does to the live one, and how to take that back (I20).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import hashlib
import json
from collections.abc import Container, Iterable, Mapping, Sequence
from typing import NamedTuple

from holdfast.api import kinds
from holdfast.api.errors import ApiError
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.objects.release_marks import DESCRIBED
from holdfast.api.patches.schema import schema_of
from holdfast.applications.model import objects
from holdfast.applications.model.merge import AllFields, EditConflict, Tree, merge, reduced
from holdfast.applications.model.names import CLAIM, ObjectName
from holdfast.applications.model.records import ObjectChange
from holdfast.system.text import phrases

LiveTrees = Mapping[ObjectName, Tree]
"""An application's live objects, from `objects.tree_of`."""

_NAMED_MAX = 5


class DescribedObject(NamedTuple):
    """One object of an application's description."""

    manifest: Tree
    base: Tree | None = None
    """The manifest in the previous release's record."""
    forced: Container[str] = ()
    """The fields that get the described value even if that is not new."""
    stated: Container[str] = AllFields()
    """The fields that the user has described. An edit of any other one contradicts nothing."""
    defaults: Container[str] = ()
    """The paths of the fields that are not stated, because they only hold Holdfast's default."""


class ObjectUpdate(NamedTuple):
    """The result of comparing one object with its description."""

    after: Tree
    conflicts: Sequence[EditConflict] = ()
    """The edits that contradict the description, whether they stay or not."""


def update_of(described: DescribedObject, live: Tree | None) -> ObjectUpdate:
    """Return what a description makes of an object. Raises ApiError."""
    wanted, kind = described.manifest, described.manifest["kind"]
    after, applied, conflicts = wanted, wanted, list[EditConflict]()
    if live is not None and not objects.must_replace(live, wanted):
        if described.base == wanted and _is_up_to_date(live, wanted):
            return ObjectUpdate(live)
        last_applied = _last_applied(live)
        base, forced = described.base or last_applied, described.forced
        written = objects.annotations_of(live).get(DESCRIBED)
        if written is not None and written != _digest(base):
            # A release whose record is gone has written it, so its edits cannot be told apart.
            base, forced = last_applied, AllFields()
        after, conflicts = _merged(base, wanted, live, forced)
        if kind not in ("ConfigMap", CLAIM):
            schema = schema_of(kinds.by_kind(wanted["apiVersion"], kind).message)
            applied = reduced(objects.without_bookkeeping(after), (last_applied, wanted), schema)
    # An annotation is too small for a copy of a Secret's data.
    marks = {
        LAST_APPLIED: None if kind == "Secret" else _serialize(applied),
        DESCRIBED: _digest(wanted),
    }
    reported = [
        each
        for each in conflicts
        if not each.is_kept
        or (
            each.path.rpartition(".")[2] in described.stated and each.path not in described.defaults
        )
    ]
    return ObjectUpdate(objects.annotated(after, marks), reported)


def _is_up_to_date(live: Tree, wanted: Tree) -> bool:
    """Return whether an object is as a release has created it, apart from what others have added.

    Its marks then stay too, or the second release would write every object only for their sake.
    """
    marks, text = objects.annotations_of(live), _serialize(wanted)
    return (
        marks.get(DESCRIBED) == _digest_of_text(text)
        and marks.get(LAST_APPLIED) == (None if wanted["kind"] == "Secret" else text)
        and merge(wanted, wanted, live, AllFields()) == (live, [])
    )


def _merged(
    base: Tree, wanted: Tree, live: Tree, forced: Container[str]
) -> tuple[Tree, list[EditConflict]]:
    if base and wanted["kind"] == "Ingress":
        base, live = _with_new_hosts(base, wanted, live)
    # After `rollout undo`, the template names copies, which stand for the described objects.
    renames = objects.sources_of(live)
    old, new = (tree and objects.with_sources(tree, renames) for tree in (base, wanted))
    after, conflicts = merge(old, new, live, forced)
    if conflicts and old:
        # What the server has filled in is nobody's edit.
        edited = {each.path for each in merge(objects.defaulted(old), new, live, forced).conflicts}
        conflicts = [each for each in conflicts if each.path in edited]
    return objects.normalized(after), conflicts


def _with_new_hosts(base: Tree, wanted: Tree, live: Tree) -> tuple[Tree, Tree]:
    """Return the base and the live Ingress with the new hosts, each served as the first one is.

    A new host thereby gets the paths that a user has added for the first.
    """
    known = {*objects.hosts_of(base), *objects.hosts_of(live)}
    added = [host for host in objects.hosts_of(wanted) if host not in known]
    first = next(iter(objects.hosts_of(base)), "")
    if not added or first not in objects.hosts_of(live):
        return base, live
    base, live = copy.deepcopy((base, live))
    for rules in (base["spec"]["rules"], live["spec"]["rules"]):
        model = next(rule for rule in rules if rule.get("host") == first)
        rules += [model | {"host": host} for host in added]
    return base, live


def describe_conflicts(key: ObjectName, conflicts: Sequence[EditConflict]) -> list[str]:
    """Return warnings that name the fields, but never their values, which may be secrets."""
    subject, sentences = f"{key[0].lower()}/{key[1]}", []
    if kept := [conflict.path for conflict in conflicts if conflict.is_kept]:
        sentences.append(
            f"{subject}: an edit overrides the description, and stays:"
            f" {phrases.join_first(kept, _NAMED_MAX)}. --force-conflicts ends that."
        )
    if replaced := [conflict.path for conflict in conflicts if not conflict.is_kept]:
        listed = phrases.join_first(replaced, _NAMED_MAX)
        sentences.append(f"{subject}: the description replaces an edit: {listed}")
    return sentences


def manifest_of(change: ObjectChange, namespace: str) -> Tree:
    """Return the fields of a described object that `apply` or the description has written."""
    assert change.after is not None
    manifest = _last_applied(change.after) or objects.without_bookkeeping(change.after)
    return manifest | {"metadata": manifest["metadata"] | {"namespace": namespace}}


def verb_of(change: ObjectChange) -> str:
    """Return "created", "configured", "deleted" or "unchanged"."""
    if change.before is None:
        return "unchanged" if change.after is None else "created"
    if change.after is None:
        return "deleted"
    if change.before is change.after:
        return "unchanged"
    before, after = map(objects.without_bookkeeping, (change.before, change.after))
    return "unchanged" if before == after else "configured"


def is_material(change: ObjectChange) -> bool:
    """Return whether a change does more than keep the records on an object up to date."""
    return verb_of(change) != "unchanged"


def taken_back(
    begun: Iterable[ObjectChange], unwritten: Iterable[ObjectChange], live: LiveTrees
) -> dict[ObjectName, Tree | None]:
    """Return the objects of a release as a rollback leaves them, with the edits since.

    Each of the `begun` changes may have been written. An `unwritten` one still has to take back
    what a superseded release did. Claims stay, and a Job that has run is not run again.
    """
    trees: dict[ObjectName, Tree | None] = {}
    sides: list[tuple[ObjectChange, tuple[Tree | None, ...]]] = [
        *((change, (change.before, change.after)) for change in begun),
        *((change, (change.before,)) for change in unwritten),
    ]
    for change, states in reversed(sides):
        if change.kind in (CLAIM, "Job") or all(state == change.fallback for state in states):
            continue
        tree = trees.get(change.key, live.get(change.key))
        if tree is None:
            # What the release did not delete was deleted by a user, and stays away.
            tree = change.fallback if None in states else None
        elif change.fallback is None or objects.must_replace(tree, change.fallback):
            tree = change.fallback
        else:
            for state in filter(None, states):
                tree = merge(state, change.fallback, tree).tree
        trees[change.key] = tree
    return trees


def _last_applied(live: Tree) -> Tree:
    """Return the manifest in the annotation, or {} if there is no valid one."""
    try:
        tree = objects.normalized(json.loads(objects.annotations_of(live).get(LAST_APPLIED, "")))
    except (ValueError, LookupError, RecursionError, ApiError):
        return {}
    return tree if tree["kind"] == live["kind"] else {}


def _digest(tree: Tree) -> str:
    return _digest_of_text(_serialize(tree))


def _digest_of_text(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _serialize(tree: Tree) -> str:
    return json.dumps(tree, ensure_ascii=False, separators=(",", ":"), sort_keys=True) + "\n"
