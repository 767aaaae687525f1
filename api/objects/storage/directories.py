"""Whether a node may create the directory of a volume from the built-in local provisioner.

A lost directory must never be silently replaced by an empty one. A volume is provisioned with its
directory `Pending`. The node creates the directory and records `Created` before any container can
write to it. From then on a missing directory means lost data, and only the claim's owner can reset
the state, with the `ACCEPT_LOSS` annotation. The record is in the cluster, not on the node's disk,
so that it outlives the disk and is part of every backup.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

ANNOTATION = "holdfast.dev/directory"
"""The PersistentVolume annotation that holds the `DirectoryState`."""
ACCEPT_LOSS = "holdfast.dev/accept-data-loss"
"""A claim annotation. The value "true" lets the node recreate a lost directory empty, once."""
USED_AT = "holdfast.dev/used-at"
"""A volume's annotation: the latest time of use that its node has on disk, in Unix seconds."""
REWOUND = "holdfast.dev/rewound"
"""The annotation of a volume whose disk was restored: the start and the end of what is lost."""
_TIME = "([0-9]{1,10})"


class DirectoryState(StrEnum):
    """What the cluster knows about a volume's directory."""

    PENDING = "Pending"
    CREATED = "Created"
    POPULATING = "Populating"
    """The leader has the node fill the directory from the claim's data source, and then records
    `Created`. An agent of an earlier release takes the directory for lost, so it starts no pod."""


def state(volume: core.PersistentVolume, pods: Sequence[core.Pod]) -> DirectoryState:
    """Return the state of a volume's directory, given the pods that use its claim.

    A volume from an earlier Holdfast release has no annotation. Its directory counts as created,
    unless the pod that it was provisioned for (which is older than the volume) still exists and
    none of the pods has started a container.
    """
    recorded = volume.metadata.annotations.get(ANNOTATION)
    if recorded == DirectoryState.POPULATING:
        return DirectoryState.POPULATING
    if recorded is None:
        created_at = volume.metadata.creationTimestamp.seconds
        has_original_pod = any(pod.metadata.creationTimestamp.seconds <= created_at for pod in pods)
        unused = has_original_pod and not any(map(has_started, pods))
    else:
        unused = recorded == DirectoryState.PENDING
    return DirectoryState.PENDING if unused else DirectoryState.CREATED


def missing_text(volume: str) -> str:
    """Return the words by which a pod's mount error says that a volume's directory is lost."""
    return f'the data of volume "{volume}" is missing'


def build_volume(name: str, directory: str, node: str) -> core.PersistentVolume:
    """Return a built-in volume without a size, class or claim."""
    from holdfast.api.core.v1.core_pb2 import PersistentVolume  # The CLI starts without it.

    volume = PersistentVolume()
    volume.metadata.name = name
    volume.metadata.annotations[claims.PROVISIONED_BY] = claims.LOCAL
    volume.metadata.finalizers.append(claims.NODE_DATA_FINALIZER)
    volume.spec.volumeMode = "Filesystem"
    volume.spec.persistentVolumeSource.local.path = directory
    term = volume.spec.nodeAffinity.required.nodeSelectorTerms.add()
    term.matchFields.add(key="metadata.name", operator="In", values=[node])
    return volume


def used_at(volume: core.PersistentVolume) -> int:
    """Return the time in `USED_AT`, or 0 if there is no valid one."""
    match = re.fullmatch(_TIME, volume.metadata.annotations.get(USED_AT, ""))
    return int(match[1]) if match else 0


def lost_period(volume: core.PersistentVolume) -> tuple[int, int] | None:
    """Return the times in `REWOUND`, or None if there are no valid ones."""
    match = re.fullmatch(f"{_TIME},{_TIME}", volume.metadata.annotations.get(REWOUND, ""))
    return (int(match[1]), int(match[2])) if match else None


def has_started(pod: core.Pod) -> bool:
    """Return whether a container of the pod may have written to its volumes."""
    status = pod.status
    return status.phase not in ("", "Pending") or any(
        container.containerID
        or container.restartCount
        or container.lastState.HasField("terminated")
        for container in (*status.initContainerStatuses, *status.containerStatuses)
    )
