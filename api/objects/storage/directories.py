"""Whether a node may create the directory of a volume from the built-in local provisioner.

A lost directory must never be silently replaced by an empty one. A volume is provisioned with its
directory `Pending`. The node creates the directory and records `Created` before any container can
write to it. From then on a missing directory means lost data, and only the claim's owner can reset
the state, with the `ACCEPT_LOSS` annotation. The record is in the cluster, not on the node's disk,
so that it outlives the disk and is part of every backup.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

ANNOTATION = "holdfast.dev/directory"
"""The PersistentVolume annotation that holds the `DirectoryState`."""
ACCEPT_LOSS = "holdfast.dev/accept-data-loss"
"""A claim annotation. The value "true" lets the node recreate a lost directory empty, once."""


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


def has_started(pod: core.Pod) -> bool:
    """Return whether a container of the pod may have written to its volumes."""
    status = pod.status
    return status.phase not in ("", "Pending") or any(
        container.containerID
        or container.restartCount
        or container.lastState.HasField("terminated")
        for container in (*status.initContainerStatuses, *status.containerStatuses)
    )
