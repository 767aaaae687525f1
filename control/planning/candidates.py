"""Proposes a few likely fixes for an unschedulable pod.

For each failure reason it examines the nodes that come closest to fitting, and derives steps from
the obstacles there, such as a taint or too little free memory. The candidates are only guesses,
which `trials` verifies by placing the pod. The first argument of each step's constructor is its
weight: the effort for the user, by which fixes are sorted. The second is the name of the node that
the step changes, or "" if it changes no existing node.

A shape is a set of scheduling requirements that equal pods share. A slot is a node's index in the
scheduler's per-node arrays.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import product
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from holdfast.api.objects import affinity, taints
from holdfast.api.objects.requests import CPU, PODS
from holdfast.control.planning import steps
from holdfast.control.planning.steps import FixStep
from holdfast.control.scheduler import filters, interpod

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.scheduler.columns import Slots
    from holdfast.control.scheduler.placement import RejectedNodes
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import NodeTable, PodKey

REASONS_MAX = 8
"""The most failure reasons whose nodes are examined, the most common first."""
OBSTACLES_MAX = 2
"""A node with more obstacles than this yields no candidate."""
LOWER_MAX = 0.75
"""The largest reduction of requests that is proposed, so that at least a quarter remains."""
MODELS_MAX = 3
"""The most existing nodes that a proposed new node may be patterned on, one proposal for each."""
VICTIMS_MAX = 4
"""The most pods whose deletion one fix proposes."""
VICTIMS_CONSIDERED = 64
"""No deletions are proposed on a node with more pods than this."""
HOSTNAME = "kubernetes.io/hostname"
AGENT_LABELS = (HOSTNAME, "kubernetes.io/os", "kubernetes.io/arch")
"""The labels that the node agent sets to describe the machine. Changing them is never proposed."""
SYSTEM_TAINT_PREFIXES = (
    "node.kubernetes.io/",
    "node.cloudprovider.kubernetes.io/",
    "holdfast.dev/",
)
"""The prefixes of taints that report a node's state. Tolerating them is never proposed."""


class CandidateFix(NamedTuple):
    """Steps that together may make the pod fit."""

    steps: tuple[FixStep, ...]
    slot: int = -1
    """The slot of the node that would take the pod, or -1 for a new node."""

    @property
    def weight(self) -> float:
        """Return the total effort, by which candidates are sorted."""
        return sum(step.weight for step in self.steps) + len(self.steps)


class SearchLimits(NamedTuple):
    """How thoroughly to search for candidates."""

    nodes_each: int
    """How many nodes to examine for each failure reason."""
    may_delete_pods: bool
    """Whether to consider deleting other pods too."""


THOROUGH = SearchLimits(4, may_delete_pods=True)
"""The limits for `holdfast why`."""
BRIEF = SearchLimits(1, may_delete_pods=False)
"""The limits for the suggestion in a pod's PodScheduled condition."""


def find_candidates(
    table: NodeTable, shape: PodShape, rejections: RejectedNodes, search: SearchLimits
) -> list[CandidateFix]:
    """Return the candidate fixes, smallest first."""
    fixes: dict[tuple[FixStep, ...], CandidateFix] = {}
    visited: dict[int, None] = {}
    named_nodes = filters.named_nodes(shape.spec)
    reasons = sorted(rejections, key=lambda reason: -len(rejections[reason]))[:REASONS_MAX]
    for reason in reasons:
        slots = rejections[reason]
        if named_nodes is not None:
            slots = np.array([table.slots[n] for n in named_nodes if n in table.slots], np.intp)
        for slot in _nearest(table, shape, slots, search.nodes_each):
            if slot in visited:
                continue
            visited[slot] = None
            options = [*_obstacles(table, shape, slot, search), *_interpod_steps(slot, rejections)]
            if options and all(options) and len(options) <= OBSTACLES_MAX:
                for chosen in product(*options):
                    fixes.setdefault(chosen, CandidateFix(chosen, slot))
    if named_nodes is None:
        fixes |= {fix.steps: fix for fix in _new_node_candidates(table, shape, list(visited))}
    return sorted(fixes.values(), key=lambda fix: fix.weight)


