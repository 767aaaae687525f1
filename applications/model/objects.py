"""Convert between live objects and the trees in a release, and find the parts of those trees.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import copy
import json
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from holdfast.api import codec, kinds
from holdfast.api.core.v1.core_pb2 import PodTemplateSpec
from holdfast.api.kinds.table import declarations
from holdfast.api.messages import copy_of
from holdfast.api.objects import slots
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.objects.release_marks import DESCRIBED, RECREATED_BY, RELEASE
from holdfast.api.objects.run_states import CONFIG_HASH
from holdfast.applications.model import records
from holdfast.applications.model.names import API_VERSIONS, ASSETS_ANNOTATION, WORKLOADS, ObjectName
from holdfast.applications.model.records import ObjectChange
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.messages import ApiObject, UnknownObject
    from holdfast.api.objects.configuration import SourceKey
    from holdfast.applications.model.merge import Tree

BOOKKEEPING = (DESCRIBED, LAST_APPLIED, RELEASE)
"""The annotations whose change alone leaves an object as it is."""
_ADDRESSES = {"clusterIP", "clusterIPs"}


def tree_of(message: ApiObject) -> Tree:
    """Return an object without its status, and with only the metadata that a description has."""
    tree = _to_json(message)
    tree.pop("status", None)
    metadata = tree["metadata"]
    tree["metadata"] = {k: metadata[k] for k in ("name", "labels", "annotations") if k in metadata}
    return tree


def trees_of(messages: Mapping[ObjectName, ApiObject]) -> dict[ObjectName, Tree]:
    """Return `tree_of` for each of some objects."""
    return {key: tree_of(message) for key, message in messages.items()}


def normalized(manifest: Tree) -> Tree:
    """Return a manifest as `tree_of` would spell it. Raises ApiError if it cannot be decoded."""
    return tree_of(message_of(manifest))


def defaulted(tree: Tree) -> Tree:
    """Return a normalized tree with the defaults that the server would add to it."""
    message, resource = message_of(tree), records.resource_of(tree["kind"])
    for declared in declarations():
        if declared.resource == resource and declared.rules:
            declared.rules().default(message)
    return tree_of(message)


def message_of(tree: Tree, namespace: str = "") -> UnknownObject:
    """Decode a tree. Raises ApiError."""
    message: UnknownObject = codec.decode_object(tree)[1]  # type: ignore[assignment]
    if namespace:
        message.metadata.namespace = namespace
    return message


def updated(change: ObjectChange, live: ApiObject) -> UnknownObject | None:
    """Return a live object with a change and all other edits, or None if it has the change.

    Raises ApiError if a tree cannot be decoded.
    """
    from holdfast.applications.model.merge import merge

    assert change.after is not None
    current = _to_json(live)
    merged = merge(change.before or {}, change.after, current).tree
    if change.kind == "Service":  # One that was created again has another address, for good.
        addresses = {key: current["spec"][key] for key in current["spec"].keys() & _ADDRESSES}
        merged = merged | {"spec": merged["spec"] | addresses}
    return None if merged == current else message_of(merged)


def must_replace(live: Tree, wanted: Tree) -> bool:
    """Return whether an object can change in this way only by being deleted and created again."""
    if live["kind"] == "Service":
        return len({tree["spec"].get("clusterIP") == "None" for tree in (live, wanted)}) > 1
    return bool(live["kind"] == "Job")


def hands_over_files(live: Tree, wanted: Tree) -> bool:
    """Return whether a Job's next run takes over the files of its finished pods."""
    old, new = (annotations_of(template_of(tree)) for tree in (live, wanted))
    is_recreated = new.get(RECREATED_BY) not in (None, old.get(RECREATED_BY))
    return CONFIG_HASH in old and old[CONFIG_HASH] == new.get(CONFIG_HASH) and not is_recreated


def has_pods(tree: Tree | None) -> bool:
    """Return whether an object is a workload that is not scaled to 0."""
    return tree is not None and bool(template_of(tree) and tree["spec"].get("replicas", 1))


def scaled(deployment: Tree, replicas: int) -> Tree:
    """Return a shallow copy with this number of pods."""
    return deployment | {"spec": deployment["spec"] | {"replicas": replicas}}


def emptied(source: Tree) -> Tree:
    """Return a shallow copy of a Secret or a ConfigMap without its data."""
    return {key: value for key, value in source.items() if key not in ("data", "binaryData")}


def data_of(secret: Tree | None) -> dict[str, bytes]:
    """Return the values in a Secret."""
    return {name: base64.b64decode(text) for name, text in (secret or {}).get("data", {}).items()}


def with_data(secret: Tree, values: Mapping[str, bytes | None]) -> Tree:
    """Return a shallow copy of a Secret with some values. None removes one."""
    merged = (data_of(secret) | dict(values)).items()
    data = {name: base64.b64encode(value).decode() for name, value in merged if value is not None}
    return emptied(secret) | ({"data": data} if data else {})


