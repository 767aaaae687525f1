"""The scheduler's model of the cluster: arrays with a column per node and a row per resource.

A node's column number is its slot. Each pod is recorded with its shape (its scheduling
requirements, shared by equal pods) and its traits (the namespace and labels that affinity rules
match).

The table follows the cache incrementally. A placement is counted at once (`assume`), so the next
pod sees it before it is written. Every change is logged with the node's slot, so that cached node
scores (`ranking`) are updated only for the nodes that changed. Amounts are int64, in the units of
`objects.requests`. `offered` holds each node's allocatable resources, and `free` the part that no
pod requests. `rows` maps each resource to its row, and `slots` each node name to its slot.

Invariant: `offered - free` of a slot is the sum of the requests of the pods on that node. A pod may
be assumed on a node that is not known yet, and counts once it is.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
import numpy.typing as npt

from holdfast.api.objects.requests import CPU, MEMORY, PODS, STORAGE
from holdfast.control.scheduler.affinity_index import AffinityIndex, NamespaceLabels
from holdfast.control.scheduler.affinity_terms import NO_TRAITS, PodTraits
from holdfast.control.scheduler.columns import NO_NODE, LabelColumns, NodeClasses
from holdfast.control.scheduler.preemption.priorities import PriorityUsage
from holdfast.control.scheduler.shapes import (
    EVERY_ADDRESS,
    ClaimKey,
    PodShape,
    SchedulerHostPort,
    allocatable,
)
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

Ints = npt.NDArray[np.int64]
ClassNumbers = npt.NDArray[np.int32]
"""For each slot, the number of its node class (nodes with equal cordon, taints and features)."""
PodKey = tuple[str, str]

SLOTS_MIN = 64
LOG_MAX = 16384
"""The length of the change log. A ranking that falls further behind is rebuilt."""
AMOUNT_MAX = 1 << 60
"""The cap on amounts: more than any node has, and small enough for sums to fit into int64."""


class NodeChange(NamedTuple):
    """One entry of the table's change log."""

    slot: int
    node_changed: bool
    """Whether the node itself changed (labels, taints, session, existence), not only its use."""


