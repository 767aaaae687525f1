"""Tests whether a proposed fix would let an unschedulable pod be scheduled.

A fix is a sequence of steps (`FixStep`), such as adding a node or relaxing one of the pod's rules.
A trial applies the steps to a copy of the scheduler's `NodeTable`, its model of the nodes and their
pods. It then places the pod by the scheduler's own rules, and restores the copy.

A shape is a set of scheduling requirements that equal pods share. A pod's traits are the namespace
and labels that affinity rules match, and `shape.plain` is the same shape without traits.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of, remove_where
from holdfast.api.objects import requests
from holdfast.api.objects.pods import volume_fills
from holdfast.control.planning import candidates
from holdfast.control.planning.steps import AddNode, DeletePods, FixStep, RelaxRule
from holdfast.control.scheduler import affinity_terms
from holdfast.control.scheduler.placement import PendingPod, PlacementView, place

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import NodeTable, PodKey

NEW_NODE = "a-new-node"
DAEMON_SUFFIX = "-again"
"""The name suffix of the DaemonSet pods that a simulated new node gets."""
SIBLING_NODES_MAX = 50
"""The most nodes on which one trial changes the other pods of the same owner."""


def copy_table(source: NodeTable, target: NodeTable) -> Iterator[None]:
    """Copy a table into the empty table `target`, yielding after each node.

    The copy is of the state at the first iteration, even if `source` changes later.
    """
    snapshot = [
        (node, [(pod, shape, source.traits_of(pod)) for pod, shape in source.on(name).items()])
        for name, slot in source.slots.items()
        if (node := source.nodes[slot]) is not None
    ]
    for node, pods in snapshot:
        target.set_node(node)
        for pod, shape, traits in pods:
            target.assume(pod, node.metadata.name, shape, traits)
        yield


def shape_after(shape: PodShape, steps: Iterable[FixStep]) -> PodShape:
    """Return a pod's shape after the steps."""
    base_shape = shape.plain or shape
    spec = copy_of(base_shape.spec)
    for step in steps:
        step.change_pod(spec)
    if spec == base_shape.spec:
        return base_shape
    wanted = requests.of_pod(core.Pod(spec=spec))
    amounts = {name: amount for name, amount in wanted.items() if amount}
    return replace(
        base_shape,
        spec=spec,
        requests=amounts,
        has_pod_affinity=affinity_terms.has_pod_affinity(spec),
    )


class PlacementTrials:
    """Runs trials for some pods of one shape on one copy of the table."""

    def __init__(
        self, view: PlacementView, pods: Sequence[PendingPod], rng: np.random.Generator
    ) -> None:
        self._view = view
        self._pods = pods
        self._rng = rng

    def place(self, steps: tuple[FixStep, ...] = ()) -> int:
        """Return how many of the pods find a node after the steps."""
        table = self._view.table
        original_nodes = {
            step.node: table.nodes[table.slots[step.node]] for step in steps if step.node
        }
        deleted = [pod for step in steps if isinstance(step, DeletePods) for pod in step.pods]
        siblings = self.siblings(steps)
        to_restore = [(table.node_of(pod), self._as_pending(pod)) for pod in (*deleted, *siblings)]
        daemons_of_new_nodes = [self._add_node(step) for step in steps if isinstance(step, AddNode)]
        for name, node in original_nodes.items():
            if node is not None:
                table.set_node(node_after(node, [step for step in steps if step.node == name]))
        for name, pod in to_restore:
            table.forget(pod.key)
            if pod.key not in deleted:
                table.assume(pod.key, name, shape_after(pod.shape, steps), pod.traits)
        shape = shape_after(self._pods[0].shape, steps)
        pods = [pod._replace(shape=shape) for pod in self._pods]
        place(self._view, pods, self._rng)
        placed = sum(bool(table.node_of(pod.key)) for pod in pods)
        for pod in pods:
            table.forget(pod.key)
        for name, pod in to_restore:
            table.forget(pod.key)
            table.assume(pod.key, name, pod.shape, pod.traits)
        for node in original_nodes.values():
            if node is not None:
                table.set_node(node)
        for daemons in daemons_of_new_nodes:
            for daemon in daemons:
                table.forget(daemon)
            table.drop_node(NEW_NODE)
        return placed

    def siblings(self, steps: Iterable[FixStep]) -> list[PodKey]:
        """Return the running pods of the same owner, if the steps must change them too.

        Anti-affinity works both ways: a pod without the rule is still kept away by the pods that
        have it.
        """
        table, owner = self._view.table, self._pods[0].shape.owner
        relaxes_anti_affinity = any(
            isinstance(s, RelaxRule) and s.rule == "podAntiAffinity" for s in steps
        )
        if not (relaxes_anti_affinity and owner):
            return []
        nodes = (table.nodes[slot] for slot in islice(table.owner_counts(owner), SIBLING_NODES_MAX))
        return [
            pod
            for node in nodes
            if node is not None
            for pod, shape in table.on(node.metadata.name).items()
            if shape.owner == owner
        ]

    def _as_pending(self, pod: PodKey) -> PendingPod:
        """Return a scheduled pod as a `PendingPod`, from which a trial can restore it."""
        table = self._view.table
        return PendingPod(pod, "", table.on(table.node_of(pod))[pod], table.traits_of(pod))

    def _add_node(self, step: AddNode) -> list[PodKey]:
        """Add a node with the DaemonSet pods that it would get, and return those pods."""
        table = self._view.table
        table.set_node(new_node(table, step))
        daemons = []
        for pod, shape in table.on(step.like).items():
            if candidates.is_daemon(shape):
                daemon = (pod[0], pod[1] + DAEMON_SUFFIX)
                table.assume(daemon, NEW_NODE, shape, table.traits_of(pod))
                daemons.append(daemon)
        return daemons


def new_node(table: NodeTable, step: AddNode) -> core.Node:
    """Return the node that an `AddNode` step would add.

    It is a copy of the node named `step.like`, if any, with the allocatable amounts in
    `step.least`.
    """
    like = table.nodes[table.slots[step.like]] if step.like else None
    node = core.Node() if like is None else copy_of(like)
    if volume_fills.FEATURE not in node.status.declaredFeatures:
        node.status.declaredFeatures.append(volume_fills.FEATURE)
    node.metadata.name = NEW_NODE
    node.metadata.labels[candidates.HOSTNAME] = NEW_NODE
    node.spec.unschedulable = False
    remove_where(node.spec.taints, lambda t: t.key.startswith(candidates.SYSTEM_TAINT_PREFIXES))
    allocatable = node.status.allocatable or node.status.capacity
    for resource, amount in step.least:
        allocatable.get_or_create(resource).string = requests.format_amount(resource, amount)
    return node


def node_after(node: core.Node, steps: Sequence[FixStep]) -> core.Node:
    """Return a node as it would be after the steps, without modifying the original."""
    if not any(step.node for step in steps):
        return node
    copied = copy_of(node)
    for step in steps:
        step.change_node(copied)
    return copied
