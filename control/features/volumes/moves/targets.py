"""Chooses a VolumeMove's target by placing its pods on a copy of the scheduler's table."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import readiness
from holdfast.api.objects.storage import claims
from holdfast.control.controllers import file_handovers
from holdfast.control.features.volumes.moves import move_rules
from holdfast.control.features.volumes.moves.move_rules import MoveGroup, UnmovableError
from holdfast.control.scheduler.affinity_terms import traits_of
from holdfast.control.scheduler.placement import (
    PendingPod,
    PlacementView,
    create_view,
    place,
    place_on,
)
from holdfast.control.timeslice import Slices

if TYPE_CHECKING:
    import numpy as np

    from holdfast.api.volumemoves.v1.volumemoves_pb2 import VolumeMove
    from holdfast.control.cache import Cache
    from holdfast.control.scheduler.table import NodeTable

_AWAY_TAINTS = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")


async def choose(cache: Cache, table: NodeTable, rng: np.random.Generator, move: VolumeMove) -> str:
    """Return a node that can take the volumes and their pods. Raises UnmovableError.

    If the move has a target, only that node is considered. While it is not ready, this raises
    ApiError instead, so that a short outage does not discard a long copy.
    """
    group, wanted = (
        move_rules.find_group(cache, move),
        move.status.targetNode or move.spec.targetNode,
    )
    if (node := cache.get("nodes", "", wanted)) and _is_away(node.message):
        raise ApiError(Reason.UNAVAILABLE, f'node "{wanted}" is not ready')
    view = await _view_without_group(cache, table, group, wanted, move.spec.targetStorageClassName)
    pods = [pod for pod in group.pods if readiness.pod_active(pod)] or group.pods
    pods = [file_handovers.untied(cache, pod) for pod in pods]
    # Without a pod, the best node is the one that an unconstrained pod would get.
    pending = [replacement_of(view, pod, group) for pod in pods or [core.Pod()]]
    if not wanted:
        placement = place(view, pending[:1], rng)
        for _, failure in placement.failures:
            raise UnmovableError(
                "no other node can take the volume and its pods (nodes that cannot receive the"
                f" volume count as unschedulable): {failure.message}"
            )
        wanted = view.table.node_of(pending.pop(0).key)
    if not pods:
        return wanted
    for pod in pending:
        if place_on(view, pod, wanted, rng) is None:
            reasons = reasons_on(view, pod, wanted, rng)
            raise UnmovableError(f'pod "{pod.key[1]}" cannot run on node "{wanted}": {reasons}')
    return wanted


def _is_away(node: core.Node) -> bool:
    """Return whether a node is not ready, or still has the taint for that."""
    is_tainted = any(taint.key in _AWAY_TAINTS for taint in node.spec.taints)
    return is_tainted or not readiness.node_ready(node)


async def _view_without_group(
    cache: Cache, table: NodeTable, group: MoveGroup, wanted: str, class_name: str
) -> PlacementView:
    """Return the scheduler's state without the pods. Nodes that are no candidates are cordoned."""
    slices, view = Slices(), create_view(cache)
    leaving = {(pod.metadata.namespace, pod.metadata.name) for pod in group.pods}
    for name in list(table.slots):
        await slices.pause()
        slot = table.slots.get(name)
        if slot is None or (node := table.nodes[slot]) is None:
            continue
        if not wanted and move_rules.target_problem(cache, group, name, class_name):
            node = core.Node(metadata=node.metadata, spec=node.spec, status=node.status)
            node.spec.unschedulable = True
            node.status.ClearField("allocatable")  # A pod may tolerate the cordon.
            node.status.ClearField("capacity")
        view.table.set_node(node)
        for key, shape in table.on(name).items():
            if key not in leaving:
                view.table.assume(key, name, shape, table.traits_of(key))
    return view


def replacement_of(view: PlacementView, original: core.Pod, group: MoveGroup) -> PendingPod:
    """Return a pod's replacement, without the volumes that move or that are created anew."""
    pod = core.Pod(metadata=original.metadata, spec=original.spec)
    pod.spec.ClearField("nodeName")
    del pod.spec.volumes[:]
    for volume in original.spec.volumes:
        is_moved = claims.is_claim(volume) and claims.name_of(original, volume) in group.volumes
        if not is_moved and not volume.volumeSource.HasField("ephemeral"):
            pod.spec.volumes.append(volume)
    key = (pod.metadata.namespace, pod.metadata.name)
    return view.with_traits(PendingPod(key, "", view.shapes.of(pod, ""), traits_of(pod)))


def reasons_on(view: PlacementView, pod: PendingPod, node: str, rng: np.random.Generator) -> str:
    """Return why a pod does not fit on a node."""
    ranking, slot = view.rankings.of(pod.shape, rng), view.table.slots.get(node)
    rejections = ranking.rejections(pod.shape.traits)
    reasons = [reason for reason, slots in rejections.items() if slot in slots]
    return ranking.volume_constraints.obstacle or ", ".join(reasons) or "the node is unknown"
