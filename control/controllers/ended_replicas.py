"""Takes the replicas of ended pods away, and keeps the pods of such a Deployment up to date.

The ReplicaSet controller calls `count_ended` before it replaces a pod, and `stop_pods` before it
deletes one. `api.objects.kept_pods` explains why ended pods stay.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import completion, events, kept_pods, owners, readiness
from holdfast.api.objects.release_marks import is_being_released
from holdfast.api.objects.replica_settings import RUN_ONCE, STABLE_HOSTNAMES
from holdfast.api.rollout.status import revision_of
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers import file_handovers
from holdfast.control.controllers.pod_tally import ReplicaState
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import event_about, update_object
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.scale_down import Groups

DEPLOYMENTS = "deployments.apps"
SYNC_WAIT_S = 0.1
_SOURCE = events.EventSource("replicaset-controller")
_MARKS = (completion.COMPLETED, completion.FAILED)


def deployment_of(view: ClusterView, replica_set: ReplicaSet) -> CacheEntry[Deployment] | None:
    """Return the Deployment that owns a ReplicaSet, if any."""
    owner = owners.controller_of(replica_set.metadata)
    entry = view.get(DEPLOYMENTS, replica_set.metadata.namespace, owner.name) if owner else None
    return entry if owner and entry and entry.message.metadata.uid == owner.uid else None


def uncounted(view: ClusterView, replica_set: ReplicaSet, groups: Groups) -> CacheEntry[Pod] | None:
    """Return a pod that has ended by itself, may do so, and has not been counted."""
    finished = [names for group, names in groups.items() if group.state is ReplicaState.FINISHED]
    if not finished:
        return None
    deployment = deployment_of(view, replica_set)
    may_fail = deployment is not None and completion.max_restarts(deployment.message) is not None
    if not (may_fail or completion.may_complete(replica_set.spec.template)):
        return None
    for name in (name for names in finished for name in names):
        pod = view.get("pods", replica_set.metadata.namespace, name)
        is_allowed = pod is not None and (may_fail or pod.message.status.phase == "Succeeded")
        if pod and is_allowed and completion.is_uncounted(pod.message):
            return pod
    return None


def count_ended(
    view: ClusterView, replica_set: CacheEntry[ReplicaSet], groups: Groups, now: float
) -> Decision | None:
    """Return the decision that counts one ended pod, or None if there is none to count yet.

    One commit marks the pod and takes a replica away from the ReplicaSet and its Deployment, so a
    pod counts exactly once, and nothing runs again when the pod is deleted later.

    A failure is not counted during the Deployment's release. The release has to see it, and the
    earlier revision needs the replica in order to serve on (I20).
    """
    if (pod := uncounted(view, replica_set.message, groups)) is None:
        return None
    shrinking: list[CacheEntry] = [replica_set]
    if (deployment := deployment_of(view, replica_set.message)) is not None:
        message = deployment.message
        is_current = revision_of(message) == revision_of(replica_set.message)
        if message.status.observedGeneration < message.metadata.generation:
            return Decision(requeue_at=now + SYNC_WAIT_S)  # It may be about to get a new revision.
        if is_current and pod.message.status.phase == "Failed" and is_being_released(view, message):
            return None
        shrinking += [deployment] * is_current
    failed = completion.failed_container(pod.message)
    once = pod.message.metadata.annotations.get(RUN_ONCE, "").split(",")
    # The other replicas have waited for that container, and each would only run it again.
    count = replica_set.message.spec.replicas if failed and failed.name in once else 1
    actions = [*update_object(pod, _mark_completed).actions]
    for entry in shrinking:
        actions += _remove_replicas(entry, pod.message, count)
    return Decision(actions, requeue_at=now, atomic=True)


def _mark_completed(pod: Pod) -> None:
    pod.metadata.annotations[completion.COMPLETED] = "true"


def _remove_replicas(entry: CacheEntry, pod: Pod, count: int) -> list[WriteAction]:
    failed = completion.failed_container(pod)
    code = failed.state.terminated.exitCode if failed else 0

    def change(workload: Deployment) -> None:
        if not (count_lost := min(count, workload.spec.replicas)):
            return
        failure, annotations = completion.failure_of(workload), workload.metadata.annotations
        workload.spec.replicas -= count_lost
        if entry.key.resource != DEPLOYMENTS:
            return
        for mark in (*_MARKS, kept_pods.KEEP_PODS):
            annotations.pop(mark, None)
        if failed is not None:
            lost = count_lost + (failure.lost if failure else 0)
            failure = completion.ReplicaFailure(pod.metadata.name, failed.name, code, lost, 0)
        if failure is not None:
            failure = failure._replace(replicas=workload.spec.replicas)
            annotations[completion.FAILED] = failure.annotation()
        elif not workload.spec.replicas:
            annotations[completion.COMPLETED] = "true"

    text = f"Pod {pod.metadata.name} exited with {code}, and is not replaced"
    event = event_about(_SOURCE, entry, "ReplicaFailed" if code else "ReplicaCompleted", text)
    return [WriteAction(intent, event) for intent in update_object(entry, change).intents]


def stop_pods(view: ClusterView, replica_set: ReplicaSet) -> list[WriteAction] | None:
    """Return the writes that stop the active pods, or None unless their files are needed again."""
    if replica_set.spec.replicas or (entry := deployment_of(view, replica_set)) is None:
        return None
    deployment = entry.message
    if not (kept_pods.keeps_pods(deployment) or file_handovers.hands_over(replica_set, deployment)):
        return None
    actions: list[WriteAction] = []
    for pod in view.by_index("pods", OWNER, replica_set.metadata.uid):
        if not readiness.pod_active(pod.message):
            continue
        if pod.message.spec.nodeName:
            actions += update_object(pod, kept_pods.mark_stopped).actions
        else:
            actions.append(WriteAction(Intent.deletion_of(pod)))
    return actions


class EndedReplicaController:
    """Passes a Deployment's restart limit on to its pods, and clears up when it starts again."""

    name = "ended-replica-controller"
    interval_s = 0.0

    def __init__(self) -> None:
        self.event_handlers: Mapping[str, EventHandler] = {DEPLOYMENTS: _if_concerned}

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Return the next writes for the Deployment that the key names."""
        entry = view.get(DEPLOYMENTS, key.namespace, key.name)
        if entry is None or entry.is_deleting:
            return NOTHING
        limit = entry.message.metadata.annotations.get(completion.MAX_RESTARTS)
        pods = [*_pods_of(view, entry)]
        active = [pod for pod in pods if readiness.pod_active(pod.message)]
        # The ReplicaSet must first have given the kept pods to new ones.
        staying = sum(not kept_pods.is_stopped(pod.message) for pod in active)
        has_pods = staying >= entry.message.spec.replicas
        has_restarted = has_pods and was_started_again(entry.message)

        def set_limit(pod: Pod) -> None:
            pod.metadata.annotations.pop(completion.MAX_RESTARTS, None)
            if limit is not None:
                pod.metadata.annotations[completion.MAX_RESTARTS] = limit

        is_running = has_pods and entry.message.spec.replicas > 0
        useless = _useless(pods, has_restarted=has_restarted, is_running=is_running)
        actions = [WriteAction(Intent.deletion_of(pod)) for pod in useless]
        actions += (action for pod in active for action in update_object(pod, set_limit).actions)
        if actions:
            return Decision(actions[:WRITES_MAX], requeue_at=now)
        return update_object(entry, _clear_marks) if has_restarted else NOTHING


def _useless(
    pods: Sequence[CacheEntry[Pod]], *, has_restarted: bool, is_running: bool
) -> Iterator[CacheEntry[Pod]]:
    """Yield the kept pods whose files have moved on, or which no new pod has asked for."""
    messages = [pod.message for pod in pods]
    emptied = kept_pods.superseded(filter(kept_pods.has_run, messages))
    wanted = kept_pods.superseded(messages)
    for pod in pods:
        uid = pod.message.metadata.uid
        is_stopped = kept_pods.is_stopped(pod.message)
        is_empty = is_stopped and not kept_pods.has_run(pod.message)
        is_unwanted = (has_restarted or (is_stopped and is_running)) and uid not in wanted
        if kept_pods.is_kept(pod.message) and (uid in emptied or is_empty or is_unwanted):
            yield pod


def was_started_again(deployment: Deployment) -> bool:
    """Return whether a Deployment has replicas again, and still has the marks of its end."""
    is_marked = kept_pods.KEEP_PODS in deployment.metadata.annotations
    has_started = is_marked and not kept_pods.keeps_pods(deployment)
    return has_started or completion.has_stale_marks(deployment)


def _if_concerned(view: ClusterView, update: CacheUpdate[Deployment]) -> tuple[ReconcileKey, ...]:
    if update.new is None:
        return ()
    new = update.new.message
    old_limit = update.old and completion.max_restarts(update.old.message)
    # A Compose service's status changes when one of its pods has become ready or has ended.
    is_service = STABLE_HOSTNAMES in new.metadata.annotations
    has_changed = is_service or old_limit != completion.max_restarts(new)
    return own_key(view, update) if has_changed or was_started_again(new) else ()


def _pods_of(view: ClusterView, deployment: CacheEntry[Deployment]) -> Iterator[CacheEntry[Pod]]:
    for replica_set in view.by_index("replicasets.apps", OWNER, deployment.message.metadata.uid):
        yield from view.by_index("pods", OWNER, replica_set.message.metadata.uid)


def _clear_marks(deployment: Deployment) -> None:
    if completion.has_stale_marks(deployment):
        for mark in _MARKS:
            deployment.metadata.annotations.pop(mark, None)
    if not kept_pods.keeps_pods(deployment):
        deployment.metadata.annotations.pop(kept_pods.KEEP_PODS, None)


REGISTRATION = ControllerRegistration(create=lambda _: EndedReplicaController(), runs_in_plan=False)
