"""Builds ServiceImports, and the conditions of ServiceImports and ServiceExports.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from typing import TYPE_CHECKING, Any

from holdfast.api import codec
from holdfast.api.codec.special_types import json_text
from holdfast.api.crd.objects import content_of
from holdfast.api.features.federation import multicluster
from holdfast.api.meta.v1.custom_pb2 import CustomObject
from holdfast.control.controllers import custom_status
from holdfast.control.controllers.custom_status import CustomCondition
from holdfast.control.features.federation.multicluster.conflicts import MergedService, conflict_of

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ReconcileKey, WriteAction
    from holdfast.control.features.federation.multicluster.exports import ExportProblem, LocalExport

MANAGED_LABEL = "holdfast.dev/imported"
"""Marks the ServiceImports that Holdfast writes. It leaves all others alone."""

_COPIED_FIELDS = (
    "sessionAffinity",
    "sessionAffinityConfig",
    "internalTrafficPolicy",
    "trafficDistribution",
)


def is_managed(service_import: CacheEntry) -> bool:
    """Return whether Holdfast created a ServiceImport."""
    return MANAGED_LABEL in service_import.message.metadata.labels


def desired_import(
    key: ReconcileKey, merged: MergedService, service: Service | None, existing: CacheEntry | None
) -> CustomObject:
    """Return the ServiceImport, with the addresses of the derived `service` if there is one."""
    exported_spec = codec.to_json(merged.oldest.spec)
    spec: dict[str, Any] = {
        field: exported_spec[field] for field in _COPIED_FIELDS if field in exported_spec
    }
    spec["type"] = "Headless" if merged.is_headless else "ClusterSetIP"
    spec["ports"] = [
        {field: value for field, value in codec.to_json(port).items() if field != "targetPort"}
        for port in merged.ports
    ]
    if service is not None:
        spec["ipFamilies"] = list(service.spec.ipFamilies)
        if not merged.is_headless:
            spec["ips"] = list(service.spec.clusterIPs)
    content = content_of(existing.message) if existing else {}
    message = CustomObject(
        json=json_text(content | {"spec": spec}),
        version=existing.message.version if existing else multicluster.VERSION,
    )
    message.metadata.namespace, message.metadata.name = key.namespace, key.name
    message.metadata.labels.update({**merged.oldest.exportedLabels, MANAGED_LABEL: "true"})
    message.metadata.annotations.update(merged.oldest.exportedAnnotations)
    return message


def ready_condition(merged: MergedService, silent: Container[str]) -> CustomCondition:
    """Return the condition of a ServiceImport that is served."""
    message = "The service can be used"
    if names := sorted(export.cluster for export in merged.exports if export.cluster in silent):
        message += f". The endpoints of silent members are a last resort: {', '.join(names)}"
    return CustomCondition("Ready", True, "Ready", message)


def write_import_status(
    entry: CacheEntry, merged: MergedService, ready: CustomCondition, now: float
) -> list[WriteAction]:
    """Return the write, if one is needed, that updates a ServiceImport's status."""
    clusters = [{"cluster": name} for name in sorted(export.cluster for export in merged.exports)]
    return _write(entry, [ready], now, clusters=clusters, endpointSliceObjects="Present")


def write_invalid_status(
    entry: CacheEntry, problem: ExportProblem, now: float
) -> list[WriteAction]:
    """Return the write, if one is needed, that marks a ServiceExport as invalid."""
    conditions = [
        CustomCondition("Valid", False, *problem),
        CustomCondition("Ready", False, "Failed", problem.message),
    ]
    return _write(entry, conditions, now)


def write_export_status(
    entry: CacheEntry, merged: MergedService, ready: CustomCondition, now: float
) -> list[WriteAction]:
    """Return the write, if one is needed, that updates a valid ServiceExport's status."""
    conflict = conflict_of(merged)
    conditions = [
        CustomCondition("Valid", True, "Valid", "The Service can be exported"),
        ready,
        CustomCondition("Conflict", True, *conflict)
        if conflict
        else CustomCondition("Conflict", False, "NoConflicts", "All exports of the Service agree"),
    ]
    return _write(entry, conditions, now)


def export_condition(local: LocalExport, *, is_member: bool, is_stored: bool) -> CustomCondition:
    """Return the condition Ready of a valid ServiceExport."""
    if not is_member:
        message = "This cluster is in no federation, so only its own pods can use the service"
        return CustomCondition("Ready", False, "Pending", message)
    if not is_stored:
        return CustomCondition("Ready", False, "Pending", "The ExportedService is not written yet")
    if local.metadata_error:
        message = f"The Service is exported without labels and annotations: {local.metadata_error}"
        return CustomCondition("Ready", False, "Failed", message)
    message = "The other members can import the Service"
    if local.is_partial:
        message += (
            ", but not all of its endpoints: only those in this cluster's pod ranges, and at most "
            f"{multicluster.ENDPOINTS_MAX}"
        )
    return CustomCondition("Ready", True, "Ready", message)


def _write(
    entry: CacheEntry, conditions: Sequence[CustomCondition], now: float, **fields: Any
) -> list[WriteAction]:
    content = content_of(entry.message)
    trees = custom_status.condition_trees(conditions, content.get("status") or {}, entry, now)
    return custom_status.write_status(entry, content, {"conditions": trees, **fields})
