"""Computes how a Node object must change to reflect the node's liveness.

When a node's heartbeats stop, its conditions become Unknown and it gets the `unreachable` taints.
It gets the NoExecute one, which causes its pods to be replaced, only when it is declared lost.

A self-fencing pod must never run twice, so its node stops it when the node's fencing lease (renewed
by heartbeats) runs out. The `lease-over` taint says that this has happened. That taint is added
here and removed by the node lifecycle controller.

The functions are level-triggered: they return the Node to write, or None if it is already correct.
A node that has not contacted this leader yet (EXPECTED) is left unchanged, because nothing is known
about it. The agent reports Ready itself when it returns.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import taints, unreachable
from holdfast.api.objects.node_network import NAT_ADDRESS
from holdfast.control.sessions.liveness import AWAY, GIVEN_UP, NodeLiveness

REASON = "NodeStatusUnknown"
MESSAGE = "The node agent stopped posting node status."
_EFFECTS: dict[NodeLiveness, tuple[str, ...]] = {
    NodeLiveness.PRESENT: (),
    NodeLiveness.ABSENT: ("NoSchedule",),
    NodeLiveness.SUSPECTED: ("NoSchedule",),
    NodeLiveness.LOST: ("NoSchedule", "NoExecute"),
    NodeLiveness.EXPIRED: ("NoSchedule", "NoExecute"),
}


def desired_status(node: core.Node, state: NodeLiveness, now: float) -> core.Node | None:
    """Return the Node with all conditions Unknown, or None if no write is needed.

    `now` is in Unix seconds, and becomes the `lastTransitionTime`.
    """
    if state not in AWAY:
        return None
    known_conditions = [c for c in node.status.conditions if c.status != "Unknown"]
    has_ready_condition = any(condition.type == "Ready" for condition in node.status.conditions)
    if has_ready_condition and not known_conditions:
        return None
    updated = copy_of(node)
    if not has_ready_condition:
        updated.status.conditions.add(type="Ready")
    for condition in updated.status.conditions:
        if condition.status != "Unknown":
            condition.status, condition.reason, condition.message = "Unknown", REASON, MESSAGE
            condition.lastTransitionTime.seconds = int(now)
    return updated


def desired_taints(
    node: core.Node, state: NodeLiveness, now: float, *, reached: bool = False
) -> core.Node | None:
    """Return the Node with the taints for its liveness state, or None if they are correct.

    `reached` says whether other nodes still reach its pods. That is an annotation and not a
    condition, so that it appears in the same write as the taints.
    """
    if state is NodeLiveness.EXPECTED or (state is NodeLiveness.SUSPECTED and taints.is_dead(node)):
        return None  # keep an earlier leader's conclusion until more is known
    current_effects = {
        taint.effect for taint in node.spec.taints if taint.key == taints.UNREACHABLE
    }
    needs_lease_over_taint = state is NodeLiveness.EXPIRED and not taints.is_fenced(node)
    effects_match = current_effects == set(_EFFECTS[state])
    reached = reached and state in GIVEN_UP
    if (
        effects_match
        and not needs_lease_over_taint
        and reached == unreachable.is_reached_by_peers(node)
    ):
        return None
    updated = copy_of(node)
    if reached:
        updated.metadata.annotations[unreachable.REACHED_BY_PEERS] = "true"
    else:
        updated.metadata.annotations.pop(unreachable.REACHED_BY_PEERS, None)
    if not effects_match:
        other_taints = [taint for taint in node.spec.taints if taint.key != taints.UNREACHABLE]
        del updated.spec.taints[:]
        updated.spec.taints.extend(other_taints)
        for effect in _EFFECTS[state]:
            taint = updated.spec.taints.add(key=taints.UNREACHABLE, effect=effect)
            taint.timeAdded.seconds = int(now)
    if needs_lease_over_taint:
        updated.spec.taints.add(key=taints.LEASE_OVER, effect=taints.NO_SCHEDULE)
    return updated


def desired_nat_address(node: core.Node, translated: str) -> core.Node | None:
    """Return the Node with the right `NAT_ADDRESS`, or None if no write is needed.

    `translated` is the address that NAT has given the node's connection, or "". With 1:1 NAT that
    is the node's ExternalIP, so nothing is decided before the node has reported its addresses.
    """
    own = [entry.address for entry in node.status.addresses]
    wanted = "" if translated in own else translated
    return with_annotation(node, NAT_ADDRESS, wanted) if own else None


def with_annotation(node: core.Node, key: str, wanted: str) -> core.Node | None:
    """Return the Node with this annotation, or without it for "", or None if it is correct."""
    if wanted == node.metadata.annotations.get(key, ""):
        return None
    updated = copy_of(node)
    if wanted:
        updated.metadata.annotations[key] = wanted
    else:
        del updated.metadata.annotations[key]
    return updated


def may_lease(node: core.Node) -> bool:
    """Return whether the node's fencing lease may be renewed.

    After a node was declared lost, the pods that were replaced elsewhere must be gone from it
    first. The node lifecycle controller signals that by removing the `lease-over` taint.
    """
    return not taints.is_dead(node) and not taints.is_fenced(node)


def awaits_status(node: core.Node, state: NodeLiveness) -> bool:
    """Return whether the node is back but its Ready condition is still the one written here."""
    return state is NodeLiveness.PRESENT and any(
        condition.type == "Ready" and condition.reason == REASON
        for condition in node.status.conditions
    )
