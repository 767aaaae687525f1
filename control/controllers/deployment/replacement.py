"""Replaces some pods of one ReplicaSet, within the bounds of a rolling update.

That is needed when a revision is pinned to its last good configuration, or the pin ends.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from holdfast.api.objects import readiness
from holdfast.api.objects.labels import LEAVING
from holdfast.control.controllers.pod_tally import ready_since
from holdfast.control.controllers.reconcile import ClusterView, WriteAction
from holdfast.control.controllers.updates import update_object
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.controllers.deployment.sizes import DesiredScale


def replace_pods(
    view: ClusterView,
    replica_set: apps.ReplicaSet,
    names: Collection[str],
    desired: DesiredScale | None,
    now: float,
) -> list[WriteAction]:
    """Return the next writes that replace the named pods.

    `desired` is None while other ReplicaSets use up the bounds. Only unready pods go then.
    """
    owned = view.by_index("pods", "owner", replica_set.metadata.uid)
    active = [pod for pod in owned if readiness.pod_active(pod.message)]
    staying = [pod for pod in active if pod.message.metadata.labels.get(LEAVING) != "true"]
    deletable = surge = 0
    if desired is not None:
        ready_by = now - replica_set.spec.minReadySeconds
        available = sum(0 <= ready_since(pod.message) <= ready_by for pod in active)
        deletable = min(available, desired.replicas) - desired.available_min
        surge = desired.surge - (len(active) - len(staying))
    actions: list[WriteAction] = []
    for pod in (pod for pod in active if pod.key.name in names):
        is_ready = readiness.pod_ready(pod.message)
        if not is_ready or deletable > 0:
            deletable -= is_ready
            actions.append(WriteAction(Intent.deletion_of(pod)))
        elif surge > 0 and (writes := update_object(pod, _mark_leaving).actions):
            surge -= 1
            actions += writes
    return actions


def _mark_leaving(pod: core.Pod) -> None:
    pod.metadata.labels[LEAVING] = "true"
