"""The annotation and conditions that record that a node has stopped sending heartbeats.

The control plane's leader writes them to the Node and its Pods. Controllers, the scheduler, node
agents and proxies read them. All are removed when the node returns.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import taints
from holdfast.api.objects.conditions import condition

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

GRACE_PERIOD_S = 2
"""The default time without a heartbeat after which a node is NotReady."""
TOLERATION_S = 300
"""The default for how long a pod stays on a failed node, as in Kubernetes."""
REACHED_BY_PEERS = "holdfast.dev/reached-by-peers"
"""Annotation of an unreachable Node whose pods other nodes can still connect to."""
REPLACING = "holdfast.dev/Replacing"
"""Condition of a pod on an unreachable node for which its ReplicaSet has requested a replacement.

The pod is kept until the replacement is available.
"""
REASON = "NodeUnreachable"
"""The reason of the REPLACING condition, and of a Ready condition that the leader set to False."""


def is_reached_by_peers(node: core.Node) -> bool:
    """Return whether other nodes still reach the node's pods, which then stay in service."""
    return REACHED_BY_PEERS in node.metadata.annotations


def is_down(node: core.Node) -> bool:
    """Return whether neither the leader nor other nodes reach the node."""
    return taints.is_dead(node) and not is_reached_by_peers(node)


def is_marked_unready(pod: core.Pod) -> bool:
    """Return whether the leader set the pod's Ready condition to False for an unreachable node.

    That is the case if the pod was Ready when its node became unreachable, and the node has not
    reported the pod's status since.
    """
    ready = condition(pod.status.conditions, "Ready")
    return ready is not None and bool(ready.reason == REASON)


def replacing_since(pod: core.Pod) -> int | None:
    """Return when the pod's replacement was requested, in Unix seconds, or None if it was not."""
    replacing = condition(pod.status.conditions[:], REPLACING)  # A list ends without an exception.
    return None if replacing is None else int(replacing.lastTransitionTime.seconds)
