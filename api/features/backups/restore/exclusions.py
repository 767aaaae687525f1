"""Decides which objects of a backup are not restored, and says why.

An object is left out if the cluster generates it, if it describes the old cluster's machines or
identity, or if creating it would repeat something that has already happened.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping

from holdfast.api.bulk.batching import BulkKey
from holdfast.api.features.alerts import alerts
from holdfast.api.features.backups import backups, restores, standbys
from holdfast.api.features.backups.restore import applications, settings
from holdfast.api.features.backups.restore.objects import (
    JOBS,
    JsonObject,
    annotation,
    label,
    owners,
    value_at,
)
from holdfast.api.features.federation import placements
from holdfast.api.features.gateway import gateway
from holdfast.api.features.images import images
from holdfast.api.objects import configuration, dns_service, readiness
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.storage import claims, deleted, replicated

GENERATED = "the cluster generates them"
OLD_CLUSTER = "they belong to the old cluster's machines or identity"
HAPPENED = "they record what has already happened"
DELETED = "they were being deleted"
SNAPSHOTS = "the backup does not hold the data of snapshots"
KNOWN_REPOSITORY = "this cluster already has their repository"
STORAGE_POOL = "they belong to the old cluster's storage pool"
FEDERATION = "they belong to a federation"

_BY_RESOURCE = {
    "nodes": OLD_CLUSTER,
    "machines.holdfast.dev": OLD_CLUSTER,
    "nodepools.holdfast.dev": OLD_CLUSTER,
    "nodeclaims.holdfast.dev": OLD_CLUSTER,
    "clusternetworks.holdfast.dev": OLD_CLUSTER,
    "csinodes.storage.k8s.io": OLD_CLUSTER,
    "csistoragecapacities.storage.k8s.io": OLD_CLUSTER,
    "volumeattachments.storage.k8s.io": OLD_CLUSTER,
    "resourceslices.resource.k8s.io": OLD_CLUSTER,
    "certificatesigningrequests.certificates.k8s.io": OLD_CLUSTER,
    "servicecidrs.networking.k8s.io": OLD_CLUSTER,
    standbys.RESOURCE: OLD_CLUSTER,
    replicated.POOLS: STORAGE_POOL,
    "ipaddresses.networking.k8s.io": GENERATED,
    "leases.coordination.k8s.io": GENERATED,
    "controllerrevisions.apps": GENERATED,
    "serviceimports.multicluster.x-k8s.io": GENERATED,
    backups.BACKUPS: GENERATED,
    "events": HAPPENED,
    "events.events.k8s.io": HAPPENED,
    **dict.fromkeys((*alerts.ALERTS, *alerts.SILENCES), HAPPENED),
    "operations.holdfast.dev": HAPPENED,
    "clusterupgrades.holdfast.dev": HAPPENED,
    "volumemoves.holdfast.dev": HAPPENED,
    "volumesnapshots.snapshot.storage.k8s.io": SNAPSHOTS,
    "volumesnapshotcontents.snapshot.storage.k8s.io": SNAPSHOTS,
}
_OWN_RESOURCES = (
    images.RESOURCE,
    "maintenancewindows.holdfast.dev",
    "servicelevelobjectives.holdfast.dev",
    backups.REPOSITORIES,
    backups.SCHEDULES,
    placements.RESOURCE,
    *applications.RESOURCES,
    *alerts.RECEIVERS,  # The leader pauses those of another cluster.
    alerts.CONFIGURATIONS,
)
"""The resources of the group holdfast.dev that are restored."""
_BUILT_IN = (
    BulkKey("services", "default", "kubernetes"),
    BulkKey("endpoints", "default", "kubernetes"),
    BulkKey("endpointslices.discovery.k8s.io", "default", "kubernetes"),
    BulkKey("services", *dns_service.KEY),
    BulkKey("endpoints", *dns_service.KEY),
    BulkKey("configmaps", "kube-system", "extension-apiserver-authentication"),
    BulkKey("configmaps", "kube-public", "cluster-info"),
)
_OF_POOL = (
    BulkKey("secrets", "kube-system", replicated.POOL_SECRET),
    BulkKey("secrets", "kube-system", replicated.ROTATION_SECRET),
    BulkKey("csidrivers.storage.k8s.io", "", replicated.DRIVER),
)
_LOCAL_SECRET_TYPES = ("bootstrap.kubernetes.io/token", standbys.STASH_TYPE, deleted.VARIABLES_TYPE)
_GENERATED_BY = {
    "replicasets.apps": "Deployment",
    JOBS: "CronJob",
    claims.CLAIMS: "Pod",
    "resourceclaims.resource.k8s.io": "Pod",
    "podgroups.scheduling.k8s.io": "Job",
}
"""For each resource, the kind of owner that creates its objects again."""


def named_copies(objects: Mapping[BulkKey, JsonObject]) -> set[BulkKey]:
    """Return the copies of ConfigMaps and Secrets that templates name since a `rollout undo`."""
    return {
        BulkKey(binding["resource"], key.namespace, binding["name"])
        for key, tree in objects.items()
        if key.resource in configuration.WORKLOADS
        for binding in json.loads(annotation(tree, configuration.RECORD) or "{}").get(
            "bindings", ()
        )
        if binding["name"] != binding["source"]
    }


def known_repositories(objects: Mapping[BulkKey, JsonObject], urls: Iterable[str]) -> set[BulkKey]:
    """Return the BackupRepositories that have one of the URLs or IDs, and their Secrets.

    A repository keeps its ID when it is mounted or copied to another place.
    """
    known, keys = {url.rstrip("/") for url in urls}, set()
    for key, tree in objects.items():
        if key.resource != backups.REPOSITORIES:
            continue
        if known & {tree["spec"]["url"].rstrip("/"), value_at(tree, "status", "id") or None}:
            keys |= {key, BulkKey("secrets", "kube-system", f"backup-repository-{key.name}")}
    return keys


def reason_to_skip(key: BulkKey, objects: Mapping[BulkKey, JsonObject]) -> str:
    """Return why the object `key` of `objects` is not restored, or "" if it is."""
    tree = objects[key]
    if settings.has_settings(key, tree):
        return ""
    if reason := _BY_RESOURCE.get(key.resource):
        return reason
    driver = tree.get("provisioner") or tree.get("driver")  # of a storage or snapshot class
    if key in _OF_POOL or (key.name, driver) == (replicated.CLASS, replicated.DRIVER):
        return STORAGE_POOL
    if key.resource.partition(".")[2] == "holdfast.dev" and key.resource not in _OWN_RESOURCES:
        return FEDERATION
    namespace = objects.get(BulkKey("namespaces", "", key.namespace), {})
    if any(value_at(item, "metadata", "deletionTimestamp") for item in (tree, namespace)):
        return DELETED
    if key in _BUILT_IN or _is_generated(key, tree, objects):
        return GENERATED
    has_run = key.resource == "pods" and value_at(tree, "status", "phase") in readiness.FINISHED
    if has_run or applications.has_happened(key, objects):
        return HAPPENED
    if key.resource == "secrets" and tree.get("type") in _LOCAL_SECRET_TYPES:
        return OLD_CLUSTER
    return ""


def is_default_account(key: BulkKey, tree: JsonObject) -> bool:
    """Return whether this is a namespace's ServiceAccount "default", as the cluster creates it."""
    return (key.resource, key.name) == ("serviceaccounts", "default") and not (
        tree.keys() - {"apiVersion", "kind", "metadata"}
        or tree["metadata"].keys() & {"labels", "annotations"}
    )


