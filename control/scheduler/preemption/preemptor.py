"""Runs preemption for unschedulable pods: nominates a node for each and deletes the victims.

The scheduler calls it with each batch's failures, and again when a pod's victims are gone.

A shape is a set of scheduling requirements that equal pods share. A time slice is one short,
uninterrupted step of the scheduler. A slot is a node's index in the scheduler's per-node arrays.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import eviction, unreachable
from holdfast.api.objects.conditions import BY_PREEMPTION
from holdfast.api.objects.pods import mirrors
from holdfast.control.cache.indexes import NODE_AT
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.scheduler import filters, volumebinding
from holdfast.control.scheduler.placement import PodBinding, assume_on, place_on
from holdfast.control.scheduler.preemption import candidates
from holdfast.control.scheduler.preemption.candidates import (
    BudgetKey,
    PreemptiblePod,
    PreemptionCandidate,
)
from holdfast.control.scheduler.preemption.nominations import Nomination, Nominations
from holdfast.control.scheduler.ranking import NodeRanking

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.cache import CacheEntry
    from holdfast.control.registry.drafts import RegistryView
    from holdfast.control.scheduler.placement import FitFailure, PendingPod, PlacementView
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import PodKey

SHAPES_MAX = 16
"""The most shapes for which preemption is tried in one time slice (about 300 µs each)."""
CANDIDATES_MAX = 25
"""The most pods of one shape that are nominated in one time slice (about 200 µs each)."""
MOVED_MAX = 16
"""The most nominated pods of one shape that move to another node in one time slice."""
REPLACEMENT_WAIT_S = 60
"""How long a pod that replaces one on an unreachable node must wait before it may preempt.

