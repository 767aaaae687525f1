"""Takes a replica away from a ReplicaSet and its Deployment for each pod that has completed.

The ReplicaSet controller calls this before it replaces pods. One commit marks the pod and lowers
both counts, so a pod counts exactly once, and nothing runs again when the pod is deleted later.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects import completion, events, owners
from holdfast.api.rollout.status import revision_of
from holdfast.control.controllers.pod_tally import ReplicaGroup, ReplicaState
from holdfast.control.controllers.reconcile import ClusterView, Decision, WriteAction
from holdfast.control.controllers.updates import (
    event_about,
    update_object,
)

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry

RETRY_S = 0.1
_SOURCE = events.EventSource("replicaset-controller")


def count_completion(
    view: ClusterView,
    replica_set: CacheEntry,
    groups: Mapping[ReplicaGroup, Mapping[str, None]],
    now: float,
) -> Decision | None:
    """Return the decision that counts one completed pod, or None if all are counted."""
    if not completion.may_complete(replica_set.message.spec.template):
        return None
    namespace = replica_set.key.namespace
    finished = (
        view.get("pods", namespace, name)
        for group, names in groups.items()
        if group.state is ReplicaState.FINISHED
        for name in names
    )
    pod = next((entry for entry in finished if entry and _is_uncounted(entry.message)), None)
    if pod is None:
        return None
    actions = [*update_object(pod, _mark).actions, *_remove_replica(replica_set, pod)]
    owner = owners.controller_of(replica_set.message.metadata)
    deployment = view.get("deployments.apps", namespace, owner.name) if owner else None
    if deployment is not None and deployment.message.metadata.uid == replica_set.owner:
        message = deployment.message
        if message.status.observedGeneration < message.metadata.generation:
            return Decision(requeue_at=now + RETRY_S)  # It may be about to get a new revision.
        if revision_of(message) == revision_of(replica_set.message):
            actions += _remove_replica(deployment, pod)
    return Decision(actions, requeue_at=now, atomic=True)


def _is_uncounted(pod: core.Pod) -> bool:
    # A server that is evicted or deleted can exit with 0 too, and must be replaced.
    return (
        pod.status.phase == "Succeeded"
        and not pod.metadata.HasField("deletionTimestamp")
        and completion.COMPLETED not in pod.metadata.annotations
    )


def _mark(message: core.Pod | apps.ReplicaSet | apps.Deployment) -> None:
    message.metadata.annotations[completion.COMPLETED] = "true"


def _remove_replica(entry: CacheEntry, pod: CacheEntry) -> list[WriteAction]:
    def change(workload: apps.ReplicaSet | apps.Deployment) -> None:
        if workload.spec.replicas == 1:
            _mark(workload)
        workload.spec.replicas = max(0, workload.spec.replicas - 1)

    text = f"Pod {pod.key.name} exited with 0, so it is not replaced"
    event = event_about(_SOURCE, entry, "ReplicaCompleted", text)
    return [WriteAction(intent, event) for intent in update_object(entry, change).intents]
