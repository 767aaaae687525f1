"""Decide what a release changes, from a description or an undo and the live objects (I20).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import NamedTuple

from holdfast.api import kinds, phrases
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.releases import objects, records
from holdfast.api.features.releases.merge import AllFields, EditConflict, Tree, merge, reduced
from holdfast.api.features.releases.records import (
    CLAIM,
    ObjectChange,
    ObjectName,
    ReleasePlan,
    ReleaseStep,
    StepPurpose,
)
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.objects.release_marks import RELEASE
from holdfast.api.patches.schema import schema_of

LiveTrees = Mapping[ObjectName, Tree]
"""An application's live objects, from `objects.tree_of`."""

_DATA_KINDS = ("Secret", "ConfigMap", CLAIM)
"""The kinds whose last applied configuration is their description. A second copy might not fit."""
_NAMED_MAX = 5


class DescribedObject(NamedTuple):
    """One object of an application's description."""

    manifest: Tree
    base: Tree | None = None
    """The manifest in the previous description. By default, the live object has recorded it."""
    forced: Container[str] = ("image",)
    """The fields that get the described value even if that is not new."""
    edit: Callable[[Tree], None] | None = None
    """Changes an existing object in place, where a merge cannot say what is meant."""
    stated: Container[str] = AllFields()
    """The fields that the user has described. An edit of any other one contradicts nothing."""
    defaults: Container[str] = ()
    """The paths of the fields that are not stated, because they only hold Holdfast's default."""


class ObjectUpdate(NamedTuple):
    """The result of comparing one object with its description."""

    change: ObjectChange
    warnings: list[str]
    """A sentence about the edits that contradict or override the description."""


def update_of(described: DescribedObject, live: Tree | None) -> ObjectUpdate:
    """Return the change that a description asks of an object. Raises ApiError."""
    wanted = objects.normalized(described.manifest)
    kind, name = wanted["kind"], wanted["metadata"]["name"]
    conflicts: list[EditConflict] = []
    after, applied = wanted, wanted
    if live is not None and kind != "Job":
        last_applied = _recorded(live, LAST_APPLIED)
        base = described.base or _recorded(live, objects.DESCRIBED) or last_applied
        # After `rollout undo`, the template names copies, which stand for the described objects.
        renames = objects.sources_of(live)
        old, new = (
            tree and objects.with_sources(objects.normalized(tree), renames)
            for tree in (base, wanted)
        )
        after, conflicts = merge(old, new, live, described.forced)
        if conflicts and old:
            # What the server has filled in is nobody's edit.
            edited = merge(objects.defaulted(old), new, live, described.forced).conflicts
            conflicts = [each for each in conflicts if each.path in {e.path for e in edited}]
        if described.edit is not None:
            described.edit(after := copy.deepcopy(after))
        after = objects.normalized(after)
        if kind not in _DATA_KINDS:
            schema = schema_of(kinds.by_kind(wanted["apiVersion"], kind).message)
            applied = reduced(objects.without_bookkeeping(after), (last_applied, wanted), schema)
    is_recorded = described.base is None and kind not in (*_DATA_KINDS, "Job")
    marks = {
        LAST_APPLIED: _serialize(applied),
        objects.DESCRIBED: _serialize(wanted) if is_recorded else None,
        records.FAILURE: None,
    }
    change = ObjectChange(kind, name, live, objects.annotated(after, marks), live)
    reported = [
        each
        for each in conflicts
        if not each.is_kept
        or (
            each.path.rpartition(".")[2] in described.stated and each.path not in described.defaults
        )
    ]
    return ObjectUpdate(change, _describe_conflicts(change, reported))


def manifest_of(change: ObjectChange, namespace: str) -> Tree:
    """Return the fields of a described object that `apply` or the description has written."""
    assert change.after is not None
    manifest = _recorded(change.after, LAST_APPLIED)
    manifest["metadata"]["namespace"] = namespace
    return manifest


def edit_of(live: Tree, edit: Callable[[Tree], None]) -> ObjectChange:
    """Return the change that a function makes to a copy of an object. Later releases keep it."""
    edit(after := copy.deepcopy(live))
    return ObjectChange(live["kind"], live["metadata"]["name"], live, after, live)


def removal_of(live: Tree) -> ObjectChange:
    """Return the deletion of an object."""
    return ObjectChange(live["kind"], live["metadata"]["name"], live, None, live)


def verb_of(change: ObjectChange) -> str:
    """Return "created", "configured", "deleted" or "unchanged"."""
    if change.before is None:
        return "unchanged" if change.after is None else "created"
    if change.after is None:
        return "deleted"
    before, after = map(objects.without_bookkeeping, (change.before, change.after))
    return "unchanged" if before == after else "configured"


def is_material(change: ObjectChange) -> bool:
    """Return whether a change does more than keep the records on an object up to date."""
    return verb_of(change) != "unchanged"


def taken_back(plans: Iterable[ReleasePlan], live: LiveTrees) -> dict[ObjectName, Tree | None]:
    """Return the objects that plans have changed, as they would be without them.

    `plans` has the newest first. Claims stay as they are, and a Job that has run is not run again.
    """
    trees: dict[ObjectName, Tree | None] = {}
    for plan in plans:
        for change in plan.lasting_changes():
            if change.kind in (CLAIM, "Job"):
                continue
            current = trees.get(change.key, live.get(change.key))
            if current is not None and change.fallback is not None:
                trees[change.key] = merge(change.after or {}, change.fallback, current).tree
            elif current is not None or change.after is None:
                trees[change.key] = change.fallback
    return trees


