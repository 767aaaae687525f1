"""Slows a rolling update down as its `UpdatePace` asks, in the manner of Swarm's updates.

A rollout is a rollback if it leads to an older ReplicaSet than one that still has pods. That is so
whoever has asked for it: a failed release, `app undo` or `rollout undo`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.messages import copy_of
from holdfast.api.objects import readiness, replica_timing, surge
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers import slots
from holdfast.control.controllers.deployment import sizes
from holdfast.control.controllers.pod_tally import ready_since

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

_INT_MAX = 2**31 - 1


class RolloutLimits(NamedTuple):
    """What holds a rolling update back at this moment. The defaults hold nothing back."""

    resumes_at: float | None = None
    """The end of the present delay, before which no further replacement begins."""
    new_pods_max: int = _INT_MAX
    """How many new pods there is room for beside the old ones that may still run."""


def apply(
    view: ClusterView,
    deployment: Deployment,
    new: CacheEntry[ReplicaSet] | None,
    old_sets: Sequence[CacheEntry[ReplicaSet]],
    now: float,
) -> tuple[Deployment, RolloutLimits]:
    """Return a Deployment with the strategy and the deadline that apply now, and its limits."""
    pace = replica_timing.update_pace(deployment.metadata.annotations)
    if pace is None or deployment.spec.strategy.type == "Recreate":
        return deployment, RolloutLimits()
    running = {old: sum(slots.may_run(view, pod) for pod in _pods(view, old)) for old in old_sets}
    if not (leaving := [old for old in old_sets if old.message.spec.replicas or running[old]]):
        return deployment, RolloutLimits()
    spec, delay_s = (deployment := copy_of(deployment)).spec, pace.delay_s
    if new is not None and any(old.created > new.created for old in leaving):
        delay_s = pace.rollback_delay_s
        if pace.rollback_pods:
            stops_first = pace.rollback_stops_first or not surge.may_surge(deployment)
            surge.set_bounds(spec.strategy, pace.rollback_pods, stops_first=stops_first)
    waits_s = delay_s + spec.template.spec.terminationGracePeriodSeconds
    spec.progressDeadlineSeconds = min(spec.progressDeadlineSeconds + waits_s, _INT_MAX)
    limits = RolloutLimits()
    if not surge.may_surge(deployment):
        limits = limits._replace(new_pods_max=spec.replicas - sum(running.values()))
    if new is not None and delay_s and any(old.message.spec.replicas for old in leaving):
        ready = (ready_since(pod) for pod in _pods(view, new) if readiness.pod_active(pod))
        # The time at which a pod became ready is rounded down.
        if now < (resumes_at := max(ready, default=0) + 1 + delay_s):
            limits = limits._replace(resumes_at=resumes_at)
    return deployment, limits


def step(
    limits: RolloutLimits,
    desired: sizes.DesiredScale,
    new: sizes.ReplicaSetSize,
    old_sets: Sequence[sizes.ReplicaSetSize],
) -> sizes.Sizes:
    """Return one step of a rolling update within its limits.

    During a delay, the replacements that have begun are still completed.
    """
    if limits.resumes_at is not None:
        desired = sizes.DesiredScale(desired.replicas, 0, 0)
    wanted = sizes.rolling_update_step(desired, new, old_sets)
    if wanted.get(new.name, 0) > (allowed := max(new.replicas, limits.new_pods_max)):
        return {new.name: allowed} if allowed > new.replicas else {}
    return wanted


def _pods(view: ClusterView, replica_set: CacheEntry[ReplicaSet]) -> list[Pod]:
    return [each.message for each in view.by_index("pods", OWNER, replica_set.message.metadata.uid)]
