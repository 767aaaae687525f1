"""Chooses the node and the victims for a preemption.

The search starts with the lowest priorities that free enough resources, and with the nodes that are
closest to having enough free. On each node, all pods of lower priority are removed hypothetically,
and as many as possible are put back (reprieved), the most important first. The cheapest node wins,
by the criteria of Kubernetes' plugin: fewest disruption budget violations, then the lowest victim
priorities, the fewest victims and the most recent start times.

A shape is a set of scheduling requirements that equal pods share. A pod's traits are the namespace
and labels that affinity rules match. A slot is a node's index in the scheduler's per-node arrays.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

if TYPE_CHECKING:
    from holdfast.control.scheduler.affinity_terms import PodTraits
    from holdfast.control.scheduler.ranking import NodeRanking
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import NodeTable, PodKey

EXTRA_NODES = 16
"""How many nodes are evaluated in addition to one for each pod that needs room."""
AFFINITY_NODES_MAX = 4
"""How many nodes are evaluated for a pod with inter-pod rules.

The limit is low because evaluating one node for such a pod takes several passes over all nodes.
"""
PRIORITY_OFFSET = 1 << 31
"""Added to each priority so that another victim always raises the cost, as in Kubernetes."""

BudgetKey = tuple[str, str]
"""The namespace and name of a PodDisruptionBudget."""


class PreemptiblePod(NamedTuple):
    """What preemption needs to know about a pod that may become a victim."""

    since: float = 0.0
    """When the pod started, in Unix seconds."""
    budgets: tuple[BudgetKey, ...] = ()
    """The budgets that its deletion would count against."""
    leaving: bool = False
    """Whether it is already terminating."""


PreemptibleLookup = Callable[["PodKey"], PreemptiblePod | None]
"""Looks up a pod in the node table, and returns None if it cannot be preempted at the moment."""


class PreemptionVictim(NamedTuple):
    """A pod that must be deleted to make room."""

    pod: PodKey
    info: PreemptiblePod
    violates_budget: bool = False


class PreemptionCandidate(NamedTuple):
    """A node, and the victims without which the pod fits there."""

    node: str
    victims: tuple[PreemptionVictim, ...]


class _PotentialVictim(NamedTuple):
    """A pod of lower priority on the node that is being evaluated."""

    pod: PodKey
    who: PreemptiblePod
    """The pod's start time and disruption budgets, and whether it is terminating."""
    shape: PodShape


Cost = tuple[int, int, int, int, float]
"""The sort key of a candidate, where lower is better.

It holds the number of budget violations, the highest victim priority, the sum of the victims'
priorities, the number of victims, and the negated earliest start time among the victims of the
highest priority.
"""


def find(
    table: NodeTable,
    ranking: NodeRanking,
    traits: PodTraits | None,
    pod_count: int,
    lookup_victim: PreemptibleLookup,
    allowed: dict[BudgetKey, int],
    hints: Iterable[int] = (),
) -> list[PreemptionCandidate]:
    """Return candidates, on different nodes, for up to `pod_count` pods of the ranking's shape.

    Pass the pod's `traits` if inter-pod rules apply to it, which limits the result to one
    candidate. `lookup_victim` looks up a potential victim. `allowed` holds the disruptions allowed
    by each victim's budgets, and is decremented for the chosen victims. The slots in `hints` are
    evaluated in addition to the shortlisted ones, if preemption can help there.
    """
    evaluator = _Evaluator(table, ranking, traits, lookup_victim, allowed)
    # The priorities below that of the preempting pod, lowest first.
    levels = table.priority_usage.below(ranking.shape.priority)
    for level in levels:
        heap = []
        for slot in _shortlist(evaluator, level, pod_count, hints):
            candidate = evaluator.select_victims(slot)
            if candidate is not None:
                heap.append((_cost(table, candidate), slot, candidate))
        heapq.heapify(heap)
        best_violations = heap[0][0][0] if heap else 1
        # If even the best candidate violates a budget, try the next priority level, whose pods may
        # not be covered by a budget. At the last level, accept the violation.
        if not best_violations or (heap and level == levels[-1]):
            return list(
                _cheapest_candidates(evaluator, heap, 1 if traits is not None else pod_count)
            )
    return []


