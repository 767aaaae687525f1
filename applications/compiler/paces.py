"""Compile how many pods of a service are replaced at a time, and when they are restarted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects import replica_timing, surge
from holdfast.api.objects.replica_timing import RestartTiming, UpdatePace
from holdfast.applications.model import descriptions, slots
from holdfast.applications.model.descriptions import START_FIRST, STOP_FIRST

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.applications.compiler.context import PodDraft

_ALL = 1_000_000
"""Stands for all pods. The number of replicas can be added to it in 32 bits."""


def set_pace(pod: PodDraft, deployment: Deployment) -> None:
    """Refine a strategy that says only whether an old and a new pod may run together."""
    service, update, strategy = pod.service, pod.service.update, deployment.spec.strategy
    has_slots = slots.kind_of(service) is not None
    is_limited = bool(service.placement.maxPerNode) and descriptions.replicas_of(service) > 1
    is_stated = update.HasField("parallelism") or update.HasField("rollbackPace")
    if not (has_slots or is_limited or is_stated or update.delaySeconds):
        return
    stops_first = strategy.type == "Recreate" or (
        (has_slots or is_limited) and not _prefers_overlap(pod)
    )
    if stops_first and update.rollbackPace.order == START_FIRST:
        pod.warn("deploy.rollback_config.order", "ignored: the service stops first in updates too")
    pods = update.parallelism if update.HasField("parallelism") else 1
    if stops_first and not (pods and _has_several(pod)):
        strategy.Clear()
        strategy.type = "Recreate"
        return
    if _has_several(pod):  # For one pod, the Deployment controller may yet decide the order.
        surge.set_bounds(strategy, pods or _ALL, stops_first=stops_first)
    rollback = update.rollbackPace
    pace = UpdatePace(
        delay_s=update.delaySeconds,
        rollback_delay_s=rollback.delaySeconds,
        rollback_pods=(rollback.parallelism or _ALL) if update.HasField("rollbackPace") else 0,
        rollback_stops_first=rollback.order == STOP_FIRST,
    )
    deployment.metadata.annotations[replica_timing.UPDATE_PACE] = replica_timing.encode(pace)


def _prefers_overlap(pod: PodDraft) -> bool:
    """Return whether a slot or a node may have two pods for a moment, so that no request waits."""
    if pod.service.update.order:
        return pod.service.update.order == START_FIRST
    has_own_volumes = slots.patterns_of(pod.compilation.spec, pod.service)
    return descriptions.is_served(pod.service) and not has_own_volumes


def _has_several(pod: PodDraft) -> bool:
    scaled = pod.compilation.facts.replicas.get(pod.container.name, 0)
    return slots.is_global(pod.service) or max(descriptions.replicas_of(pod.service), scaled) > 1


def restart_annotations(pod: PodDraft) -> dict[str, str]:
    """Return the annotation that has a service's `restart`, if that says anything."""
    restart = pod.service.restart
    timing = RestartTiming(restart.delaySeconds, restart.windowSeconds, restart.afterSuccess)
    return {replica_timing.RESTART_TIMING: replica_timing.encode(timing)} if any(timing) else {}
