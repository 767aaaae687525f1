"""The report of `holdfast cost`: what groups of pods request, leave unused and cost.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from holdfast.api.objects import cost, owners, readiness, requests
from holdfast.api.objects.requests import CPU, MEMORY

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.describe.table import Table
    from holdfast.api.rpc.v1.usage_pb2 import Amounts

NONE = "<none>"
_ROUNDING = 1e-9


@dataclass(slots=True)
class CostGroup:
    """The sums over some pods, or over the capacity that no pod requests."""

    pods: int = 0
    requested: Counter[str] = field(default_factory=Counter)
    """In millicores and bytes, like `unused`."""
    unused: Counter[str] = field(default_factory=Counter)
    cost: dict[str, float] = field(default_factory=dict)
    """The amount per hour by currency, like `unused_cost`."""
    unused_cost: dict[str, float] = field(default_factory=dict)

    def add(self, other: CostGroup) -> None:
        """Add another group's sums."""
        self.pods += other.pods
        self.requested.update(other.requested)
        self.unused.update(other.unused)
        for sums, amounts in ((self.cost, other.cost), (self.unused_cost, other.unused_cost)):
            for currency, amount in amounts.items():
                sums[currency] = sums.get(currency, 0.0) + amount


class CostReport:
    """The groups of pods, and the nodes' unrequested capacity."""

    def __init__(self, by: str, nodes: Sequence[core.Node]) -> None:
        """`by` is "namespace", "workload", "node" or "label=KEY"."""
        self.by = by
        self.groups: defaultdict[str, CostGroup] = defaultdict(CostGroup)
        self.unrequested: dict[str, CostGroup] = {}
        """By node. Empty unless the report covers all pods."""
        self.unmeasured_pods = 0
        self.oversold_nodes = 0
        """The number of nodes whose pods together cost more than the node."""
        self.prices = {node.metadata.name: cost.node_rate(node) for node in nodes}
        self._allocatable = {
            node.metadata.name: requests.amounts(node.status.allocatable) for node in nodes
        }
        self._by_node: defaultdict[str, CostGroup] = defaultdict(CostGroup)

    def add_pod(self, pod: core.Pod, usage: Amounts | None) -> None:
        """Add a pod if it occupies a node. Without its usage, nothing of it counts as unused."""
        node = pod.spec.nodeName
        if not node or readiness.pod_finished(pod):
            return
        requested = requests.of_pod(pod)
        used = dict(requested)
        if usage is not None:
            used[CPU] = min(requested[CPU], -(-usage.cpu_micros // 1000))
            used[MEMORY] = min(requested[MEMORY], usage.memory_bytes)
        else:
            self.unmeasured_pods += 1
        group = CostGroup(1, Counter(requested), Counter(requested) - Counter(used))
        if price := self.prices.get(node):
            share, used_share = (
                cost.dominant_share(amounts, self._allocatable[node])
                for amounts in (requested, used)
            )
            group.cost[price.currency] = price.amount_per_hour * share
            group.unused_cost[price.currency] = price.amount_per_hour * (share - used_share)
        self.groups[_group_name(pod, self.by)].add(group)
        self._by_node[node].add(group)

    def add_unrequested(self) -> None:
        """Add what is left of each node. Call it once, after adding all pods of the cluster."""
        for node, allocatable in self._allocatable.items():
            pods = self._by_node[node]
            group = self.unrequested[node] = CostGroup(unused=Counter(allocatable) - pods.requested)
            if price := self.prices[node]:
                rest = price.amount_per_hour - pods.cost.get(price.currency, 0.0)
                self.oversold_nodes += rest < -_ROUNDING
                amount = rest if rest > _ROUNDING else 0.0
                group.cost[price.currency] = group.unused_cost[price.currency] = amount

    def table(self) -> Table:
        """Return the header and rows, with the most expensive group first."""
        header = [self.by.removeprefix("label=").upper(), "PODS", "CPU", "UNUSED-CPU"]
        header += ["MEMORY", "UNUSED-MEMORY", "COST/h", "COST/month", "UNUSED/month"]
        named = self._sorted_groups()
        if self.by == "node":
            named += [(f"{node} <unrequested>", group) for node, group in self.unrequested.items()]
            named.sort(key=lambda item: item[0])
        elif self.unrequested:
            named.append(("<unrequested>", _sum(self.unrequested.values())))
        named.append(("TOTAL", _sum(group for _, group in named)))
        return header, [[name, *_cells(group)] for name, group in named]

    def to_json(self) -> dict[str, Any]:
        """Return the report as a JSON object."""
        return {
            "by": self.by,
            "items": [_to_json(group, name=name) for name, group in self._sorted_groups()],
            "unrequested": [_to_json(group, name=node) for node, group in self.unrequested.items()],
            "total": _to_json(_sum((*self.groups.values(), *self.unrequested.values()))),
        }

    def _sorted_groups(self) -> list[tuple[str, CostGroup]]:
        return sorted(self.groups.items(), key=lambda item: (-sum(item[1].cost.values()), item[0]))


def _group_name(pod: core.Pod, by: str) -> str:
    metadata = pod.metadata
    if by == "namespace":
        return metadata.namespace
    if by == "node":
        return pod.spec.nodeName
    if by != "workload":
        return metadata.labels.get(by.removeprefix("label=")) or NONE
    owner = owners.controller_of(metadata)
    kind, name = (owner.kind, owner.name) if owner else ("Pod", metadata.name)
    suffix = f"-{metadata.labels.get('pod-template-hash', '')}"
    if kind == "ReplicaSet" and name.endswith(suffix):
        kind, name = "Deployment", name.removesuffix(suffix)
    return f"{metadata.namespace}/{kind.lower()}/{name}"


def _sum(groups: Iterable[CostGroup]) -> CostGroup:
    total = CostGroup()
    for group in groups:
        total.add(group)
    return total


def _cells(group: CostGroup) -> list[str]:
    return [
        str(group.pods),
        *(f"{amounts[CPU]}m" for amounts in (group.requested, group.unused)),
        *(f"{amounts[MEMORY] >> 20}Mi" for amounts in (group.requested, group.unused)),
        _money(group.cost, 1),
        _money(group.cost, cost.HOURS_PER_MONTH),
        _money(group.unused_cost, cost.HOURS_PER_MONTH),
    ]


def _money(per_hour: Mapping[str, float], hours: int) -> str:
    parts = (
        cost.format_money(per_hour[currency] * hours, currency) for currency in sorted(per_hour)
    )
    return "+".join(parts) or "-"


def _to_json(group: CostGroup, **fields: str) -> dict[str, Any]:
    def resources(amounts: Counter[str]) -> dict[str, int]:
        return {"cpuMillicores": amounts[CPU], "memoryBytes": amounts[MEMORY]}

    def money(amounts: Mapping[str, float]) -> dict[str, float]:
        return {currency: round(amount, 9) for currency, amount in sorted(amounts.items())}

    return {
        **fields,
        "pods": group.pods,
        "requested": resources(group.requested),
        "unused": resources(group.unused),
        "costPerHour": money(group.cost),
        "unusedCostPerHour": money(group.unused_cost),
    }