class NodeTable:
    """The nodes and the resources that their pods use. The slots of deleted nodes are reused.

    `namespace_labels` returns a namespace's labels. `packs` selects bin packing, which fills nodes
    up, instead of spreading pods evenly over them.
    """

    def __init__(
        self, namespace_labels: NamespaceLabels = lambda _: {}, *, packs: bool = False
    ) -> None:
        self.packs = packs
        self.rows: dict[str, int] = {CPU: 0, MEMORY: 1, STORAGE: 2, PODS: 3}
        self.offered: Ints = np.zeros((4, SLOTS_MIN), np.int64)
        self.free: Ints = np.zeros((4, SLOTS_MIN), np.int64)
        self.nodes: list[core.Node | None] = [None] * SLOTS_MIN
        self.node_labels: list[dict[str, str]] = [{}] * SLOTS_MIN
        self.ports: dict[int, dict[PodKey, tuple[SchedulerHostPort, ...]]] = {}
        # For each claim, the pods that use it and the node of each.
        self.claimed: dict[ClaimKey, dict[PodKey, str]] = {}
        self.slots: dict[str, int] = {}
        self.labels = LabelColumns(self.node_labels)
        self.affinity_index = AffinityIndex(self.labels, namespace_labels)
        self.affinity_index.resize(SLOTS_MIN)
        self.priority_usage = PriorityUsage()
        self.images: dict[str, dict[int, int]] = {}  # image sizes in bytes, by name and slot
        self.node_classes = NodeClasses()
        self.node_class: ClassNumbers = np.zeros(SLOTS_MIN, np.int32)
        self.has_session: npt.NDArray[np.bool_] = np.zeros(SLOTS_MIN, np.bool_)
        self._sessions: set[str] = set()  # A session can open before its Node exists.
        self._free_slots: list[int] = list(range(SLOTS_MIN - 1, -1, -1))
        self._owner_counts: dict[str, dict[int, int]] = {}  # pod counts by owner and slot
        self._node_of: dict[PodKey, str] = {}
        self._pods_by_node: dict[str, dict[PodKey, PodShape]] = {}
        self._traits: dict[PodKey, PodTraits] = {}
        self._service_ports: dict[str, dict[PodKey, tuple[SchedulerHostPort, ...]]] = {}
        self._log: list[NodeChange] = []
        self._log_start = 0

    def __len__(self) -> int:
        return len(self.slots)

    @property
    def capacity(self) -> int:
        """Return the number of slots, used or not, which is the length of every per-node array."""
        return len(self.nodes)

    @property
    def position(self) -> int:
        """Return the position of the end of the change log."""
        return self._log_start + len(self._log)

    def changes(self, since: int) -> Sequence[NodeChange] | None:
        """Return the changes after the log position `since`, or None if some have been dropped."""
        start = since - self._log_start
        return self._log[start:] if start >= 0 else None

    def owner_counts(self, owner: str) -> dict[int, int]:
        """Return the number of an owner's pods by slot."""
        return self._owner_counts.get(owner, {})

    def node_of(self, pod: PodKey) -> str:
        """Return the node on which a pod is counted, or ""."""
        return self._node_of.get(pod, "")

    def on(self, node: str) -> Mapping[PodKey, PodShape]:
        """Return the pods counted on a node, with their shapes. Do not modify the result."""
        return self._pods_by_node.get(node, {})

    def traits_of(self, pod: PodKey) -> PodTraits:
        """Return the traits of a counted pod."""
        return self._traits[pod]

    def set_node(self, node: core.Node) -> None:
        """Add or update a node."""
        name = node.metadata.name
        slot = self.slots.get(name)
        if slot is None:
            slot = self._take_slot(name)
            for pod, shape in self._pods_by_node.get(name, {}).items():
                self._count(slot, pod, shape, 1)
            for holder, ports in self._service_ports.get(name, {}).items():
                self.ports.setdefault(slot, {})[holder] = ports
        used = self.offered[:, slot] - self.free[:, slot]
        node_allocatable = allocatable(node)
        for resource in node_allocatable:
            used = self._ensure_row(resource, used)
        column = np.zeros(len(self.rows), np.int64)
        for resource, amount in node_allocatable.items():
            column[self.rows[resource]] = min(amount, AMOUNT_MAX)
        self.offered[:, slot] = column
        self.free[:, slot] = column - used
        self._drop_images(slot)
        self.nodes[slot] = node
        self.node_labels[slot] = dict(node.metadata.labels)
        self.labels.changed(slot)
        self.node_class[slot] = self.node_classes.of(node)
        self._index_images(slot, node)
        self._log_change(NodeChange(slot, node_changed=True))

    def set_session(self, name: str, is_open: bool) -> None:
        """Record whether a node has a session with the leader."""
        (self._sessions.add if is_open else self._sessions.discard)(name)
        if (slot := self.slots.get(name)) is not None:
            self.has_session[slot] = is_open
            self._log_change(NodeChange(slot, node_changed=True))

    def set_service_ports(
        self, service: tuple[str, str], node: str, ports: Iterable[tuple[str, int]]
    ) -> None:
        """Record the protocols and numbers of the ports that a Service has on a node."""
        holder = service[0], f"service/{service[1]}"  # No pod has such a name.
        held = tuple(SchedulerHostPort(*port, EVERY_ADDRESS) for port in ports)
        multimaps.discard(self._service_ports, node, holder)
        if held:
            self._service_ports.setdefault(node, {})[holder] = held
        if (slot := self.slots.get(node)) is not None:
            multimaps.discard(self.ports, slot, holder)
            if held:
                self.ports.setdefault(slot, {})[holder] = held
            self._log_change(NodeChange(slot, node_changed=False))

    def drop_node(self, name: str) -> None:
        """Remove a node. Its pods stay assumed, in case it comes back."""
        slot = self.slots.pop(name, None)
        if slot is None:
            return
        for pod, shape in self._pods_by_node.get(name, {}).items():
            self._count(slot, pod, shape, -1)
        self.ports.pop(slot, None)
        self._drop_images(slot)
        self.nodes[slot] = None
        self.node_labels[slot] = {}
        self.labels.changed(slot)
        self.node_class[slot] = NO_NODE
        self.offered[:, slot] = 0
        self.free[:, slot] = 0
        self._free_slots.append(slot)
        self._log_change(NodeChange(slot, node_changed=True))

    def _index_images(self, slot: int, node: core.Node) -> None:
        for image in node.status.images:
            for name in image.names:
                self.images.setdefault(name, {})[slot] = image.sizeBytes

    def _drop_images(self, slot: int) -> None:
        """Remove the images of the slot's current node from the index."""
        node = self.nodes[slot]
        if node is not None:
            for image in node.status.images:
                for name in image.names:
                    multimaps.discard(self.images, name, slot)

    def assume(
        self, pod: PodKey, node: str, shape: PodShape, traits: PodTraits = NO_TRAITS
    ) -> None:
        """Count a pod on a node. Repeating the call has no effect."""
        shape = shape.plain or shape  # the shape without traits, which are recorded separately
        previous_node = self._node_of.get(pod)
        if previous_node == node:
            return
        if previous_node is not None:
            self.forget(pod)
        self._node_of[pod] = node
        self._traits[pod] = traits
        self._pods_by_node.setdefault(node, {})[pod] = shape
        for claim in shape.claims:
            self.claimed.setdefault(claim, {})[pod] = node
        slot = self.slots.get(node)
        if slot is not None:
            self._count(slot, pod, shape, 1)
            self._log_change(NodeChange(slot, node_changed=False))

    def assume_each(
        self, pods: Sequence[tuple[PodKey, PodTraits]], slots: Sequence[int], shape: PodShape
    ) -> None:
        """Count new pods of one shape.

        The pods go to the nodes in `slots`, in order. The shape must have no claims or host ports.
        """
        indices, counts = np.unique(np.array(slots, np.intp), return_counts=True)
        usage = self.priority_usage.of(shape.priority, len(self.rows), self.capacity)
        for resource, amount in shape.requests.items():
            row, amount = self.rows[resource], min(amount, AMOUNT_MAX)
            self.free[row, indices] -= counts * amount
            usage[row, indices] += counts * amount
        owner_pods = self._owner_counts.setdefault(shape.owner, {}) if shape.owner else {}
        for (pod, traits), slot in zip(pods, slots, strict=True):
            node = self.nodes[slot]
            assert node is not None
            name = node.metadata.name
            self._node_of[pod] = name
            self._traits[pod] = traits
            self._pods_by_node.setdefault(name, {})[pod] = shape
            self.affinity_index.count(slot, traits, shape, 1)
            owner_pods[slot] = owner_pods.get(slot, 0) + 1
            self._log_change(NodeChange(slot, node_changed=False))

    def recount(self, pod: PodKey, shape: PodShape | None, traits: PodTraits | None = None) -> bool:
        """Change a counted pod's shape or traits, and return whether anything changed.

        None leaves the respective value as it is.
        """
        node = self.node_of(pod)
        if not node:
            return False
        old_shape, old_traits = self._pods_by_node[node][pod], self._traits[pod]
        if shape in (None, old_shape) and traits in (None, old_traits):
            return False
        self.forget(pod)
        self.assume(pod, node, shape or old_shape, traits or old_traits)
        return True

    def forget(self, pod: PodKey) -> bool:
        """Stop counting a pod, and return whether it was counted."""
        node = self._node_of.pop(pod, None)
        if node is None:
            return False
        shape = self._pods_by_node[node].pop(pod)
        for claim in shape.claims:
            multimaps.discard(self.claimed, claim, pod)
        if not self._pods_by_node[node]:
            del self._pods_by_node[node]
        slot = self.slots.get(node)
        if slot is not None:
            self._count(slot, pod, shape, -1)
            self._log_change(NodeChange(slot, node_changed=False))
        del self._traits[pod]
        return True

    def _count(self, slot: int, pod: PodKey, shape: PodShape, sign: int) -> None:
        for resource in shape.requests:
            if resource not in self.rows:
                self._ensure_row(resource, self.offered[:, slot])
        usage = self.priority_usage.of(shape.priority, len(self.rows), self.capacity)
        for resource, amount in shape.requests.items():
            row, delta = self.rows[resource], sign * min(amount, AMOUNT_MAX)
            self.free[row, slot] -= delta
            usage[row, slot] += delta
        self.affinity_index.count(slot, self._traits[pod], shape, sign)
        if shape.owner:
            owner_pods = self._owner_counts.setdefault(shape.owner, {})
            owner_pods[slot] = owner_pods.get(slot, 0) + sign
            if not owner_pods[slot]:
                del owner_pods[slot]
            if not owner_pods:
                del self._owner_counts[shape.owner]
        if shape.ports:
            if sign > 0:
                self.ports.setdefault(slot, {})[pod] = shape.ports
            else:
                multimaps.discard(self.ports, slot, pod)

    def _ensure_row(self, resource: str, amounts: Ints) -> Ints:
        """Add a row for a resource that is seen for the first time, such as huge pages.

        Return `amounts`, a column of amounts by row, with a 0 appended if a row was added.
        """
        if resource in self.rows:
            return amounts
        self.rows[resource] = len(self.rows)
        blank = np.zeros((1, self.capacity), np.int64)
        self.offered = np.concatenate([self.offered, blank])
        self.free = np.concatenate([self.free, blank])
        return np.append(amounts, 0)

    def _take_slot(self, name: str) -> int:
        if not self._free_slots:
            extra_slots = self.capacity
            self._free_slots = list(range(2 * extra_slots - 1, extra_slots - 1, -1))
            blank = np.zeros((len(self.rows), extra_slots), np.int64)
            self.offered = np.concatenate([self.offered, blank], axis=1)
            self.free = np.concatenate([self.free, blank], axis=1)
            self.nodes += [None] * extra_slots
            self.node_labels += [{}] * extra_slots
            self.node_class = np.concatenate([self.node_class, np.zeros(extra_slots, np.int32)])
            self.has_session = np.concatenate([self.has_session, np.zeros(extra_slots, np.bool_)])
            self.affinity_index.resize(self.capacity)
        slot = self._free_slots.pop()
        self.slots[name] = slot
        self.has_session[slot] = name in self._sessions
        return slot

    def _log_change(self, change: NodeChange) -> None:
        self._log.append(change)
        if len(self._log) > LOG_MAX:
            dropped = len(self._log) // 2
            del self._log[:dropped]
            self._log_start += dropped
