"""Converts a template to the manifest in its record, and a record back to an object.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import orjson

from holdfast.api import codec, kinds, patches
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import placements
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.objects.rules import jobs

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.api.messages import UnknownObject
    from holdfast.api.placements.v1.placements_pb2 import PlacedObjectSpec

Tree = dict[str, Any]
SCALED = (placements.DEPLOYMENTS, placements.STATEFUL_SETS)
"""The resources whose replicas are kept outside the manifest, so that scaling is not a rollout."""


def to_text(tree: Tree) -> str:
    """Return JSON that is the same for equal trees."""
    return orjson.dumps(tree, option=orjson.OPT_SORT_KEYS).decode()


def manifest_of(kind: Kind, template: UnknownObject) -> str:
    """Return a template as JSON, without its replicas and without what its cluster has assigned."""
    tree = codec.to_json(template, kind)
    tree.pop("status", None)
    labels, annotations = dict(template.metadata.labels), dict(template.metadata.annotations)
    annotations.pop(LAST_APPLIED, None)
    if kind.resource in SCALED:
        tree["spec"].pop("replicas", None)
    if kind.resource == placements.JOBS and not template.spec.manualSelector:
        tree["spec"].pop("selector", None)
        pod_labels = tree["spec"]["template"].get("metadata", {}).get("labels", {})
        for key in jobs.generated_labels(template):
            labels.pop(key, None)
            pod_labels.pop(key, None)
    tree["metadata"] = {"labels": labels, "annotations": annotations}
    return to_text(tree)


def template_of(kind: Kind, spec: PlacedObjectSpec) -> Any:
    """Return the template from which a record was made. Raises ApiError."""
    tree = _with_metadata(codec.load_json(spec.manifest), spec.templateNamespace, spec.name)
    if spec.lastApplied:
        tree["metadata"]["annotations"][LAST_APPLIED] = spec.lastApplied
    if spec.HasField("replicas"):
        tree = patches.merge_patch(tree, {"spec": {"replicas": spec.replicas}})
    return decode(kind, tree)


def object_for(kind: Kind, spec: PlacedObjectSpec, cluster: str, replicas: int | None) -> Tree:
    """Return the object that a cluster applies, with its overrides. Raises ApiError."""
    tree = _with_metadata(codec.load_json(spec.manifest), spec.namespace, spec.name)
    for override in spec.overrides:
        if cluster not in override.clusters:
            continue
        patch = codec.load_json(override.patch)
        if kinds.is_custom(kind.resource):
            tree = patches.merge_patch(tree, patch)
        else:
            tree = patches.strategic_patch(tree, patch, kind.message)
    tree = _with_metadata(tree, spec.namespace, spec.name)
    tree["metadata"]["labels"] |= {
        placements.PLACED_FROM: spec.templateNamespace,
        placements.REVISION: spec.revision,
    }
    if replicas is not None:
        tree = patches.merge_patch(tree, {"spec": {"replicas": replicas}})
    return tree


def decode(kind: Kind, tree: Tree) -> Any:
    """Return the message for a tree. Raises ApiError if it has an unknown or malformed field."""
    message, causes = codec.decode_as(kind, tree)
    if causes:
        raise ApiError(Reason.BAD_REQUEST, ", ".join(map(str, causes)))
    return message


def _with_metadata(tree: Any, namespace: str, name: str) -> Tree:
    """Return the tree with only labels and annotations left of the metadata that it came with."""
    metadata = tree.get("metadata", {}) if isinstance(tree, dict) else None
    if not isinstance(metadata, dict):
        raise ApiError(Reason.BAD_REQUEST, "the manifest is not an object with metadata")
    maps = {field: metadata.get(field) or {} for field in ("labels", "annotations")}
    if not all(isinstance(value, dict) for value in maps.values()):
        raise ApiError(Reason.BAD_REQUEST, "its labels and annotations must be mappings")
    body = {field: value for field, value in tree.items() if field != "status"}
    return {**body, "metadata": {"namespace": namespace, "name": name, **maps}}
