"""The definitions of ready, available, active and finished for pods and nodes.

Controllers, netproxy and the CLI all use these definitions.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects.conditions import condition, is_true, set_condition

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

__all__ = [
    "AGENT_NOT_READY",
    "FINISHED",
    "NODE_STOPPED",
    "POLICY_NOT_ENFORCED",
    "SHUTTING_DOWN",
    "cannot_enforce_policy",
    "condition",
    "is_true",
    "node_is_recovering",
    "node_ready",
    "pod_active",
    "pod_available",
    "pod_finished",
    "pod_ready",
    "set_condition",
]

FINISHED = ("Succeeded", "Failed")
"""The terminal phases of a pod."""
NODE_STOPPED = "NodeStopped"
"""The reason with which a container that `holdfast down` stopped ends, and then waits.

Such a container restarts when the node starts again, whatever its exit code.
"""
AGENT_NOT_READY = "KubeletNotReady"
"""The reason with which a node's own agent reports that the node is not Ready."""
SHUTTING_DOWN = "node is shutting down"
"""The message of that condition while the node's machine shuts down."""
POLICY_NOT_ENFORCED = "NetworkPolicyNotEnforced"
"""The reason of the Ready condition of a node that cannot enforce its pods' NetworkPolicies."""


def pod_ready(pod: core.Pod) -> bool:
    """Return whether the pod's Ready condition is True, so that it may receive traffic."""
    return is_true(pod.status.conditions, "Ready")


def pod_available(pod: core.Pod, min_ready_s: int, now: float) -> bool:
    """Return whether the pod has been ready for at least `min_ready_s` (minReadySeconds)."""
    ready = condition(pod.status.conditions, "Ready")
    if ready is None or ready.status != "True":
        return False
    return min_ready_s == 0 or ready.lastTransitionTime.seconds + min_ready_s <= now


def pod_finished(pod: core.Pod) -> bool:
    """Return whether the pod has Succeeded or Failed."""
    return pod.status.phase in FINISHED


def pod_active(pod: core.Pod) -> bool:
    """Return whether the pod counts as a replica: it is neither finished nor being deleted."""
    return not pod_finished(pod) and not pod.metadata.HasField("deletionTimestamp")


def node_is_recovering(node: core.Node) -> bool:
    """Return whether the node's agent reports only that it cannot start pods.

    It does so for a moment after it or the runtime restarts, while the node's programs run on.
    """
    ready = condition(node.status.conditions, "Ready")
    return ready is not None and ready.reason == AGENT_NOT_READY and ready.message != SHUTTING_DOWN


def node_ready(node: core.Node) -> bool:
    """Return whether the node's Ready condition is True."""
    return is_true(node.status.conditions, "Ready")


def cannot_enforce_policy(node: core.Node) -> bool:
    """Return whether the node is not Ready only because it cannot enforce NetworkPolicy."""
    ready = condition(node.status.conditions, "Ready")
    return ready is not None and (ready.status, ready.reason) == ("False", POLICY_NOT_ENFORCED)
