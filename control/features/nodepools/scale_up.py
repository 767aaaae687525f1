"""Decides which machines to order, for the leader and for `holdfast plan` alike.

Waiting pods are placed on the existing and the ordered machines, the most important and largest
first. A pod that is left gets a machine of the cheapest pool on which it fits and that may grow.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.nodepools import pools
from holdfast.api.objects import conditions, readiness
from holdfast.api.objects.requests import CPU, MEMORY
from holdfast.control.features.nodepools import holds
from holdfast.control.features.nodepools.inventory import OBSTACLES, PoolInventory, serial_of
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.scheduler import intents
from holdfast.system.text.phrases import join_first

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.nodepools.v1.nodepools_pb2 import NodeClaim
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.nodepools.forecast import CapacityForecast
    from holdfast.control.scheduler.placement import PendingPod
    from holdfast.control.scheduler.table import PodKey

DELAY_S = 3
"""How long a pod must have been unschedulable, because room is often about to become free."""
ORDERS_MAX = 50
"""The most machines that one pool orders in one commit. The others follow in the next round."""
_POOLS_NAMED = 5

_Rejections = dict[str, str]
"""By the name of a pool, why a pod does not fit on its machines, or an obstacle to its growth."""


def needs_machine(pod: Pod, now: float) -> bool:
    """Return whether the scheduler has found no node for a pod, even by preemption."""
    scheduled = conditions.condition(pod.status.conditions, "PodScheduled")
    return (
        scheduled is not None
        and scheduled.reason == "Unschedulable"
        and scheduled.lastTransitionTime.seconds + DELAY_S <= now
        and readiness.pod_active(pod)
        and not (pod.status.nominatedNodeName or intents.skip_reason(pod))
        and not holds.belongs_to_node(pod)
    )


class ScaleUpPlanner:
    """One decision. Exhaust `run`, and then read the results. `inventories` are cheapest first."""

    def __init__(self, forecast: CapacityForecast, inventories: Sequence[PoolInventory]) -> None:
        self._forecast = forecast
        self._inventories = inventories
        self._orders: dict[str, list[NodeClaim]] = {each.name: [] for each in inventories}
        self._rejected: dict[PodKey, _Rejections] = {}
        self._rejected_shapes: dict[object, _Rejections] = {}
        self._helped: dict[PodKey, str] = {}  # the pool of each pod's future machine

    def run(self, waiting: Iterable[CacheEntry[Pod]]) -> Iterator[None]:
        """Decide for the pods that need a machine, and yield whenever the caller may pause."""
        forecast = self._forecast
        for inventory in self._inventories:
            staying, orders = inventory.staying(), self._orders[inventory.name]
            for entry in staying:
                forecast.expect(inventory, entry.message)
                yield
            for _ in range(inventory.pool.spec.minSize - len(staying)):
                if not inventory.growth_obstacle(len(orders) + 1):
                    self._order(inventory, "the pool is below its minimum size")
                yield
        units: defaultdict[tuple[PodKey, bool], list[PendingPod]] = defaultdict(list)
        for pod in waiting:
            pending, group = forecast.pending(pod.message, pod.owner), intents.group_of(pod.message)
            if not forecast.table.node_of(pending.key):
                units[group or pending.key, bool(group)].append(pending)
            yield
        for (key, is_group), pods in sorted(units.items(), key=lambda unit: _rank(unit[1][0])):
            yield from self._place_group(key, pods) if is_group else map(self._place, pods)

    def writes(self, inventory: PoolInventory) -> list[Intent]:
        """Return one atomic commit, which fails if the pool has changed since the decision."""
        pool, orders = inventory.entry.copy_message(), self._orders[inventory.name][:ORDERS_MAX]
        status, reasons = pool.status, [each[inventory.name] for each in self._rejected.values()]
        misfits = [reason for reason in reasons if reason not in OBSTACLES]
        conditions.set_count(status, "blockedPods", len(reasons) - len(misfits))
        conditions.set_count(status, "unfitPods", len(misfits))
        status.ClearField("unfitReason")
        if misfits:
            status.unfitReason = min(misfits)
        if orders:
            status.serial = serial_of(orders[-1].metadata.name)
            status.size += len(orders)
        if pool == inventory.pool:
            return []
        creations = (Intent(IntentVerb.CREATE, pools.CLAIMS, "", "", claim) for claim in orders)
        return [Intent.update_of(inventory.entry, pool, "status"), *creations]

    def explanations(self) -> Iterator[tuple[PodKey, str, str]]:
        """Yield each pod, with the reason and the message of an Event that its owner may read."""
        for key, name in self._helped.items():
            yield key, pools.TRIGGERED, f"nodepool/{name} is starting a machine for it"
        for key, rejections in self._rejected.items():
            texts = [f"{name} ({OBSTACLES.get(text, text)})" for name, text in rejections.items()]
            message = f"no node pool adds a machine for it: {join_first(texts, _POOLS_NAMED)}"
            yield key, pools.NOT_TRIGGERED, message

    def _place(self, pod: PendingPod) -> None:
        forecast, shape = self._forecast, (pod.shape, pod.traits)
        rejections = self._rejected_shapes.get(shape)
        if not rejections and not forecast.place(pod):
            rejections = self._order_for(pod)
        if rejections:
            self._rejected[pod.key] = self._rejected_shapes[shape] = rejections
        elif machine := forecast.expected.get(forecast.table.node_of(pod.key)):
            self._helped[pod.key] = machine.node.metadata.labels.get(pools.POOL_LABEL, "")

    def _place_group(self, key: PodKey, pods: list[PendingPod]) -> Iterator[None]:
        """Order nothing for a gang that would still be too small to start."""
        cluster, table = self._forecast.cluster, self._forecast.table
        sizes = {name: len(orders) for name, orders in self._orders.items()}
        yield from map(self._place, pods)
        placed = 0
        for entry in cluster.list("pods", key[0]):
            placed += bool(table.node_of(entry.key[1:])) and intents.group_of(entry.message) == key
            yield
        group = cluster.get(intents.GROUPS, *key)
        if group and placed >= intents.min_count(group.message):
            return
        incomplete = dict.fromkeys(sizes, "the pod's group is incomplete")
        rejections = next(filter(None, (self._rejected.get(pod.key) for pod in pods)), incomplete)
        for pod in pods:
            table.forget(pod.key)
            self._helped.pop(pod.key, None)
            self._rejected[pod.key] = rejections
        for name, size in sizes.items():
            while len(self._orders[name]) > size:
                self._cancel_order(name)
        self._rejected_shapes.clear()

    def _order_for(self, pod: PendingPod) -> _Rejections:
        """Place a pod on a new machine, or return why no pool has one."""
        rejections = {}
        for inventory in self._inventories:
            name = self._order(inventory, f"the pod {'/'.join(pod.key)} fits on no node")
            count = len(self._orders[inventory.name])
            if not (reason := self._forecast.misfit(pod, name) or inventory.growth_obstacle(count)):
                return {}
            rejections[inventory.name] = reason
            self._cancel_order(inventory.name)
        return rejections

    def _order(self, inventory: PoolInventory, message: str) -> str:
        forecast, orders = self._forecast, self._orders[inventory.name]
        status = inventory.pool.status
        serial = serial_of(orders[-1].metadata.name) if orders else status.serial
        while True:
            name = inventory.machine_name(serial := serial + 1)
            if not (forecast.cluster.get("nodes", "", name) or name in status.unknownMachines):
                break
        orders.append(claim := inventory.new_claim(name, forecast.now))
        claim.status.message = message
        forecast.expect(inventory, claim)
        return name

    def _cancel_order(self, pool: str) -> None:
        self._forecast.withdraw(self._orders[pool].pop().metadata.name)


def _rank(pod: PendingPod) -> tuple[int, int, int, PodKey]:
    amounts = pod.shape.requests
    return -pod.shape.priority, -amounts.get(CPU, 0), -amounts.get(MEMORY, 0), pod.key