def _cheapest_candidates(
    evaluator: _Evaluator, heap: list[tuple[Cost, int, PreemptionCandidate]], pod_count: int
) -> Iterator[PreemptionCandidate]:
    """Yield the cheapest candidates, re-evaluating any whose budgets an earlier one has used."""
    spent: set[BudgetKey] = set()
    while heap and pod_count:
        cost, slot, candidate = heapq.heappop(heap)
        budgets = {budget_key for victim in candidate.victims for budget_key in victim.info.budgets}
        if not budgets.isdisjoint(spent):
            reselected = evaluator.select_victims(slot)
            if reselected is None:
                continue
            new_cost = _cost(evaluator.table, reselected)
            if new_cost > cost:
                heapq.heappush(heap, (new_cost, slot, reselected))
                continue
            candidate = reselected
        for victim in candidate.victims:
            for budget in victim.info.budgets:
                evaluator.allowed[budget] -= 1
                spent.add(budget)
        pod_count -= 1
        yield candidate


def _shortlist(
    evaluator: _Evaluator, level: int, pod_count: int, hints: Iterable[int]
) -> list[int]:
    """Return the slots of the nodes worth evaluating, and those in `hints` that are eligible.

    A node is eligible if removing its pods with a priority up to `level` would free enough. Of
    those, the ones with the smallest resource shortfall are chosen.
    """
    table, ranking, traits = evaluator.table, evaluator.ranking, evaluator.traits
    rows, slots = table.free.shape
    eligible = ranking.preemption_candidates(traits)
    lower_usage = table.priority_usage.held_up_to(level, rows, slots)
    shortfall = np.zeros(slots)
    for resource, amount in ranking.shape.requests.items():
        row = table.rows.get(resource)
        if row is None:
            return []
        eligible &= table.free[row] + lower_usage[row] >= amount
        missing = np.maximum(amount - table.free[row], 0)
        shortfall += missing / np.maximum(table.offered[row], 1)
    shortlist = np.flatnonzero(eligible)
    limit = AFFINITY_NODES_MAX if traits is not None else pod_count + EXTRA_NODES
    if len(shortlist) > limit:
        shortlist = shortlist[np.argpartition(shortfall[shortlist], limit)[:limit]]
    hinted = [slot for slot in hints if eligible[slot]]
    return list(dict.fromkeys([*hinted, *map(int, shortlist)]))


class _Evaluator(NamedTuple):
    """Selects the victims on a node for one shape."""

    table: NodeTable
    ranking: NodeRanking
    traits: PodTraits | None
    known: PreemptibleLookup
    """Looks up a potential victim."""
    allowed: dict[BudgetKey, int]
    """The disruptions that each PodDisruptionBudget still allows."""

    def select_victims(self, slot: int) -> PreemptionCandidate | None:
        """Return a node's candidate, or None if removing all lower-priority pods is not enough."""
        table, shape = self.table, self.ranking.shape
        node = table.nodes[slot]
        assert node is not None
        name = node.metadata.name
        lower_pods = [
            _PotentialVictim(pod, info, pod_shape)
            for pod, pod_shape in table.on(name).items()
            if pod_shape.priority < shape.priority and (info := self.known(pod)) is not None
        ]
        rivals = self.ranking.rivals
        if rivals and not rivals <= {lower.pod for lower in lower_pods}:
            return None
        lower_pods.sort(key=lambda lower: (-lower.shape.priority, lower.who.since))
        violating = _violating_budgets(lower_pods, self.allowed)
        # Reprieve first the pods that a budget protects, and last those that are already
        # terminating.
        lower_pods.sort(key=lambda lower: (lower.who.leaving, lower.pod not in violating))
        if self.traits is None:
            victims = _victims_by_resources(table, shape, slot, lower_pods, rivals)
        else:
            victims = _victims_by_trial(table, self.ranking, self.traits, slot, lower_pods)
        if victims is None:
            return None
        return PreemptionCandidate(
            name,
            tuple(
                PreemptionVictim(victim.pod, victim.who, victim.pod in violating)
                for victim in victims
            ),
        )


