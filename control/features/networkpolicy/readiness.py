"""Marks a node as not Ready while a policy selects one of its pods and it cannot enforce policy.

The leader writes this condition instead of the agent, because it has the proxies' reports. A Ready
condition that is False for another reason is left alone. The node lifecycle controller evicts
nothing for this reason, and the agent's status updates do not clear it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions, readiness

NO_STREAM = "netproxy does not request NetworkPolicy rules"


def desired_status(node: core.Node, problem: str | None, now: float) -> core.Node | None:
    """Return the Node with the right Ready condition, or None if no write is needed.

    `problem` is why the node cannot enforce the policies of its pods. It is "" if it can or if no
    policy selects them, and None if that is unknown. `now` is in Unix seconds.
    """
    is_marked = readiness.cannot_enforce_policy(node)
    if problem is None or not (is_marked or (problem and readiness.node_ready(node))):
        return None
    if problem:
        status, reason = "False", readiness.POLICY_NOT_ENFORCED
        message = f"NetworkPolicies select pods on this node, but are not enforced: {problem}"
    else:
        status, reason, message = "True", "KubeletReady", "kubelet is posting ready status"
    desired = copy_of(node)
    changed = conditions.set_condition(
        desired.status.conditions, "Ready", status, now, reason, message
    )
    return desired if changed else None
