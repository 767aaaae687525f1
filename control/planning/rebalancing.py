"""Computes the pod moves with which `holdfast rebalance` evens out the load of the nodes.

It works on a copy of the scheduler's node table, and yields to the event loop between time slices
(`Slices`).

Only pods that can move safely qualify: ready pods without node-local data, whose ReplicaSet has all
replicas available. The caller gives them the label `LEAVING`, which makes their ReplicaSet create a
replacement and then delete them. The replacement is ready first, so no disruption budget is used.
"""

from __future__ import annotations

from collections.abc import Container, Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects import lone_pods, owners, readiness
from holdfast.api.objects.labels import LEAVING
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.controllers import file_handovers, tainteviction
from holdfast.control.planning import moves
from holdfast.control.planning.trials import copy_table
from holdfast.control.scheduler.placement import PlacementView
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    import numpy as np

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import Cache
    from holdfast.control.planning.why import Readable
    from holdfast.control.scheduler.shapes import PodShape
    from holdfast.control.scheduler.table import NodeTable, PodKey

MOVES_MAX = 500
SETS = "replicasets.apps"
SAFE = "cluster-autoscaler.kubernetes.io/safe-to-evict"
"""The annotation that prevents moving a pod if it is "false"."""


async def plan_moves(
    cache: Cache,
    table: NodeTable,
    rng: np.random.Generator,
    max_moves: int,
    readable: Readable,
    excluded: Container[PodKey] = (),
) -> wire.MovesReply:
    """Return up to `max_moves` moves, or up to `MOVES_MAX` if `max_moves` is 0.

    `readable` returns whether the caller may read a namespace. Pods in other namespaces are not
    moved, and neither are those in `excluded`.
    """
    slices = Slices()
    view = PlacementView(namespace_labels=lambda namespace: _labels(cache, namespace))
    for _ in copy_table(table, view.table):
        await slices.pause()

    def movable(pod: PodKey, shape: PodShape) -> bool:
        if pod in excluded or shape.needs_volumes:
            return False
        return readable(pod[0]) and _is_safe_to_move(cache, pod)

    reply = wire.MovesReply()
    before = moves.loads(view.table)
    for move in moves.find(view, movable, rng):
        await slices.pause()
        if move is not None:
            (namespace, pod), source, target = move
            reply.moves.add(namespace=namespace, pod=pod, source=source, target=target)
            if len(reply.moves) == min(max_moves or MOVES_MAX, MOVES_MAX):
                break
    after = moves.loads(view.table)
    for name, slot in sorted(view.table.slots.items()):
        if before[slot] != after[slot]:
            percent_before = round(100 * float(before[slot]))
            percent_after = round(100 * float(after[slot]))
            reply.nodes.add(name=name, before=percent_before, after=percent_after)
    return reply


def _labels(cache: Cache, namespace: str) -> Mapping[str, str]:
    entry = cache.get("namespaces", "", namespace)
    return dict(entry.message.metadata.labels) if entry else {}


def _is_safe_to_move(cache: Cache, key: PodKey) -> bool:
    entry = cache.get("pods", *key)
    if entry is None:
        return False
    pod: core.Pod = entry.message
    if pod.metadata.annotations.get(SAFE) == "false" or LEAVING in pod.metadata.labels:
        return False
    if not (readiness.pod_active(pod) and readiness.pod_ready(pod)):
        return False
    sources = [volume.volumeSource for volume in pod.spec.volumes]
    if any(volume.HasField("emptyDir") or volume.HasField("hostPath") for volume in sources):
        return False
    if tainteviction.overlap_risk(cache, pod):
        return False
    owner = owners.controller_of(pod.metadata)
    replica_set = None if owner is None else cache.get(SETS, key[0], owner.name)
    if replica_set is None or replica_set.message.metadata.uid != entry.owner:
        return False
    deployment = file_handovers.deployment_of(cache, replica_set.message)
    if deployment is not None and lone_pods.runs_alone(deployment.message, pod):
        return False
    wanted, status = replica_set.message.spec.replicas, replica_set.message.status
    return bool(wanted == status.replicas == status.availableReplicas)
