"""Predicts how long each pod of a node would be missing if that node were lost now.

The rules of the node lifecycle controller say when a pod gets a replacement. The scheduler's rules
say whether that finds a node, on a copy of its table in which all of the lost node's pods compete
for the room that is left. Preemption and new machines of a node pool are not counted on.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import taints
from holdfast.api.objects.storage import fencing
from holdfast.control.cache.indexes import NODE
from holdfast.control.controllers import tainteviction
from holdfast.control.controllers.failover import NodeFailover
from holdfast.control.controllers.tainteviction import DefaultTolerations, UnreachableFate
from holdfast.control.planning import drains
from holdfast.control.planning.trials import copy_table
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import PendingPod, create_view, place
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    import numpy as np

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.scheduler.table import NodeTable, PodKey


class AbsenceReason(StrEnum):
    """What decides when a lost pod's replacement starts."""

    REPLACEMENT = "Replacement"
    """It starts at once."""
    FAILOVER = "Failover"
    """It waits until the old pod can no longer write."""
    EVICTION = "Eviction"
    """It waits for the end of the old pod's toleration, because they must not run together."""
    LOCAL_VOLUME = "LocalVolume"
    NO_OTHER_MACHINE = "NoOtherMachine"
    """No other node fits."""
    NOT_REPLACED = "NotReplaced"
    """The old pod stays until its node returns, or is declared out of service."""


class PodAbsence(NamedTuple):
    """What the loss of its node does to a pod."""

    reason: AbsenceReason
    seconds: float = math.inf
    """From when the node counts as unreachable until the replacement starts. It may be infinite."""


class LossForecast:
    """Answers for one node after the other. Call `load` first, which costs a copy of the table."""

    def __init__(
        self, cache: Cache, rng: np.random.Generator, tolerations: DefaultTolerations
    ) -> None:
        self._cache, self._rng, self._tolerations = cache, rng, tolerations
        self._view, self._slices = create_view(cache), Slices()

    async def load(self, table: NodeTable) -> None:
        """Copy the scheduler's table."""
        for _ in copy_table(table, self._view.table):
            await self._slices.pause()

    async def without(
        self, name: str, wanted: Collection[PodKey], future: Mapping[PodKey, core.Pod]
    ) -> dict[PodKey, PodAbsence]:
        """Return the absence of the `wanted` pods of a node, and of `future` ones that need it.

        A future pod does not exist yet, as that of a CronJob. Among pods of equal priority, the
        wanted ones are placed last, so that a prediction errs on the bad side.
        """
        table = self._view.table
        if (slot := table.slots.get(name)) is None or (node := table.nodes[slot]) is None:
            return {}
        present = [(key, shape, table.traits_of(key)) for key, shape in table.on(name).items()]
        for key, _, _ in present:
            table.forget(key)
        table.drop_node(name)
        found = await self._absences(node, wanted)
        for key, pod in future.items():
            await self._slices.pause()
            if not self._fits(PendingPod(key, "", self._view.shapes.of(pod, ""), traits_of(pod))):
                found[key] = self._stranded(pod)
            table.forget(key)
        for entry in self._cache.by_index("pods", NODE, name):
            table.forget(entry.key[1:])
        table.set_node(node)
        for key, shape, traits in present:
            table.forget(key)
            table.assume(key, name, shape, traits)
        return found

    async def _absences(
        self, node: core.Node, wanted: Collection[PodKey]
    ) -> dict[PodKey, PodAbsence]:
        """Place the replacements of a node's pods, and leave them in the table."""
        lost, cache = _as_unreachable(node), self._cache
        entries = [*filter(drains.is_replaced, cache.by_index("pods", NODE, node.metadata.name))]
        entries.sort(key=lambda each: (-each.message.spec.priority, each.key[1:] in wanted))
        fates: dict[CacheEntry[core.Pod], UnreachableFate] = {}
        for entry in entries:
            await self._slices.pause()
            fate = tainteviction.unreachable_fate(cache, entry.message, lost)
            replacement = drains.replacement_of(cache, self._view, entry)
            if fate is UnreachableFate.PINNED or self._fits(replacement):
                fates[entry] = fate
        at_once = {e.message.metadata.uid for e in fates if fates[e] is UnreachableFate.REPLACED}
        failover = NodeFailover(cache, lost, self._tolerations, at_once)
        return {
            entry.key[1:]: self._absence(entry.message, fates[entry], lost, failover)
            if entry in fates
            else self._stranded(entry.message)
            for entry in entries
            if entry.key[1:] in wanted
        }

    def _fits(self, pod: PendingPod) -> bool:
        return not place(self._view, [pod], self._rng).failures

    def _has_local_volume(self, pod: core.Pod) -> bool:
        return fencing.is_node_bound(tainteviction.claimed_volumes(self._cache, pod))

    def _stranded(self, pod: core.Pod) -> PodAbsence:
        if self._has_local_volume(pod):
            return PodAbsence(AbsenceReason.LOCAL_VOLUME)
        return PodAbsence(AbsenceReason.NO_OTHER_MACHINE)

    def _absence(
        self, pod: core.Pod, fate: UnreachableFate, lost: core.Node, failover: NodeFailover
    ) -> PodAbsence:
        """Return the absence of a pod that stays, or whose replacement has a node."""
        if self._has_local_volume(pod):
            return PodAbsence(AbsenceReason.LOCAL_VOLUME)
        if fate is UnreachableFate.REPLACED:
            return PodAbsence(AbsenceReason.REPLACEMENT, 0.0)
        if fate is UnreachableFate.SELF_FENCED:
            return PodAbsence(AbsenceReason.FAILOVER, fencing.FENCED_AFTER_S)
        if fate is UnreachableFate.FAILED_OVER and (user := failover.users.get(pod.metadata.uid)):
            reason, seconds = AbsenceReason.FAILOVER, failover.last_to_leave(user).keeps_until
        else:
            due_at = tainteviction.due_at(pod, lost, fate, self._tolerations)
            reason, seconds = AbsenceReason.EVICTION, math.inf if due_at is None else due_at
        return PodAbsence(reason if seconds < math.inf else AbsenceReason.NOT_REPLACED, seconds)


def _as_unreachable(node: core.Node) -> core.Node:
    """Return a node that was lost at the time 0, so that deadlines are durations."""
    lost = type(node)(metadata=node.metadata, status=node.status)
    lost.spec.taints.add(key=taints.UNREACHABLE, effect=taints.NO_EXECUTE).timeAdded.SetInParent()
    return lost