def _violating_budgets(
    lower_pods: list[_PotentialVictim], allowed: Mapping[BudgetKey, int]
) -> set[PodKey]:
    """Return the pods whose deletion would violate a budget if all were deleted in this order."""
    violating: set[PodKey] = set()
    spent: dict[BudgetKey, int] = {}
    for lower in lower_pods:
        if lower.who.leaving:
            continue
        for budget in lower.who.budgets:
            spent[budget] = spent.get(budget, 0) + 1
            if spent[budget] > allowed[budget]:
                violating.add(lower.pod)
    return violating


def _victims_by_resources(
    table: NodeTable,
    shape: PodShape,
    slot: int,
    lower_pods: list[_PotentialVictim],
    rivals: Set[PodKey],
) -> list[_PotentialVictim] | None:
    """Return the victims if only resources and host ports matter, or None if none suffice."""
    spare = {}
    for resource, amount in shape.requests.items():
        free = int(table.free[table.rows[resource], slot])
        freed = sum(lower.shape.requests.get(resource, 0) for lower in lower_pods)
        spare[resource] = free + freed - amount
        if spare[resource] < 0:
            return None
    clashing = set(rivals)
    if shape.ports:
        clashing |= {
            pod
            for pod, used_ports in table.ports.get(slot, {}).items()
            if any(port.clashes(other) for port in shape.ports for other in used_ports)
        }
        if not clashing <= {lower.pod for lower in lower_pods}:
            return None
    victims = []
    for lower in lower_pods:
        needs = lower.shape.requests
        if lower.pod in clashing or any(
            needs.get(resource_name, 0) > spare_amount
            for resource_name, spare_amount in spare.items()
        ):
            victims.append(lower)
        else:
            for resource in spare:
                spare[resource] -= needs.get(resource, 0)
    return victims


def _victims_by_trial(
    table: NodeTable,
    ranking: NodeRanking,
    traits: PodTraits,
    slot: int,
    lower_pods: list[_PotentialVictim],
) -> list[_PotentialVictim] | None:
    """Return the victims for a pod with inter-pod rules, or None if none suffice.

    This removes pods from the table to test the fit, and restores them before it returns.
    """
    node = table.node_of(lower_pods[0].pod) if lower_pods else ""
    pods_with_traits = [(lower, table.traits_of(lower.pod)) for lower in lower_pods]
    for lower in lower_pods:
        table.forget(lower.pod)
    victims = []
    try:
        if not ranking.fits(slot, traits):
            return None
        for lower, pod_traits in pods_with_traits:
            table.assume(lower.pod, node, lower.shape, pod_traits)
            if lower.pod in ranking.rivals or not ranking.fits(slot, traits):
                table.forget(lower.pod)
                victims.append(lower)
    finally:
        for lower, pod_traits in pods_with_traits:
            table.assume(lower.pod, node, lower.shape, pod_traits)
    return victims


def _cost(table: NodeTable, candidate: PreemptionCandidate) -> Cost:
    """Return a sort key for a candidate. Lower is better."""
    evicted = [victim for victim in candidate.victims if not victim.info.leaving]
    if not evicted:
        return 0, -PRIORITY_OFFSET, 0, 0, 0.0
    node_pods = table.on(candidate.node)
    priorities = [node_pods[victim.pod].priority for victim in evicted]
    highest = max(priorities)
    earliest_start = min(
        v.info.since for v, p in zip(evicted, priorities, strict=True) if p == highest
    )
    violations = sum(victim.violates_budget for victim in evicted)
    return (
        violations,
        highest,
        sum(p + PRIORITY_OFFSET for p in priorities),
        len(evicted),
        -earliest_start,
    )
