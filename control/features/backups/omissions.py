"""Finds the data that a backup leaves out because it is not in a claim.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.backups.v1.backups_pb2 import BackupOmission
from holdfast.api.features.backups import host_paths
from holdfast.api.features.backups.host_paths import OmissionReason
from holdfast.api.features.operations import operations
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.pods import scratch
from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupStatus
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.kinds import Kind
    from holdfast.api.messages import UnknownObject

LISTED_MAX = 200
UNSAVED_LISTED_MAX = 500
"""The limit for the entries that make the backup incomplete. Any more count for all namespaces."""
PATH_CHARACTERS_MAX = 200
RESOURCES = (*host_paths.POD_TEMPLATES, "volumesnapshots.snapshot.storage.k8s.io", claims.VOLUMES)
"""The resources to pass to `OmissionList.add`, in this order."""
_UNCLAIMED = ("Available", "Released", "Failed")
_RESTORABLE = {
    *("persistentVolumeClaim", "ephemeral"),
    *("configMap", "secret", "projected", "downwardAPI", "image"),
}


class OmissionList:
    """Fills `omitted` and `omittedCount` of the status of a backup of these namespaces."""

    def __init__(self, status: BackupStatus, namespaces: Iterable[core.Namespace] = ()) -> None:
        status.ClearField("omitted")
        status.ClearField("omittedCount")
        self._status = status
        self._namespaces = {item.metadata.name: item.metadata for item in namespaces}
        self._seen: set[tuple[str, str]] = set()
        self._unsaved_count = 0

    def add(self, kind: Kind, message: UnknownObject) -> None:
        """Record what is left out of an object. A pod does not repeat its workload's volumes."""
        meta = message.metadata
        may_repeat = kind.resource in ("pods", "jobs.batch") and meta.ownerReferences
        for omission in self._omissions(kind.resource, message):
            if not (may_repeat and (meta.namespace, omission.data) in self._seen):
                self._seen.add((meta.namespace, omission.data))
                omission.kind, omission.namespace = kind.kind, meta.namespace
                omission.name = meta.name
                self._append(omission)

    def _append(self, omission: BackupOmission) -> None:
        status, is_unsaved = self._status, host_paths.is_unsaved(omission)
        status.omittedCount += 1
        self._unsaved_count += is_unsaved
        if is_unsaved and self._unsaved_count == UNSAVED_LISTED_MAX + 1:
            rest = BackupOmission(data="the paths", kind="other", name="workloads")
            rest.reason = OmissionReason.UNSAVED
            status.omitted.append(rest)
        elif len(status.omitted) < LISTED_MAX or (
            is_unsaved and self._unsaved_count <= UNSAVED_LISTED_MAX
        ):
            status.omitted.append(omission)

    def _omissions(self, resource: str, message: UnknownObject) -> Iterator[BackupOmission]:
        if resource in host_paths.POD_TEMPLATES:
            spec = host_paths.template_of(resource, message).spec
            for volume in spec.volumes:
                source = volume.volumeSource
                kind = next((field.name for field, _ in source.ListFields()), "emptyDir")
                if kind not in _RESTORABLE and not scratch.is_only_for_start(spec, volume):
                    path = operations.printable(host_paths.path_of(volume)[:PATH_CHARACTERS_MAX])
                    yield BackupOmission(
                        data=f'the {kind} volume "{volume.name}"' + (f" ({path})" if path else ""),
                        path=path or None,
                        reason=self._classify(resource, message, volume),
                    )
        elif resource != claims.VOLUMES or message.status.phase in _UNCLAIMED:
            yield BackupOmission(data="the files", reason=OmissionReason.UNUSED)

    def _classify(self, resource: str, message: UnknownObject, volume: core.Volume) -> str:
        namespace = self._namespaces.get(message.metadata.namespace)
        if namespace is not None and template_namespaces.TEMPLATES_FOR in namespace.labels:
            return OmissionReason.UNUSED
        excluded = host_paths.excluded_paths(namespace.annotations if namespace else {})
        return host_paths.classify(resource, message, volume, excluded)