def undo(plans: Iterable[ReleasePlan], live: LiveTrees) -> list[ObjectChange]:
    """Return the changes that take releases back, and keep the edits since. See `taken_back`."""
    return [
        ObjectChange(*key, live.get(key), tree, live.get(key))
        for key, tree in taken_back(plans, live).items()
    ]


def check_detached(changes: Sequence[ObjectChange], live: LiveTrees) -> None:
    """Raise ApiError if a workload would lose a claim, and so write into its container instead."""
    result = {**live, **{change.key: change.after for change in changes}}
    in_use = {claim for tree in result.values() for claim in objects.claims_of(tree)}
    for change in changes:
        # A service that is renamed or removed may leave its claims to another.
        kept = in_use if change.after is None else objects.claims_of(change.after)
        if lost := sorted(objects.claims_of(change.before) - kept):
            raise ApiError(
                Reason.BAD_REQUEST,
                f"{change.kind.lower()}/{change.name} would no longer mount the volume"
                f" {', '.join(lost)}. If you mean that, add --allow-detach; the data is kept.",
            )


def complete(
    changes: Sequence[ObjectChange], live: LiveTrees, superseded: ReleasePlan | None, release: str
) -> list[ObjectChange]:
    """Return the changes to store in the release of that name, in the order of writing.

    They include the workloads whose configuration changes, and the objects that the `superseded`
    release has changed, so that the release waits for all of them and can take all of them back.
    """
    by_key = {change.key: change for change in changes if change.before != change.after}
    if superseded:
        for key, tree in taken_back([superseded], live).items():
            unchanged = ObjectChange(*key, live.get(key), live.get(key), None)
            by_key[key] = by_key.get(key, unchanged)._replace(fallback=tree)
    affected = {key for key, change in by_key.items() if _differs_from_fallback(change)}
    for key, tree in live.items():
        if key[0] != "Job" and affected & objects.sources_of(tree).keys():
            by_key.setdefault(key, ObjectChange(*key, tree, tree, tree))
            affected.add(key)
    read = {source for tree in live.values() for source in objects.sources_of(tree)}
    for key, change in by_key.items():
        if change.after is None:
            continue
        if key[0] in records.WORKLOADS and (key in affected or key[0] == "Job"):
            marks = {RELEASE: release, records.FAILURE: None}
            by_key[key] = change._replace(after=objects.annotated(change.after, marks))
        elif key in read and change.fallback is None:
            # Pods would keep their copy of a deleted object, so it is emptied instead.
            by_key[key] = change._replace(fallback=_emptied(change.after))
    order = list(records.API_VERSIONS)
    return sorted(by_key.values(), key=lambda change: (order.index(change.kind), change.name))


def awaited(changes: Iterable[ObjectChange], release: str) -> list[ObjectName]:
    """Return the Deployments and Jobs among the results of `complete` that must become ready."""
    return [
        change.key
        for change in changes
        if change.kind in ("Job", "Deployment") and change.after is not None
        if objects.annotations_of(change.after).get(RELEASE) == release
    ]


def single_step(changes: Sequence[ObjectChange], release: str) -> list[ReleaseStep]:
    """Return the steps of a release without a release command, for the results of `complete`."""
    return [ReleaseStep(StepPurpose.ROLLOUT, changes, awaited(changes, release))]


def _differs_from_fallback(change: ObjectChange) -> bool:
    return is_material(change) or is_material(change._replace(before=change.fallback))


def _emptied(source: Tree) -> Tree:
    tree = {key: value for key, value in source.items() if key not in ("data", "binaryData")}
    return objects.annotated(tree, {LAST_APPLIED: _serialize(objects.without_bookkeeping(tree))})


def _recorded(live: Tree, annotation: str) -> Tree:
    """Return the manifest in an annotation, or {} if there is no valid one."""
    try:
        tree: Tree = json.loads(objects.annotations_of(live).get(annotation, ""))
        objects.message_of(tree)
    except (ValueError, RecursionError, ApiError):
        return {}
    return tree if tree["kind"] == live["kind"] else {}


def _serialize(tree: Tree) -> str:
    return json.dumps(tree, ensure_ascii=False, separators=(",", ":"), sort_keys=True) + "\n"


def _describe_conflicts(change: ObjectChange, conflicts: Sequence[EditConflict]) -> list[str]:
    """Name the fields, but never their values, which may be secrets."""
    subject, sentences = f"{change.kind.lower()}/{change.name}", []
    if kept := [conflict.path for conflict in conflicts if conflict.is_kept]:
        sentences.append(
            f"{subject}: an edit overrides the description, and stays:"
            f" {phrases.join_first(kept, _NAMED_MAX)}. --force-conflicts ends that."
        )
    if replaced := [conflict.path for conflict in conflicts if not conflict.is_kept]:
        listed = phrases.join_first(replaced, _NAMED_MAX)
        sentences.append(f"{subject}: the description replaces an edit: {listed}")
    return sentences