def _new_node_candidates(
    table: NodeTable, shape: PodShape, slots: list[int]
) -> Iterator[CandidateFix]:
    """Propose new nodes like existing ones, enlarged if even an empty one would be too small."""
    if not len(table):
        yield CandidateFix((steps.AddNode(8.0, "", "", tuple(shape.requests.items())),))
    seen_node_types: set[object] = set()
    for slot in slots:
        allocatable = table.offered[:, slot]
        labels = frozenset(pair for pair in table.node_labels[slot].items() if pair[0] != HOSTNAME)
        node_type = (int(table.node_class[slot]), tuple(map(int, allocatable)), labels)
        node = table.nodes[slot]
        if node_type in seen_node_types or node is None or len(seen_node_types) == MODELS_MAX:
            continue
        seen_node_types.add(node_type)
        name = node.metadata.name
        daemons = [daemon for daemon in table.on(name).values() if is_daemon(daemon)]
        needed = {
            resource: amount + sum(daemon.requests.get(resource, 0) for daemon in daemons)
            for resource, amount in shape.requests.items()
        }
        minimums = tuple(
            (resource, amount)
            for resource, amount in needed.items()
            if amount > allocatable[table.rows[resource]]
        )
        yield CandidateFix((steps.AddNode(9.0 if minimums else 8.0, "", name, minimums),))


def is_daemon(shape: PodShape) -> bool:
    """Return whether a pod is pinned to its node by name, as a DaemonSet's pods are."""
    return filters.named_nodes(shape.spec) is not None


def _nearest(table: NodeTable, shape: PodShape, slots: Slots, count: int) -> list[int]:
    """Return the `count` nodes among `slots` that come closest to having enough free resources."""
    shortfall = np.zeros(len(slots))
    for resource, amount in shape.requests.items():
        row = table.rows.get(resource)
        if row is None:
            return []
        shortfall += np.maximum(amount - table.free[row, slots], 0) / amount
    if len(slots) > count:
        slots = slots[np.argpartition(shortfall, count)[:count]]
    return [int(slot) for slot in slots]


def _obstacles(
    table: NodeTable, shape: PodShape, slot: int, search: SearchLimits
) -> Iterator[Sequence[FixStep]]:
    """Yield, for each obstacle on the node, the alternative steps that would remove it.

    The sequence is empty for an obstacle that no step removes.
    """
    node = table.nodes[slot]
    assert node is not None
    name = node.metadata.name
    if node.spec.unschedulable and not taints.is_tolerated(filters.CORDON, shape.spec.tolerations):
        yield (steps.UncordonNode(1.0, name),)
    for taint in node.spec.taints:
        if taint.key != taints.UNSCHEDULABLE and taints.find_untolerated(
            [taint], shape.spec.tolerations
        ):
            yield _taint_steps(taint, name)
    if shape.selects_nodes:
        yield from _selector_steps(shape.spec, table.node_labels[slot], name)
    yield from _shortages(table, shape, slot, search)


def _taint_steps(taint: core.Taint, name: str) -> Sequence[FixStep]:
    fields = (taint.key, taint.value, taint.effect)
    if taint.key in taints.PRESSURE_TAINTS.values():
        return (steps.RelievePressure(1.5, name, *fields),)
    if taint.key.startswith(SYSTEM_TAINT_PREFIXES):
        return ()
    return (steps.AddToleration(2.0, "", *fields), steps.RemoveTaint(2.5, name, *fields))


def _selector_steps(
    spec: core.PodSpec, labels: dict[str, str], name: str
) -> Iterator[Sequence[FixStep]]:
    for key, value in spec.nodeSelector.items():
        actual = labels.get(key, "")
        if actual == value:
            continue
        options: list[FixStep] = [
            steps.ChangeNodeSelector(2.0 if actual else 2.2, "", key, value, actual)
        ]
        if key not in AGENT_LABELS:
            options.append(steps.LabelNode(2.1, name, key, value))
        yield options
    if not _node_affinity_allows(spec, labels, name):
        yield (steps.RelaxRule(3.0, "", "nodeAffinity"),)


def _node_affinity_allows(spec: core.PodSpec, labels: dict[str, str], name: str) -> bool:
    """Return whether required node affinity allows the node, ignoring the node selector."""
    terms = spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution
    return not terms.nodeSelectorTerms or any(
        affinity.term_matches(term, labels, name) for term in terms.nodeSelectorTerms
    )


