"""A copy of the scheduler's table, to which machines that do not exist yet can be added.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.nodepools import pools
from holdfast.api.messages import copy_of, remove_where
from holdfast.api.objects import conditions, cost, requests
from holdfast.api.objects.pods import volume_fills
from holdfast.api.objects.storage import csi
from holdfast.api.objects.template_namespaces import is_template
from holdfast.api.storage.v1.storage_pb2 import CSINode
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers.daemonset import nodes as daemons
from holdfast.control.features.nodepools import shortfalls
from holdfast.control.features.nodepools.admission import apply_claim
from holdfast.control.features.nodepools.holds import pods_to_move
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import PendingPod, create_view, place, place_on
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    import numpy as np

    from holdfast.api.meta.v1.meta_pb2 import Quantity
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodeClaim, NodeShortfall
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.features.nodepools.inventory import PoolInventory
    from holdfast.control.scheduler.table import NodeTable

ARCHITECTURE = "kubernetes.io/arch"
_DEFAULT_AMOUNTS = {requests.PODS: "110", requests.STORAGE: "1Pi"}
"""An unknown disk rules out no pod. The pool learns its size from the first machine."""


class ExpectedMachine(NamedTuple):
    """The objects that a machine will have once it has warmed up."""

    node: core.Node
    drivers: CSINode


class _ExpectedEntry(NamedTuple):
    key: Key
    message: object


class _ViewWithMachines:
    """A `StorageView` whose lists also have the objects of expected machines."""

    def __init__(self, cluster: ClusterView, machines: dict[str, ExpectedMachine]) -> None:
        self.get, self.by_index = cluster.get, cluster.by_index
        self._cluster, self._machines = cluster, machines

    def list(self, resource: str, namespace: str = "") -> Sequence[Any]:
        stored = self._cluster.list(resource, namespace)
        if resource not in ("nodes", csi.NODES):
            return stored
        expected = (
            _ExpectedEntry(Key(resource, "", name), node if resource == "nodes" else drivers)
            for name, (node, drivers) in self._machines.items()
        )
        return [*(entry for entry in stored if entry.key.name not in self._machines), *expected]


class CapacityForecast:
    """Places pods by the scheduler's rules. Exhaust `copy` first."""

    def __init__(
        self, cluster: ClusterView, rng: np.random.Generator, now: float, *, packs: bool
    ) -> None:
        self.cluster = cluster
        self.now = now
        self.expected: dict[str, ExpectedMachine] = {}
        self._view = create_view(_ViewWithMachines(cluster, self.expected), packs=packs)
        self.table = self._view.table
        self._rng = rng
        self._models: dict[str, core.Node | None] = {}

    def copy(self, source: NodeTable) -> Iterator[None]:
        """Copy a table node by node. A snapshot of a large one would block the leader."""
        for name in [*source.slots]:
            if name in source.slots and (node := source.nodes[source.slots[name]]):
                self.table.set_node(node)
                for pod, shape in source.on(name).items():
                    self.table.assume(pod, name, shape, source.traits_of(pod))
            yield

    def pending(self, pod: core.Pod, owner: str) -> PendingPod:
        """Return a pod in the scheduler's form."""
        meta, shape = pod.metadata, self._view.shapes.of(pod, owner)
        return PendingPod((meta.namespace, meta.name), meta.uid, shape, traits_of(pod))

    def place(self, pod: PendingPod) -> str:
        """Count a pod on its best node, and return that, or "" if it fits nowhere."""
        place(self._view, [pod], self._rng)
        return self.table.node_of(pod.key)

    def misfit(self, pod: PendingPod, node: str) -> str:
        """Return why a pod does not fit on a node, or else count it there and return ""."""
        pod = self._view.with_traits(pod)
        if place_on(self._view, pod, node, self._rng):
            return ""
        ranking, slot = self._view.rankings.of(pod.shape, self._rng), self.table.slots[node]
        reasons = (
            text for text, slots in ranking.rejections(pod.shape.traits).items() if slot in slots
        )
        return ranking.volume_constraints.obstacle or next(reasons, "it does not fit")

    def expect(self, inventory: PoolInventory, claim: NodeClaim) -> None:
        """Add a claim's machine as it will be, unless its Node already shows that."""
        name = claim.metadata.name
        if claim.status.phase in pools.STARTING:
            machine = self._new_machine(inventory, claim)
        elif (real := self.cluster.get("nodes", "", name)) and self._is_new(real.message):
            machine = self._new_machine(inventory, claim)
            node = copy_of(real.message)
            _add_missing(node, machine.node.status.allocatable)
            if shortfalls.is_starting(node, self.now):
                conditions.set_condition(node.status.conditions, "Ready", "True", self.now)
                node.spec.CopyFrom(machine.node.spec)
            machine = machine._replace(node=node)
        else:
            return
        self.expected[name] = machine
        self.table.set_node(machine.node)
        present = {shape.owner for shape in self.table.on(name).values()}
        if claim.status.phase not in pools.STARTING:
            return
        for daemon in self._daemons:
            runs = daemons.fit(daemon.shape.spec, machine.node) is daemons.DaemonFit.RUNS
            if runs and daemon.shape.owner not in present:
                self.table.assume((daemon.shape.owner, name), name, daemon.shape, daemon.traits)

    def withdraw(self, name: str) -> None:
        """Undo `expect`. Pods that were placed on an existing Node stay counted."""
        del self.expected[name]
        if real := self.cluster.get("nodes", "", name):
            self.table.set_node(real.message)
            return
        for key in [*self.table.on(name)]:
            self.table.forget(key)
        self.table.drop_node(name)

    def _is_new(self, node: core.Node) -> bool:
        return shortfalls.is_warming_up(node, self.now)

    def _new_machine(self, inventory: PoolInventory, claim: NodeClaim) -> ExpectedMachine:
        """Trust a real machine over the spec, or a wrong spec would fill the pool in vain."""
        if inventory.name not in self._models:
            self._models[inventory.name] = shortfalls.model_node(self.cluster, inventory)
        node, pool, model = core.Node(), inventory.pool, self._models[inventory.name]
        labels, is_known = node.metadata.labels, pool.status.templateHash == inventory.template_hash
        node.metadata.name = labels["kubernetes.io/hostname"] = claim.metadata.name
        if is_known and pool.status.architecture:
            labels[ARCHITECTURE] = pool.status.architecture
        apply_claim(node, claim)
        labels.update({"kubernetes.io/os": "linux", ARCHITECTURE: "amd64", **labels})
        conditions.set_condition(node.status.conditions, "Ready", "True", self.now)
        features = model.status.declaredFeatures if model else [volume_fills.FEATURE]
        node.status.declaredFeatures.extend(features)
        if model:
            _add_missing(node, model.status.allocatable)
        if model and not self._is_new(model):
            if not pods_to_move(self.cluster, model.metadata.name):
                node.spec.taints.extend(t for t in model.spec.taints if t not in claim.spec.taints)
            entry = self.cluster.get(csi.NODES, "", model.metadata.name)
            return ExpectedMachine(node, entry.message if entry else CSINode())
        if is_known:
            _add_missing(node, pool.status.allocatable)
        _add_missing(node, pool.spec.allocatable)
        for name in _DEFAULT_AMOUNTS.keys() - set(node.status.allocatable):
            node.status.allocatable.get_or_create(name).string = _DEFAULT_AMOUNTS[name]
        machine = ExpectedMachine(node, copy_of(self._all_drivers))
        if shortfall := shortfalls.remembered(self.cluster, inventory, self.now):
            _subtract(machine, shortfall)
        return machine

    @cached_property
    def _all_drivers(self) -> CSINode:
        result = CSINode()
        result.spec.drivers.extend(shortfalls.all_drivers(self.cluster).values())
        return result

    @cached_property
    def _daemons(self) -> list[PendingPod]:
        return [
            self._daemon_pod(entry)
            for entry in self.cluster.list("daemonsets.apps")
            if not is_template(self.cluster, *entry.key)
        ]

    def _daemon_pod(self, daemon_set: CacheEntry) -> PendingPod:
        template = daemons.build_template(daemon_set.message.spec.template, "")
        pod = core.Pod(metadata=template.metadata, spec=template.spec)
        pod.metadata.namespace = daemon_set.key.namespace
        pending = self.pending(pod, daemon_set.message.metadata.uid)
        # In a template, a limit still stands for a missing request.
        amounts = pending.shape.requests | cost.requested_amounts(pod.spec)
        # Admission may add sidecars and default requests, which only a real pod shows.
        for real in self.cluster.by_index("pods", OWNER, pending.shape.owner)[-1:]:
            amounts |= Counter(amounts) | Counter(cost.requested_amounts(real.message.spec))
        return pending._replace(shape=replace(pending.shape, requests=amounts))


def _subtract(machine: ExpectedMachine, shortfall: NodeShortfall) -> None:
    status = machine.node.status
    for name in shortfall.resources:
        status.allocatable.get_or_create(name).string = "0"
    remove_where(machine.drivers.spec.drivers, lambda driver: driver.name in shortfall.drivers)
    machine.node.spec.taints.extend(shortfall.taints)


def _add_missing(node: core.Node, amounts: Mapping[str, Quantity]) -> None:
    for name, amount in amounts.items():
        if (own := node.status.allocatable.get(name)) is None or own.string == "0":
            node.status.allocatable.get_or_create(name).CopyFrom(amount)
