"""Well-known taints, and the matching of tolerations against taints.

The scheduler considers NoSchedule and NoExecute taints. The node lifecycle controller considers
only NoExecute taints.
Source: ToleratesTaint in Kubernetes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.conditions import is_true

NO_SCHEDULE = "NoSchedule"
PREFER_NO_SCHEDULE = "PreferNoSchedule"
NO_EXECUTE = "NoExecute"
EFFECTS = (NO_SCHEDULE, PREFER_NO_SCHEDULE, NO_EXECUTE)

UNREACHABLE = "node.kubernetes.io/unreachable"
NOT_READY = "node.kubernetes.io/not-ready"
LEASE_OVER = "holdfast.dev/lease-over"
"""Marks an unreachable node whose lease has expired.

Self-fencing pods have opted in to being stopped when their node's lease expires. This taint means
that they have certainly stopped.
"""
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
"""Set by an administrator who knows that a lost node is no longer running anything."""
UNSCHEDULABLE = "node.kubernetes.io/unschedulable"
PRESSURE_TAINTS = {
    "MemoryPressure": "node.kubernetes.io/memory-pressure",
    "DiskPressure": "node.kubernetes.io/disk-pressure",
    "PIDPressure": "node.kubernetes.io/pid-pressure",
}
"""The taint for each node pressure condition."""
SHORTAGE_OVER = "the shortage is over"
"""How the message of a pressure condition begins while only the transition period keeps it True."""
ON_DISK = " on the disk of "
"""In the message of DiskPressure, a directory follows this, up to a semicolon or the end."""
_UNREACHABLE = core.Taint(key=UNREACHABLE, effect=NO_EXECUTE)


def is_dead(node: core.Node) -> bool:
    """Return whether the node is tainted as unreachable, and so will not confirm deletions."""
    return any(
        taint.key == UNREACHABLE and taint.effect == NO_EXECUTE for taint in node.spec.taints
    )


def is_fenced(node: core.Node) -> bool:
    """Return whether the node has the lease-over or the out-of-service taint.

    Either one means that its self-fencing pods have stopped.
    """
    return any(taint.key in (LEASE_OVER, OUT_OF_SERVICE) for taint in node.spec.taints)


def is_out_of_service(node: core.Node) -> bool:
    """Return whether the node has the out-of-service taint and is not Ready."""
    declared = any(taint.key == OUT_OF_SERVICE for taint in node.spec.taints)
    return declared and not is_true(node.status.conditions, "Ready")


def tolerates_unreachable(pod: core.Pod) -> bool:
    """Return whether the pod's spec has a toleration for the unreachable:NoExecute taint."""
    return is_tolerated(_UNREACHABLE, pod.spec.tolerations)


def tolerates(toleration: core.Toleration, taint: core.Taint) -> bool:
    """Return whether a toleration matches a taint.

    An empty effect matches every effect, and an empty key with Exists matches every key.
    """
    if toleration.effect and toleration.effect != taint.effect:
        return False
    if toleration.key and toleration.key != taint.key:
        return False
    if toleration.operator == "Exists":
        return True
    return bool(toleration.key) and toleration.value == taint.value


def is_tolerated(taint: core.Taint, tolerations: Iterable[core.Toleration]) -> bool:
    """Return whether any of the tolerations matches the taint."""
    return any(tolerates(toleration, taint) for toleration in tolerations)


def find_untolerated(
    taints: Iterable[core.Taint],
    tolerations: Iterable[core.Toleration],
    effects: tuple[str, ...] = (NO_SCHEDULE, NO_EXECUTE),
) -> core.Taint | None:
    """Return the first taint with one of `effects` that is not tolerated, or None."""
    for taint in taints:
        if taint.effect in effects and not is_tolerated(taint, tolerations):
            return taint
    return None


def format_taint(taint: core.Taint) -> str:
    """Format a taint as in kubectl: "key=value:NoSchedule" or "key:NoExecute"."""
    value = f"={taint.value}" if taint.value else ""
    return f"{taint.key}{value}:{taint.effect}"
