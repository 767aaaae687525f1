"""The scheduler's filters: which nodes are feasible for a pod, and why the others are not.

The rules are those of Kubernetes' default plugins, in the same order. The first rule that a node
fails is its reason, except that every insufficient resource is named. Rules that depend only on the
node (`static_reason`) are evaluated when the node changes. Those that depend on the node's pods
(free resources and host ports) are evaluated for every placement.

A shape is a set of scheduling requirements, shared by all pods that have the same ones. A slot is a
node's index in the scheduler's per-node arrays.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import affinity, taints
from holdfast.api.objects.pods import volume_fills
from holdfast.api.objects.requests import PODS

if TYPE_CHECKING:
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import NodeTable
    from holdfast.control.scheduler.volumebinding import NodeConstraint

UNSCHEDULABLE = "node(s) were unschedulable"
AFFINITY = "node(s) didn't match Pod's node affinity/selector"
PORTS = "node(s) didn't have free ports for the requested pod ports"
TOO_MANY_PODS = "Too many pods"
OLD_AGENT = "node(s) had an agent too old to fill volumes from images"
CORDON = core.Taint(key=taints.UNSCHEDULABLE, effect=taints.NO_SCHEDULE)
"""The taint that a cordoned node is treated as having, so that pods can tolerate it."""


def static_reason(shape: PodShape, node: core.Node, labels: dict[str, str]) -> str:
    """Return why the node's own state excludes pods of this shape, or "" if it does not."""
    reason = class_reason(shape, node)
    if (
        not reason
        and shape.selects_nodes
        and not affinity.matches_node(shape.spec, labels, node.metadata.name)
    ):
        return AFFINITY
    return reason


def volume_reason(constraint: NodeConstraint, labels: dict[str, str], name: str) -> str:
    """Return the constraint's reason if the node does not satisfy it, and "" otherwise."""
    matches = any(affinity.term_matches(term, labels, name) for term in constraint.terms)
    return "" if matches else constraint.reason


def class_reason(shape: PodShape, node: core.Node) -> str:
    """Return the part of `static_reason` that is the same for all nodes of a node class."""
    return taint_reason(shape, node) or (OLD_AGENT if is_too_old(shape, node) else "")


def is_too_old(shape: PodShape, node: core.Node) -> bool:
    """Return whether the node's agent would ignore the pods' requests to fill volumes."""
    return shape.fills_volumes and volume_fills.FEATURE not in node.status.declaredFeatures


def taint_reason(shape: PodShape, node: core.Node) -> str:
    """Return the reason if the node is cordoned or has an untolerated taint, and "" otherwise."""
    tolerations = shape.spec.tolerations
    if node.spec.unschedulable and not taints.is_tolerated(CORDON, tolerations):
        return UNSCHEDULABLE
    taint = taints.find_untolerated(node.spec.taints, tolerations) if node.spec.taints else None
    return untolerated_reason(taint) if taint else ""


def untolerated_reason(taint: core.Taint) -> str:
    """Return the failure reason for a taint that a pod does not tolerate."""
    return f"node(s) had untolerated taint {{{taint.key}: {taint.value}}}"


def label_keys(terms: Iterable[core.NodeSelectorTerm]) -> list[str] | None:
    """Return the label keys that the terms use, or None if they also use the node's name."""
    keys: dict[str, None] = {}
    for term in terms:
        if term.matchFields:
            return None
        keys.update(dict.fromkeys(expression.key for expression in term.matchExpressions))
    return list(keys)


def named_nodes(spec: core.PodSpec) -> list[str] | None:
    """Return the nodes to which required affinity limits the pod by name, or None if it does not.

    This saves evaluating all nodes for pods that are pinned to one, such as a DaemonSet's.
    """
    node_affinity = spec.affinity.nodeAffinity
    if not node_affinity.HasField("requiredDuringSchedulingIgnoredDuringExecution"):
        return None
    return listed_node_names(
        node_affinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms
    )


def listed_node_names(terms: Iterable[core.NodeSelectorTerm]) -> list[str] | None:
    """Return the nodes that the terms list by `metadata.name`, or None if any term lists none."""
    node_names: list[str] = []
    for term in terms:
        fields = [f for f in term.matchFields if f.key == affinity.NAME_FIELD]
        chosen = next((f for f in fields if f.operator == "In"), None)
        if chosen is None:
            return None
        node_names += chosen.values
    return node_names


def has_ports(shape: PodShape, table: NodeTable, slot: int) -> bool:
    """Return whether the host ports that the shape needs are free on the node."""
    used_ports = table.ports.get(slot)
    if not used_ports:
        return True
    return not any(
        wanted.clashes(other)
        for others in used_ports.values()
        for other in others
        for wanted in shape.ports
    )


def fits(shape: PodShape, table: NodeTable, slot: int) -> bool:
    """Return whether one node has enough free resources and host ports."""
    for resource, amount in shape.requests.items():
        row = table.rows.get(resource)
        if row is None or table.free[row, slot] < amount:
            return False
    return not shape.ports or has_ports(shape, table, slot)


def insufficient_reason(resource: str) -> str:
    """Return the failure reason for an insufficient resource."""
    return TOO_MANY_PODS if resource == PODS else f"Insufficient {resource}"
