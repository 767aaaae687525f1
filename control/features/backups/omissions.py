"""Finds the data that a backup leaves out because it is not in a claim.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from operator import attrgetter
from typing import TYPE_CHECKING

from holdfast.api.backups.v1.backups_pb2 import BackupOmission
from holdfast.api.features.operations import operations
from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import BackupStatus
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.kinds import Kind
    from holdfast.api.messages import UnknownObject

LISTED_MAX = 200
PATH_CHARACTERS_MAX = 200
_POD_SPECS = {
    "deployments.apps": "spec.template.spec",
    "statefulsets.apps": "spec.template.spec",
    "daemonsets.apps": "spec.template.spec",
    "cronjobs.batch": "spec.jobTemplate.spec.template.spec",
    "jobs.batch": "spec.template.spec",
    "pods": "spec",
}
RESOURCES = (*_POD_SPECS, "volumesnapshots.snapshot.storage.k8s.io", claims.VOLUMES)
"""The resources to pass to `OmissionList.add`, in this order."""
_RESTORABLE = {
    *("persistentVolumeClaim", "ephemeral"),
    *("configMap", "secret", "projected", "downwardAPI", "image"),
}


class OmissionList:
    """Fills `omitted` and `omittedCount` of a backup's status."""

    def __init__(self, status: BackupStatus) -> None:
        status.ClearField("omitted")
        status.ClearField("omittedCount")
        self._status = status
        self._seen: set[tuple[str, str]] = set()

    def add(self, kind: Kind, message: UnknownObject) -> None:
        """Record what is left out of an object. A pod does not repeat its workload's volumes."""
        meta, status = message.metadata, self._status
        may_repeat = kind.resource in ("pods", "jobs.batch") and meta.ownerReferences
        for data in _unsaved_data(kind.resource, message):
            if may_repeat and (meta.namespace, data) in self._seen:
                continue
            self._seen.add((meta.namespace, data))
            status.omittedCount += 1
            if len(status.omitted) < LISTED_MAX:
                omission = BackupOmission(kind=kind.kind, name=meta.name, data=data)
                omission.namespace = meta.namespace
                status.omitted.append(omission)


def _unsaved_data(resource: str, message: UnknownObject) -> Iterator[str]:
    if resource in _POD_SPECS:
        yield from _unsaved_volumes(attrgetter(_POD_SPECS[resource])(message))
    elif resource != claims.VOLUMES or message.status.phase in ("Available", "Released", "Failed"):
        yield "the files"


def _unsaved_volumes(spec: core.PodSpec) -> Iterator[str]:
    for volume in spec.volumes:
        source = volume.volumeSource
        kind = next((field.name for field, _ in source.ListFields()), "emptyDir")
        if kind not in _RESTORABLE:
            path = operations.printable(source.hostPath.path[:PATH_CHARACTERS_MAX])
            yield f'the {kind} volume "{volume.name}"' + (f" ({path})" if path else "")