The node may return, and a preemption cannot be undone. An outage shorter than a minute must not
delete a pod that has not been replaced (promise I11 in docs/ARCHITECTURE.md).
"""


class PreemptionResult(NamedTuple):
    """The result of trying preemption for a batch of failed pods."""

    nominated: list[tuple[Nomination, FitFailure]]
    """The new nominations, each with the reason why its pod did not fit."""
    victims: list[tuple[CacheEntry, str, Intent]]
    """Each victim to delete, with its node and the deletion."""
    ready: list[Nomination]
    """The nominations that have no victim to wait for."""
    failures: list[tuple[PendingPod, FitFailure]]
    """The pods that preemption cannot help."""
    retry: list[PendingPod]
    """The pods to put back into the queue at once."""


class Preemptor:
    """Preempts pods. `view` is the scheduler's placement view, and `objects` is the cache."""

    def __init__(self, view: PlacementView, objects: RegistryView) -> None:
        self.nominations = Nominations()
        self._view = view
        self._objects = objects
        self._budgets: dict[str, list[CacheEntry]] = {}  # by namespace, for one call of `preempt`
        self._allowed: dict[BudgetKey, int] = {}  # how many disruptions each budget allows

    def preempt(
        self, failures: Sequence[tuple[PendingPod, FitFailure]], rng: np.random.Generator
    ) -> PreemptionResult:
        """Find nodes and victims for pods that failed to be placed."""
        result = PreemptionResult([], [], [], [], [])
        self._budgets.clear()
        self._allowed.clear()
        groups: dict[PodShape, list[tuple[PendingPod, FitFailure]]] = {}
        for pod, failure in failures:
            groups.setdefault(pod.shape, []).append((pod, failure))
        tried = 0
        for shape, group in groups.items():
            if not shape.preempts or not self._view.table.priority_usage.below(shape.priority):
                result.failures.extend(group)
            elif tried == SHAPES_MAX:
                result.retry.extend(pod for pod, _ in group)
            else:
                tried += 1
                self._preempt_for_shape(shape, group, rng, result)
        return result

    def waits_until(self, pod: PendingPod, known: dict[str, float]) -> float:
        """Return the time before which the pod must not preempt, in Unix seconds.

        A pod has to wait only if it may replace a pod on an unreachable node (see
        `REPLACEMENT_WAIT_S`). `known` caches the results by the uid of the owner, and is updated.
        """
        shape = pod.shape
        if not shape.preempts or not self._view.table.priority_usage.below(shape.priority):
            return 0.0
        entry = self._objects.get("pods", *pod.key)
        if entry is None or not entry.owner:
            return 0.0
        if entry.owner not in known:
            known[entry.owner] = self._replacing_until(entry.owner)
        return known[entry.owner]

    def _replacing_until(self, owner: str) -> float:
        """Return when an owner's replacement pods may start to preempt, or 0 for at once."""
        siblings = self._objects.by_index("pods", "owner", owner)
        times = (unreachable.replacing_since(sibling.message) for sibling in siblings)
        return min((at + REPLACEMENT_WAIT_S for at in times if at is not None), default=0.0)

    def _preempt_for_shape(
        self,
        shape: PodShape,
        group: list[tuple[PendingPod, FitFailure]],
        rng: np.random.Generator,
        result: PreemptionResult,
    ) -> None:
        """Nominate one pod of a shape per candidate node.

        If there are fewer candidates than pods, the other pods go back into the queue. If there is
        no candidate at all, they fail.
        """
        table = self._view.table
        ranking = self._view.rankings.of(shape, rng)
        if ranking.volume_constraints.obstacle == volumebinding.IN_USE:
            rivals, constraints = volumebinding.constraints_after_preemption(
                self._objects, shape, table.claimed
            )
            ranking = NodeRanking(ranking.shape, table, rng, constraints, rivals)
        hints = [
            slot
            for pod, _ in group[:CANDIDATES_MAX]
            if (slot := self._nominated_slot(pod)) is not None
        ]
        wanted = min(len(group), CANDIDATES_MAX)
        options = candidates.find(
            table, ranking, shape.traits, wanted, self._preemptible, self._allowed, hints
        )
        if not options:
            result.failures.extend(group)
            return
        for (pod, failure), candidate in zip(group, options, strict=False):
            result.nominated.append((self._nominate(pod, candidate, result), failure))
        result.retry.extend(pod for pod, _ in group[len(options) :])

    def _nominated_slot(self, pod: PendingPod) -> int | None:
        """Return the slot of the node that an earlier leader nominated for the pod, or None."""
        entry = self._objects.get("pods", *pod.key)
        name = entry.message.status.nominatedNodeName if entry else ""
        return self._view.table.slots.get(name) if name else None

    def _nominate(
        self, pod: PendingPod, candidate: PreemptionCandidate, result: PreemptionResult
    ) -> Nomination:
        awaited = []
        for victim in candidate.victims:
            nominated_victim = self.withdraw(victim.pod)
            if nominated_victim is not None:
                result.retry.append(nominated_victim)
                continue
            awaited.append(victim.pod)
            if victim.info.leaving:
                continue
            entry = self._objects.get("pods", *victim.pod)
            assert entry is not None
            within_budget = bool(victim.info.budgets) and not victim.violates_budget
            deletion = Intent(
                IntentVerb.DELETE,
                *entry.key,
                uid=entry.message.metadata.uid,
                disruption=BY_PREEMPTION,
                within_budget=within_budget,
            )
            result.victims.append((entry, candidate.node, deletion))
        nomination = Nomination(pod, candidate.node)
        self._view.table.assume(pod.key, candidate.node, pod.shape, pod.traits)
        if awaited:
            self.nominations.add(nomination, awaited)
        else:
            result.ready.append(nomination)
        return nomination

    def withdraw(self, pod: PodKey) -> PendingPod | None:
        """Cancel a pod's nomination and return the pod, or return None if it had none."""
        nomination = self.nominations.remove(pod)
        if nomination is None:
            return None
        self._view.table.forget(pod)
        return nomination.pod

    def bind_nominated(self, nomination: Nomination, rng: np.random.Generator) -> PodBinding | None:
        """Return the binding of a pod whose victims are gone, or None if it still does not fit."""
        if self._fits_as_counted(nomination):
            return PodBinding(nomination.pod, nomination.node)
        self._view.table.forget(nomination.pod.key)
        return place_on(self._view, nomination.pod, nomination.node, rng)

    def _fits_as_counted(self, nomination: Nomination) -> bool:
        """Return whether a nominated pod, which already counts against its node, fits there.

        Returns False for a pod with inter-pod rules, volumes or host ports, which needs the full
        check. This shortcut avoids removing the pod and ranking the node again, which would cost
        about 5% of the time of a whole preemption.
        """
        (key, _, shape, _), name = nomination
        table = self._view.table
        slot = table.slots.get(name)
        if slot is None or shape.traits is not None or shape.needs_volumes or shape.ports:
            return False
        node = table.nodes[slot]
        assert node is not None
        return (
            table.node_of(key) == name
            and all(table.free[table.rows[resource], slot] >= 0 for resource in shape.requests)
            and not filters.static_reason(shape, node, table.node_labels[slot])
        )

    def move(self, rng: np.random.Generator, most: int) -> list[PodBinding]:
        """Bind nominated pods to other nodes that now have room, checking at most `most` shapes."""
        moved = []
        for shape, _ in zip([*self.nominations.shapes], range(most), strict=False):
            ranking = self._view.rankings.of(shape, rng)
            for nomination in self.nominations.of_shape(shape, MOVED_MAX):
                slot = ranking.best(shape.traits)
                node = self._view.table.nodes[slot] if slot >= 0 else None
                if node is None:
                    break
                self.nominations.remove(nomination.pod.key)
                moved.append(assume_on(self._view, ranking, nomination.pod, node.metadata.name))
        return moved

    def _preemptible(self, pod: PodKey) -> PreemptiblePod | None:
        # A nominated pod has not started. An infinite start time makes it the preferred victim.
        if self.nominations.get(pod) is not None:
            return PreemptiblePod(math.inf)
        entry = self._objects.get("pods", *pod)
        if entry is None or not entry.indexed[NODE_AT] or mirrors.is_mirror(entry.message):
            return None  # its binding is in flight, or it is a static pod
        meta = entry.message.metadata
        if meta.HasField("deletionTimestamp"):
            return PreemptiblePod(leaving=True)
        started_at = entry.message.status.startTime.seconds or meta.creationTimestamp.seconds
        return PreemptiblePod(float(started_at), self._budgets_of(entry))

    def _budgets_of(self, entry: CacheEntry) -> tuple[BudgetKey, ...]:
        """Return the disruption budgets that deleting the pod would count against."""
        namespace, pod = entry.key.namespace, entry.message
        budgets = self._budgets.get(namespace)
        if budgets is None:
            budgets = list(self._objects.list(eviction.RESOURCE, namespace))
            self._budgets[namespace] = budgets
            for budget in budgets:
                self._allowed[namespace, budget.key.name] = eviction.allowed(budget.message)
        if not budgets or not eviction.is_protected(pod):
            return ()
        labels = pod.metadata.labels
        return tuple(
            (namespace, budget.key.name)
            for budget in budgets
            if eviction.covers(budget.message, labels)
            and eviction.counts_against(budget.message, pod)
        )