def hosts_of(ingress: Tree | None) -> list[str]:
    """Return the hosts of an Ingress's rules, in order."""
    rules = ingress["spec"].get("rules", ()) if ingress else ()
    return [*dict.fromkeys(rule["host"] for rule in rules if rule.get("host"))]


def annotations_of(tree: Tree) -> Mapping[str, str]:
    """Return the annotations of an object or a pod template."""
    annotations: Mapping[str, str] = tree.get("metadata", {}).get("annotations", {})
    return annotations


def annotated(tree: Tree, annotations: Mapping[str, str | None]) -> Tree:
    """Return a shallow copy with these annotations. None removes one."""
    merged = {k: v for k, v in {**annotations_of(tree), **annotations}.items() if v is not None}
    metadata = {key: value for key, value in tree["metadata"].items() if key != "annotations"}
    return tree | {"metadata": metadata | ({"annotations": merged} if merged else {})}


def with_pod_annotation(workload: Tree, key: str, value: str) -> Tree:
    """Return a copy of a workload whose pod template has this annotation."""
    workload = copy.deepcopy(workload)
    metadata = template_of(workload).setdefault("metadata", {})
    metadata.setdefault("annotations", {})[key] = value
    return workload


def without_bookkeeping(tree: Tree) -> Tree:
    """Return a shallow copy without the annotations in `BOOKKEEPING`."""
    return annotated(tree, dict.fromkeys(BOOKKEEPING))


def template_of(tree: Tree | None) -> Tree:
    """Return the pod template of a workload itself, not a copy, or {} for any other object."""
    if tree is None or tree["kind"] not in WORKLOADS:
        return {}
    spec = tree["spec"]["jobTemplate"]["spec"] if tree["kind"] == "CronJob" else tree["spec"]
    template: Tree = spec["template"]
    return template


def assets_of(tree: Tree | None) -> str:
    """Return the volume whose assets a Job updates, or "" for any other object."""
    return annotations_of(tree).get(ASSETS_ANNOTATION, "") if tree and tree["kind"] == "Job" else ""


def containers_of(tree: Tree | None) -> list[Tree]:
    """Return all containers of a workload's template, with the init containers first."""
    spec = template_of(tree).get("spec", {})
    return [*spec.get("initContainers", ()), *spec.get("containers", ())]


def claims_of(tree: Tree | None) -> set[str]:
    """Return the names of the claims that a workload's containers mount."""
    mounted = {
        mount["name"] for each in containers_of(tree) for mount in each.get("volumeMounts", ())
    }
    return {
        volume["persistentVolumeClaim"]["claimName"]
        for volume in template_of(tree).get("spec", {}).get("volumes", ())
        if volume["name"] in mounted and "persistentVolumeClaim" in volume
    }


def slot_claims_of(tree: Tree | None, existing: Iterable[str]) -> set[str]:
    """Return `claims_of`, and those of some claims that the workload's further slots have."""
    return slots.with_further_claims(annotations_of(template_of(tree)), claims_of(tree), existing)


def sources_of(tree: Tree | None) -> dict[ObjectName, str]:
    """Return the ConfigMaps and Secrets that a workload reads, each with its name in the template.

    The two names differ after `rollout undo`, which puts the names of copies into a template.
    """
    from holdfast.api.objects import configuration

    if tree is None or not (template := template_of(tree)):
        return {}
    record = configuration.decode_record(annotations_of(tree).get(configuration.RECORD, ""))
    origins = {(binding.resource, binding.name): binding.source for binding in record.bindings}
    used = _read_by(json.dumps(template))
    return {(configuration.KINDS[key[0]], origins.get(key, key[1])): key[1] for key in used}


@sized_cache(2048, 4 << 20)
def _read_by(template: str) -> tuple[SourceKey, ...]:
    """Return the Secrets and ConfigMaps that a template reads. A plan asks this many times."""
    from holdfast.api.objects import configuration

    return (*configuration.used_keys(codec.from_json(PodTemplateSpec, json.loads(template))[0]),)


def with_sources(tree: Tree, renames: Mapping[ObjectName, str]) -> Tree:
    """Return a workload that reads other ConfigMaps and Secrets."""
    from holdfast.api.objects import configuration

    if not (renames := {key: name for key, name in renames.items() if name != key[1]}):
        return tree
    result = normalized(tree)
    template = template_of(result)
    by_resource = {(records.resource_of(kind), name): renames[kind, name] for kind, name in renames}
    message = configuration.renamed(codec.from_json(PodTemplateSpec, template)[0], by_resource)
    template |= codec.to_json(message)
    return result


def _to_json(message: ApiObject) -> Tree:
    name = message.DESCRIPTOR.name
    stripped: Any = copy_of(message)  # type: ignore[type-var]
    stripped.metadata.ClearField("managedFields")
    return codec.to_json(stripped, kinds.by_kind(API_VERSIONS[name], name))
