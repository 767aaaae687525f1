"""The check before `holdfast drain`: finds the pods whose replacements would have no node.

It cordons the nodes on a copy of the scheduler's table, and places the pods' replacements there by
the scheduler's own rules, highest priority first.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import remove_where
from holdfast.api.objects import readiness
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.controllers import file_handovers
from holdfast.control.planning import snippets
from holdfast.control.planning.trials import copy_table
from holdfast.control.scheduler import intents
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import PendingPod, PlacementView, create_view, place
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    import numpy as np

    from holdfast.control.cache import Cache, CacheEntry
    from holdfast.control.scheduler.table import NodeTable, PodKey


async def find_stranded(
    cache: Cache,
    table: NodeTable,
    rng: np.random.Generator,
    nodes: Sequence[str],
    pods: Sequence[PodKey],
) -> wire.DrainReply:
    """Return the pods among `pods` whose replacements would find no node, counted by workload.

    `Slices.pause` yields to the event loop whenever this task has used up its time slice.
    """
    slices, view = Slices(), create_view(cache)
    for _ in copy_table(table, view.table):
        await slices.pause()
    for name in nodes:
        if (entry := cache.get("nodes", "", name)) is not None:
            cordoned: core.Node = entry.copy_message()
            cordoned.spec.unschedulable = True
            view.table.set_node(cordoned)
    replaced: list[tuple[PendingPod, CacheEntry]] = []
    for key in pods:
        await slices.pause()
        view.table.forget(key)
        entry = cache.get("pods", *key)
        if entry is not None and is_replaced(entry):
            replaced.append((replacement_of(cache, view, entry), entry))
    stranded: Counter[tuple[str, str, str, str]] = Counter()
    for pending, entry in sorted(replaced, key=lambda pair: -pair[0].shape.priority):
        await slices.pause()
        for _, failure in place(view, [pending], rng).failures:
            owner = snippets.top_owner(cache, entry.message)
            stranded[owner.kind.resource, entry.key.namespace, owner.name, failure.message] += 1
    reply = wire.DrainReply()
    for (resource, namespace, name, reason), count in sorted(stranded.items()):
        reply.stranded.add(
            resource=resource, namespace=namespace, name=name, pods=count, reason=reason
        )
    return reply


def is_replaced(entry: CacheEntry) -> bool:
    """Return whether the pod will get a replacement that this scheduler places."""
    pod: core.Pod = entry.message
    return bool(entry.owner) and readiness.pod_active(pod) and not intents.skip_reason(pod)


def replacement_of(cache: Cache, view: PlacementView, entry: CacheEntry) -> PendingPod:
    """Return the pod's replacement. It gets new ephemeral volumes, so they do not constrain it."""
    pod = core.Pod(
        metadata=entry.message.metadata, spec=file_handovers.untied(cache, entry.message).spec
    )
    remove_where(pod.spec.volumes, lambda volume: volume.volumeSource.HasField("ephemeral"))
    return PendingPod(entry.key[1:], "", view.shapes.of(pod, entry.owner), traits_of(pod))
