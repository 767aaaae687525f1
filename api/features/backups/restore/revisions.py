"""Finds the revisions that a restore needs of the workloads that have automatic rollbacks.

After a rollback, the spec still has the failed template, and the ConfigMaps and Secrets may have
the failed content. A restore therefore writes the last good template into the spec, and brings back
the copies of the configuration that its pods read. A Deployment also gets the good revision before
that one, for `rollout undo`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping
from typing import NamedTuple

from holdfast.api import codec
from holdfast.api.apps.v1.apps_pb2 import ReplicaSet
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.core.v1.core_pb2 import PodTemplateSpec
from holdfast.api.features.backups.restore.objects import JsonObject, annotation, owners, value_at
from holdfast.api.features.backups.restore.rewriting import discard
from holdfast.api.objects import configuration, last_good, rollouts, templates
from holdfast.api.objects.configuration import SourceKey
from holdfast.api.rollout.status import REVISION

_TEMPLATE_PATHS = {
    "replicasets.apps": ("spec", "template"),
    "controllerrevisions.apps": ("data", "spec", "template"),
}
_UNKNOWN = "it was rolled back, but gets the FAILED template, because its revisions cannot be read"


class RunningRevision(NamedTuple):
    """What a workload ran in place of its spec."""

    workload: JsonObject
    """The workload with that template."""
    note: str
    """What the user should know."""
    copies: tuple[BulkKey, ...] = ()
    """The copies of ConfigMaps and Secrets that the template names."""


def running_revisions(objects: Mapping[BulkKey, JsonObject]) -> dict[BulkKey, RunningRevision]:
    """Return the revision of each workload that did not run its own template and configuration."""
    stable = {
        owner["uid"]: key
        for key, tree in objects.items()
        if key.resource in _TEMPLATE_PATHS and _phase(tree) is rollouts.RevisionPhase.STABLE
        for owner in owners(tree)
    }
    running = {}
    for key, tree in objects.items():
        if key.resource in configuration.WORKLOADS and _is_rolled_back(tree):
            revision = stable.get(tree["metadata"]["uid"])
            running[key] = (
                _return_to(revision, tree, objects) if revision else RunningRevision(tree, _UNKNOWN)
            )
    return running


def previous_revisions(
    objects: Mapping[BulkKey, JsonObject],
) -> dict[BulkKey, dict[BulkKey, JsonObject]]:
    """Return for each Deployment the ReplicaSet that an undo needs, with its configuration."""
    owned: dict[str, list[tuple[int, BulkKey]]] = {}
    for key, tree in objects.items():
        number = annotation(tree, REVISION)[:18]
        if key.resource == "replicasets.apps" and number.isdecimal():
            for owner in owners(tree):
                owned.setdefault(owner["uid"], []).append((int(number), key))
    previous = {}
    for key, tree in objects.items():
        if key.resource != "deployments.apps":
            continue
        phases = {rollouts.RevisionPhase.RETIRED}
        if not _is_rolled_back(tree):  # During a rollout, the stable revision is the previous one.
            phases.add(rollouts.RevisionPhase.STABLE)
        earlier = sorted(owned.get(value_at(tree, "metadata", "uid"), ()))[:-1]
        if good := [each for _, each in earlier if _phase(objects[each]) in phases]:
            previous[key] = _as_history(good[-1], objects)
    return previous


def _as_history(key: BulkKey, objects: Mapping[BulkKey, JsonObject]) -> dict[BulkKey, JsonObject]:
    """Leave out a ReplicaSet's pods and records, so that no automatic rollback returns to it."""
    saved = objects[key]
    tree, _, copies = _return_to(key, saved, objects)
    tree["spec"]["replicas"] = 0
    tree["spec"]["template"]["metadata"] = saved["spec"]["template"]["metadata"]
    tree["metadata"] = copy.deepcopy(saved["metadata"])
    discard(tree["metadata"]["annotations"], rollouts.RECORD, last_good.RECORD)
    return {key: tree} | {each: objects[each] for each in copies}


def _phase(revision: JsonObject) -> rollouts.RevisionPhase | None:
    holder = ReplicaSet()
    holder.metadata.annotations[rollouts.RECORD] = annotation(revision, rollouts.RECORD)
    record = rollouts.record_of(holder)
    return record.phase if record else None


def _is_rolled_back(workload: JsonObject) -> bool:
    return any(
        (condition["type"], condition["status"]) == (rollouts.ROLLED_BACK, "True")
        or condition.get("reason") == last_good.PINNED_REASON
        for condition in value_at(workload, "status", "conditions") or ()
    )


def _return_to(
    revision: BulkKey, workload: JsonObject, objects: Mapping[BulkKey, JsonObject]
) -> RunningRevision:
    tree = copy.deepcopy(value_at(objects[revision], *_TEMPLATE_PATHS[revision.resource]))
    discard(tree, "$patch")
    template, _ = codec.from_json(PodTemplateSpec, tree)
    template.metadata.labels.pop(templates.HASH_LABEL, None)
    pins = last_good.decode(annotation(objects[revision], last_good.RECORD)).pins
    names: dict[SourceKey, str] = {}
    copies = []
    for (resource, name), keys in configuration.used_keys(template).items():
        used = BulkKey(resource, revision.namespace, pins.get((resource, name), name))
        origin = annotation(objects.get(used, {}), configuration.COPY_OF).partition(" ")[0]
        if not origin:
            continue
        source = objects.get(used._replace(name=origin))
        # An unchanged source is read under its own name, so that its later changes reach the pods.
        if source is not None and _content(source, keys) == _content(objects[used], keys):
            names[resource, name] = origin
        else:
            names[resource, name] = used.name
            copies.append(used)
    spec = workload["spec"] | {"template": codec.to_json(configuration.renamed(template, names))}
    note = "it was rolled back, and gets the template of its last good revision"
    if copies:
        read = configuration.join_labels([configuration.label(k.resource, k.name) for k in copies])
        note += f", which reads {read} until you apply the workload again"
    return RunningRevision(workload | {"spec": spec}, note, tuple(copies))


def _content(source: JsonObject, keys: frozenset[str] | None) -> JsonObject:
    values = source.get("data", {}) | source.get("binaryData", {})
    return {key: value for key, value in values.items() if keys is None or key in keys}
