"""Carries the settings in a backup's built-in objects over to those of another cluster.

A restore keeps the objects that exist, but every cluster has these from its start. A setting is
therefore taken from the backup unless someone has chosen another one here.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping

from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.features.backups.restore.objects import (
    NAMESPACES,
    RESTORED_FROM,
    JsonObject,
    annotation,
    label,
    value_at,
)
from holdfast.api.features.gateway import gateway
from holdfast.api.features.network import cluster_network
from holdfast.api.features.volumes import snapshots
from holdfast.api.identity import CONTROLLER_PREFIX
from holdfast.api.objects import dns_service, gateway_settings, labels, references
from holdfast.api.objects.host_ports import HOST_PORTS_ANNOTATION

PLACEHOLDERS = (CRD_RESOURCE, "apiservices.apiregistration.k8s.io")
"""The resources whose built-in objects are replaced by creating their successors."""
_SYSTEM = BulkKey(NAMESPACES, "", "kube-system")
_DNS = BulkKey("services", *dns_service.KEY)
_NETWORK = BulkKey(*cluster_network.KEY)
_NETWORK_DEFAULTS = {"encryption": "Auto", "keyRotationInterval": "30d", "allowedSources": None}
_CLASSES = (
    BulkKey(references.STORAGE_CLASSES, "", "standard"),
    BulkKey(snapshots.CLASSES, "", "standard"),
    BulkKey(references.INGRESS_CLASSES, "", gateway.CLASS_NAME),
    BulkKey(gateway.GATEWAY_CLASSES, "", gateway.CLASS_NAME),
)
_IMMUTABLE = (
    *((name,) for name in ("provisioner", "reclaimPolicy", "volumeBindingMode", "roleRef")),
    ("spec", "controller"),
    ("spec", "controllerName"),
)
_AUTOUPDATE = "rbac.authorization.kubernetes.io/autoupdate"


def has_settings(key: BulkKey, saved: JsonObject) -> bool:
    """Return whether a user has configured an object that a restore otherwise leaves out."""
    if key == _DNS:
        return bool(annotation(saved, dns_service.FORWARD_ANNOTATION))
    if key == _NETWORK:
        return bool(network_settings(saved))
    return _is_default_rbac(saved) and _is_edited(saved)


def network_settings(network: JsonObject) -> JsonObject:
    """Return what to restore of a ClusterNetwork's spec. A restore never turns encryption off."""
    spec = network.get("spec", {})
    return {
        name: spec[name]
        for name, default in _NETWORK_DEFAULTS.items()
        if spec.get(name) not in (None, default, cluster_network.EncryptionMode.NONE)
    }


def merge(
    key: BulkKey, wanted: JsonObject, saved: JsonObject, current: JsonObject
) -> tuple[JsonObject, str] | None:
    """Return the replacement of `current` with a note, or None if it is to stay as it is.

    `wanted` is the backup's object `saved` after `rewriting`.
    """
    is_same_object = saved["metadata"].get("uid") == current["metadata"].get("uid")
    if is_same_object or annotation(current, RESTORED_FROM):
        return None
    if key in (_SYSTEM, _DNS):
        return _merge_metadata(wanted, current)
    if key == _NETWORK:
        spec = current.get("spec", {})
        taken = {k: v for k, v in wanted["spec"].items() if spec.get(k) == _NETWORK_DEFAULTS[k]}
        note = f"it gets the backup's {', '.join(taken)}"
        return ({**wanted, "spec": spec | taken}, note) if taken else None
    if _is_edited(current) or not _is_updatable(key, wanted, current):
        return None
    if _is_default_rbac(current) and annotation(wanted, _AUTOUPDATE) != "false":
        # This release may need rules that the backup's did not have.
        field = "subjects" if "roleRef" in current else "rules"
        added = [item for item in wanted.get(field, ()) if item not in current.get(field, ())]
        return {**wanted, field: [*current.get(field, ()), *added]}, ""
    is_add_on = key.resource in PLACEHOLDERS and _is_edited(saved) and _managers(current)
    return (wanted, "") if is_add_on or key in _CLASSES or _is_default_rbac(current) else None


def node_labels(objects: Mapping[BulkKey, JsonObject]) -> dict[str, str]:
    """Return the labels that users gave the backup's nodes, as KEY=VALUE, each with one node."""
    return {
        f"{name}={value}": key.name
        for key, tree in objects.items()
        if key.resource == "nodes"
        for name, value in tree["metadata"].get("labels", {}).items()
        if (name, value) == (labels.GATEWAY_NODE_LABEL, "true")
        or not name.partition("/")[0].endswith(("kubernetes.io", "k8s.io", "holdfast.dev"))
    }


def _merge_metadata(wanted: JsonObject, current: JsonObject) -> tuple[JsonObject, str] | None:
    merged, taken, kept = copy.deepcopy(current), [], []
    for field in ("labels", "annotations"):
        ours, theirs = merged["metadata"].setdefault(field, {}), wanted["metadata"][field]
        names = {*theirs, *gateway_settings.INITIAL} - {RESTORED_FROM, labels.LAST_APPLIED}
        for name in sorted(name for name in names if ours.get(name) != theirs.get(name)):
            if name == HOST_PORTS_ANNOTATION and ours.get(name):  # `init` takes two ports itself.
                ports = f"{ours[name]},{theirs[name]}".replace(",", " ").split()
                ours[name] = ",".join(dict.fromkeys(ports))
            elif ours.get(name) not in (None, gateway_settings.INITIAL.get(name)):
                kept.append(name)
                continue
            elif name in theirs:
                ours[name] = theirs[name]
            else:  # Browsers would remember an HSTS header that the old cluster never sent.
                del ours[name]
            taken.append(name)
    meta = merged["metadata"]
    meta["annotations"][RESTORED_FROM] = annotation(wanted, RESTORED_FROM)
    merged["metadata"] = wanted["metadata"] | {f: meta[f] for f in ("labels", "annotations")}
    note = f"it gets the backup's {', '.join(taken)}"
    note += f", and keeps its own {', '.join(kept)}" if kept else ""
    return (merged, note) if taken else None


def _is_updatable(key: BulkKey, wanted: JsonObject, current: JsonObject) -> bool:
    paths = [
        *_IMMUTABLE,
        *([("parameters",)] if key.resource == references.STORAGE_CLASSES else []),
    ]
    return all(value_at(wanted, *path) == value_at(current, *path) for path in paths)


def _is_default_rbac(tree: JsonObject) -> bool:
    return label(tree, "kubernetes.io/bootstrapping") == "rbac-defaults"


def _managers(tree: JsonObject) -> list[str]:
    entries = value_at(tree, "metadata", "managedFields") or ()
    return [entry.get("manager", "") for entry in entries if not entry.get("subresource")]


def _is_edited(tree: JsonObject) -> bool:
    return any(not manager.startswith(CONTROLLER_PREFIX) for manager in _managers(tree))