def _interpod_steps(slot: int, rejections: RejectedNodes) -> Iterator[Sequence[FixStep]]:
    """Yield the alternative steps for each inter-pod rule that excludes the node."""
    rules_by_code = {
        interpod.UNLABELLED: "spread",
        interpod.SKEWED: "spread",
        interpod.AFFINITY_UNMET: "podAffinity",
        interpod.ANTI_AFFINITY_UNMET: "podAntiAffinity",
    }
    for code, rule in rules_by_code.items():
        if _rejects(rejections, interpod.REASONS[code], slot):
            yield (steps.RelaxRule(3.0, "", rule),)
    if _rejects(rejections, interpod.REASONS[interpod.EXISTING_ANTI_AFFINITY], slot):
        yield ()


def _rejects(rejections: RejectedNodes, reason: str, slot: int) -> bool:
    return reason in rejections and slot in rejections[reason]


def _shortages(
    table: NodeTable, shape: PodShape, slot: int, search: SearchLimits
) -> Iterator[Sequence[FixStep]]:
    """If the node lacks resources or host ports, yield the alternative steps that would help."""
    available = {
        resource: int(table.free[table.rows[resource], slot])
        for resource, amount in shape.requests.items()
        if table.free[table.rows[resource], slot] < amount
    }
    ports_taken = bool(shape.ports) and not filters.has_ports(shape, table, slot)
    if not available and not ports_taken:
        return
    options: list[FixStep] = []
    if available and not ports_taken and PODS not in available:
        requested = shape.requests
        fitting = {resource: _round(resource, free) for resource, free in available.items()}
        reduction = sum(1 - fitting[resource] / requested[resource] for resource in available)
        if all(fitting.values()) and reduction <= LOWER_MAX:
            wanted = tuple((resource, requested[resource]) for resource in available)
            options.append(
                steps.LowerRequests(1.0 + 4 * reduction, "", wanted, tuple(fitting.items()))
            )
    node = table.nodes[slot]
    if search.may_delete_pods and node is not None:
        name = node.metadata.name
        if victims := _victims(table, shape, slot, name):
            options.append(steps.DeletePods(4.0 + len(victims), name, victims))
    yield options


def _round(resource: str, free: int) -> int:
    """Round a free amount down to a number that a user would write. Return 0 if none is free."""
    if free <= 0:
        return 0
    if resource == CPU:
        unit = int(10 ** max(0, len(str(free)) - 2))
        return free // unit * unit
    shift = max(0, free.bit_length() - 7)
    return free >> shift << shift


def _victims(table: NodeTable, shape: PodShape, slot: int, name: str) -> tuple[PodKey, ...]:
    """Return a few pods whose deletion would make room: one if possible, else the largest first.

    Only pods without a controller qualify, because a controller would create a replacement that
    might be scheduled ahead of the waiting pod.
    """
    node_pods = table.on(name)
    if len(node_pods) > VICTIMS_CONSIDERED:
        return ()
    deletable = {
        pod: each
        for pod, each in node_pods.items()
        if not each.owner and each.priority <= shape.priority
    }
    missing = {
        resource: amount - int(table.free[table.rows[resource], slot])
        for resource, amount in shape.requests.items()
    }

    def frees_enough(chosen: Sequence[PodKey]) -> bool:
        evicted = [deletable[pod] for pod in chosen]
        clash = any(
            wanted.clashes(port)
            for pod, ports in table.ports.get(slot, {}).items()
            if pod not in chosen
            for port in ports
            for wanted in shape.ports
        )
        return not clash and all(
            sum(each.requests.get(resource, 0) for each in evicted) >= amount
            for resource, amount in missing.items()
        )

    def size(pod: PodKey) -> float:
        requested = deletable[pod].requests
        return sum(requested.get(each, 0) / amount for each, amount in shape.requests.items())

    by_size = sorted(deletable, key=size)
    for pod in by_size:
        if frees_enough((pod,)):
            return (pod,)
    chosen = by_size[: -VICTIMS_MAX - 1 : -1]  # the VICTIMS_MAX largest pods, largest first
    if not frees_enough(chosen):
        return ()
    for pod in reversed(chosen):
        rest = [each for each in chosen if each != pod]
        if frees_enough(rest):
            chosen = rest
    return tuple(chosen)
