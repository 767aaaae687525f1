"""Decide which objects a release creates, updates and deletes, and whose pods that replaces.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.release_marks import DESCRIBED
from holdfast.applications.model import changes, descriptions, objects, stored_variables
from holdfast.applications.model.names import CLAIM, ObjectName
from holdfast.applications.model.records import ObjectChange
from holdfast.applications.planner import compilation, copied_assets, failures, jobs, updates
from holdfast.applications.planner.inputs import released_variables
from holdfast.applications.planner.policies import CreationPolicy

if TYPE_CHECKING:
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.records import RecordedObject
    from holdfast.applications.planner.compilation import RecordedObjects
    from holdfast.applications.planner.inputs import PlanInputs

_Changes = Mapping[ObjectName, ObjectChange]


class WantedChanges(NamedTuple):
    """The result of `find`."""

    by_key: _Changes
    """The change of each object, including the described ones that stay as they are. Each has the
    live object as its fallback, and no cause yet."""
    result: changes.LiveTrees
    """All of the application's objects after the release."""
    replaced: frozenset[ObjectName]
    """The Deployments whose running pods are replaced."""
    is_empty: bool
    """Whether neither the description nor any object changes."""
    warnings: Sequence[str]
    """What the author should know about the merges."""


def find(inputs: PlanInputs, described: RecordedObjects) -> WantedChanges:
    """Return what makes the live objects follow the described ones. Raises ApiError."""
    wanted, warnings = _writes(inputs, described)
    if not inputs.policy.restores_data:
        wanted |= failures.repaired(wanted, inputs.state_layout)
    if inputs.policy.updates_assets:
        trees = {key: change.after for key, change in wanted.items()}
        again = copied_assets.repeated(
            inputs.spec, described, trees, inputs.observed, inputs.release
        )
        wanted |= {key: wanted[key]._replace(after=tree) for key, tree in again}
    wanted |= _deletions(inputs, wanted)
    if stored := _change_of_stored_variables(inputs):
        wanted[stored.key] = stored
    is_idle = _has_same_description(inputs) and not any(
        changes.is_material(change) for change in wanted.values() if change.kind != "Job"
    )
    wanted |= jobs.kept(inputs, described, wanted, is_idle=is_idle)
    result = {**inputs.live, **{key: change.after for key, change in wanted.items()}}
    return WantedChanges(
        by_key=wanted,
        result={key: tree for key, tree in result.items() if tree is not None},
        replaced=frozenset(key for key, change in wanted.items() if replaces_pods(change, wanted)),
        is_empty=is_idle and not any(map(changes.is_material, wanted.values())),
        warnings=warnings,
    )


def _writes(
    inputs: PlanInputs, described: RecordedObjects
) -> tuple[dict[ObjectName, ObjectChange], list[str]]:
    """Return the changes of the described objects that exist or are created, and warnings."""
    wanted: dict[ObjectName, ObjectChange] = {}
    warnings: list[str] = []
    mounted: set[str] = set()
    # Claims come last, because only those that something mounts are created.
    for key in sorted(described, key=lambda key: key[0] == CLAIM):
        live = inputs.live.get(key)
        if live is not None or _creates(inputs, key, described[key], mounted):
            updated = updates.update(inputs, key, described[key])
            wanted[key] = ObjectChange(*key, live, updated.tree, live)
            warnings += updated.warnings
            mounted |= objects.claims_of(updated.tree)
    return wanted, warnings


def _creates(
    inputs: PlanInputs, key: ObjectName, described: RecordedObject, mounted: Container[str]
) -> bool:
    """Return whether a missing object is created. `mounted` are the claims that workloads use."""
    if key[0] == CLAIM:
        target = inputs.basis.target
        was_created = key in inputs.bases or (target is not None and key in target.objects)
        return key[1] in mounted and (inputs.policy.recreates_claims or not was_created)
    creation = inputs.policy.of(described.service).creation
    if creation is CreationPolicy.NEW:
        is_new = key not in inputs.bases and key[0] != "Job" and inputs.has_workloads
        return is_new or compilation.holds_data(described.tree)
    return creation is CreationPolicy.ALL


def _deletions(inputs: PlanInputs, written: _Changes) -> dict[ObjectName, ObjectChange]:
    """Return the deletions of what is no longer described, unless a workload still reads it."""
    live = inputs.live
    leaving = {key for key in live.keys() - written.keys() if _is_removable(inputs, key)}
    staying = (
        written[key].after if key in written else live[key] for key in live if key not in leaving
    )
    read = {source for tree in staying for source in objects.sources_of(tree)}
    return {key: ObjectChange(*key, live[key], None, live[key]) for key in leaving - read}


def _is_removable(inputs: PlanInputs, key: ObjectName) -> bool:
    """Return whether a live object holds no data, and a release is known to have written it."""
    if compilation.holds_data(tree := inputs.live[key]):
        return False
    is_marked = DESCRIBED in objects.annotations_of(tree)
    return key in inputs.bases or (inputs.policy.prunes_unrecorded and is_marked)


def _change_of_stored_variables(inputs: PlanInputs) -> ObjectChange | None:
    released, named = released_variables(inputs.basis), inputs.policy.named_variables
    live = inputs.live.get(stored_variables.key_of(inputs.spec))
    return stored_variables.change_of(inputs.description, released, named, live)


def _has_same_description(inputs: PlanInputs) -> bool:
    if (previous := inputs.basis.previous) is None:
        return False
    salt = inputs.description.values.salt
    return descriptions.with_salt(previous.description, salt) == inputs.description


def replaces_pods(change: ObjectChange, wanted: _Changes) -> bool:
    """Return whether a running Deployment gets another template, or other data to read."""
    if change.kind != "Deployment" or not objects.has_pods(change.before):
        return False
    if objects.template_of(change.before) != objects.template_of(change.after):
        return True
    sources = (wanted[key] for key in objects.sources_of(change.after) if key in wanted)
    return any(_data_of(source.before) != _data_of(source.after) for source in sources)


def _data_of(source: Tree | None) -> object:
    return [(source or {}).get(field) for field in ("data", "binaryData")]