def _is_generated(key: BulkKey, tree: JsonObject, objects: Mapping[BulkKey, JsonObject]) -> bool:
    controller = next((owner["kind"] for owner in owners(tree) if owner.get("controller")), "")
    if restores.is_helper(key.namespace, key.name):
        return True
    match key.resource:
        case "pods":
            return bool(controller or annotation(tree, mirrors.MIRROR))
        case "configmaps" | "secrets":
            return key.name == "kube-root-ca.crt" or bool(annotation(tree, configuration.COPY_OF))
        case "services":
            return bool(label(tree, gateway.SERVICE_LABEL)) or controller == "ServiceImport"
        case "endpoints":
            service = objects.get(key._replace(resource="services"))
            return service is not None and bool(
                value_at(service, "spec", "selector")
                or reason_to_skip(key._replace(resource="services"), objects)
            )
        case "endpointslices.discovery.k8s.io":
            manager = label(tree, "endpointslice.kubernetes.io/managed-by")
            return bool(controller) or manager.endswith((".k8s.io", "holdfast.dev"))
        case "apiservices.apiregistration.k8s.io":
            return not value_at(tree, "spec", "service")
        case "priorityclasses.scheduling.k8s.io":
            return key.name.startswith("system-")
    return (
        controller == _GENERATED_BY.get(key.resource)
        or is_default_account(key, tree)
        or label(tree, "kubernetes.io/bootstrapping") == "rbac-defaults"
        or annotation(tree, "apf.kubernetes.io/autoupdate-spec") == "true"
    )
