"""Which pods must never run on two nodes at once, and the self-fencing that they can opt in to.

A StatefulSet's pod, or a pod with data that only one node at a time may write, must have stopped
before another pod replaces it. If its node is unreachable, the replacement by default waits for the
node to return, unless the storage pool can shut that node out of the pod's data.

A pod can opt in to self-fencing instead. Its node then holds a lease, which the control plane's
leader renews. If the lease expires, the node stops the pod, and the leader replaces it afterwards.
A node cannot distinguish a partition from a control-plane outage, so such a pod stops in both.
Asking other nodes would not help, because a failed switch would still stop every such pod.

A self-fencing pod starts only after its node has a lease and has read the pod again. A node gets no
lease while it has the taint `holdfast.dev/lease-over`, so no deletion can be in progress.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.kinds.columns.storage import node_of
from holdfast.api.objects import owners, taints
from holdfast.api.objects.storage import inline_volumes, replicated

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

ANNOTATION = "holdfast.dev/self-fencing"
"""Set to "true" on a pod to opt in. It is immutable, so the node and the leader always agree."""
FEATURE = "SelfFencing"
"""The `status.declaredFeatures` entry of nodes that fence the pods that opt in."""
LEASE_S = 15.0
"""How long a lease lasts, from the moment at which the node sent the heartbeat that renewed it."""
FENCED_AFTER_S = 29.0
"""The time after the leader loses contact with a node by which its self-fencing pods have stopped.

It covers the lease, the 10 s between SIGTERM and SIGKILL, a 10% clock drift, and the kill itself.
"""
_SHARED = frozenset({"ReadWriteMany", "ReadOnlyMany"})


class ClaimedVolume(NamedTuple):
    """One of a pod's claims, and its volume if it is bound."""

    claim: core.PersistentVolumeClaim
    volume: core.PersistentVolume | None


def is_node_bound(volumes: Iterable[ClaimedVolume]) -> bool:
    """Return whether any of these volumes ties the pod to a single node."""
    return any(volume.volume is not None and node_of(volume.volume) for volume in volumes)


def must_not_run_twice(pod: core.Pod, volumes: Iterable[ClaimedVolume]) -> bool:
    """Return whether the pod must have stopped before another one replaces it on another node.

    This holds for StatefulSet pods, and for pods with a volume that has no multi-node access mode.
    It does not hold for a pod that has no controller, that a Node owns, or that a volume ties to
    one node.
    """
    owner, all_volumes = owners.controller_of(pod.metadata), list(volumes)
    if owner is None or owner.kind == "Node" or is_node_bound(all_volumes):
        return False
    return owner.kind == "StatefulSet" or _has_exclusive_volume(pod, all_volumes)


def is_fenced_by_storage(pod: core.Pod, volumes: Sequence[ClaimedVolume]) -> bool:
    """Return whether the pod has a replicated volume, and no other that only one node may use."""
    others = [v for v in volumes if v.volume is None or not replicated.is_replicated(v.volume)]
    return len(others) < len(volumes) and not _has_exclusive_volume(pod, others)


def _has_exclusive_volume(pod: core.Pod, volumes: Iterable[ClaimedVolume]) -> bool:
    modes = [volume.claim.spec.accessModes for volume in volumes]
    modes += [disk.spec.accessModes for disk in inline_volumes.cloud_disks(pod)]
    return any(map(_SHARED.isdisjoint, modes))


def asks_for_fencing(pod: core.Pod) -> bool:
    """Return whether the pod opted in, and has not opted out again with a toleration.

    Tolerations can only be added, so for one pod this never changes from False to True.
    """
    opted_in = pod.metadata.annotations.get(ANNOTATION) == "true"
    return opted_in and not taints.tolerates_unreachable(pod)


def validate(annotations: Mapping[str, str], path: str, errors: FieldErrors) -> None:
    """Check the annotation of a pod or a pod template. `path` is that of its metadata."""
    value = annotations.get(ANNOTATION)
    if value not in (None, "true", "false"):
        errors.unsupported(f"{path}.annotations[{ANNOTATION}]", value, ("true", "false"))


def validate_update(old: core.Pod, new: core.Pod, errors: FieldErrors) -> None:
    """Reject a change of the annotation on an existing pod."""
    if old.metadata.annotations.get(ANNOTATION) != new.metadata.annotations.get(ANNOTATION):
        detail = "may not be changed on an existing pod; change it in the pod template"
        errors.forbidden(f"metadata.annotations[{ANNOTATION}]", detail)
