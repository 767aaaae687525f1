"""What the pods of an objective's workloads cost, and how many more its limit allows.

The scheduler does not know prices, so a pod that has no node yet counts at the highest price that a
pod of its revision has had. A pod that lands on a still dearer node can exceed the limit, until the
next reconcile removes a pod.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import cost, readiness
from holdfast.control.cache.indexes import OWNER
from holdfast.control.features.objectives.inventory import REPLICA_SETS

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView


class PodPrices(NamedTuple):
    """The hourly prices of one workload's pods that are on a node."""

    amounts: tuple[float, ...] = ()
    """Highest first. A pod on a node without a price costs 0."""
    currencies: frozenset[str] = frozenset()
    unpriced: int = 0
    """The number of pods on nodes without a price."""
    highest: float = 0.0
    """The price that is assumed for a new pod."""

    def total(self, replicas: int) -> float:
        """Return the most that this many replicas cost."""
        return sum(self.amounts[:replicas]) + max(0, replicas - len(self.amounts)) * self.highest

    def affordable(self, amount: float) -> float:
        """Return the most replicas that an hourly amount pays for, which may be infinite."""
        amount += 1e-9  # so that three pods at 0.1 fit into 0.3
        for count, price in enumerate(self.amounts):
            amount -= price
            if amount < 0 and price:
                return count
        return len(self.amounts) + amount // self.highest if self.highest else math.inf


def price_pods(view: ClusterView, workload: CacheEntry, highest_before: float) -> PodPrices:
    """Return the prices of a workload's active pods."""
    owners = [workload, *view.by_index(REPLICA_SETS, OWNER, workload.message.metadata.uid)]
    rates = [
        cost.pod_rate(pod.message.spec, node.message)
        for owner in owners
        for pod in view.by_index("pods", OWNER, owner.message.metadata.uid)
        if readiness.pod_active(pod.message)
        and (node := view.get("nodes", "", pod.message.spec.nodeName))
    ]
    amounts = sorted((rate.amount_per_hour if rate else 0.0 for rate in rates), reverse=True)
    currencies = frozenset(rate.currency for rate in rates if rate)
    return PodPrices(tuple(amounts), currencies, rates.count(None), max([highest_before, *amounts]))


def changes_prices(update: CacheUpdate) -> bool:
    """Return whether the update of a node changes what the pods on it cost."""
    if update.old is None or update.new is None:
        return False
    old, new = update.old.message, update.new.message
    price = cost.node_rate(new)
    return price != cost.node_rate(old) or (
        price is not None and old.status.allocatable != new.status.allocatable
    )
