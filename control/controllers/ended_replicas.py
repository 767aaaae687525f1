"""Keeps the pods of a Deployment in step with its run state (`api.objects.run_states`).

It passes the restart limit on to them, and deletes the kept pods that are no longer needed.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import readiness, run_states
from holdfast.api.objects.replica_settings import STABLE_HOSTNAMES
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers.docker_replicas import RESTART_KEYS, restart_settings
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
from holdfast.control.controllers.updates import update_object
from holdfast.control.registry.intents import Intent
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.cache import CacheEntry, CacheUpdate

DEPLOYMENTS = "deployments.apps"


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
        settings = restart_settings(entry.message)
        pods = [*_pods_of(view, entry)]
        active = [pod for pod in pods if readiness.pod_active(pod.message)]
        # The ReplicaSet must first have given the kept pods to new ones.
        staying = sum(not run_states.is_halted(pod.message) for pod in active)
        has_pods = staying >= entry.message.spec.replicas
        has_restarted = has_pods and run_states.was_started_again(entry.message)

        def set_limit(pod: Pod) -> None:
            for name in RESTART_KEYS:
                pod.metadata.annotations.pop(name, None)
            pod.metadata.annotations.update(settings)

        is_running = has_pods and entry.message.spec.replicas > 0
        useless = _useless(pods, has_restarted=has_restarted, is_running=is_running)
        actions = [WriteAction(Intent.deletion_of(pod)) for pod in useless]
        actions += (action for pod in active for action in update_object(pod, set_limit).actions)
        if actions:
            return Decision(actions[:WRITES_MAX], requeue_at=now)
        if not has_restarted:
            return NOTHING
        state, layout = (
            run_states.cleared(entry.message),
            run_states.workload_layout(formats.in_view(view)),
        )
        return update_object(entry, lambda copy: run_states.store(copy, state, layout))


def _useless(
    pods: Sequence[CacheEntry[Pod]], *, has_restarted: bool, is_running: bool
) -> Iterator[CacheEntry[Pod]]:
    """Yield the kept pods whose files have moved on, or which no new pod has asked for."""
    messages = [pod.message for pod in pods]
    emptied = run_states.superseded(filter(run_states.has_run, messages))
    wanted = run_states.superseded(messages)
    for pod in pods:
        uid = pod.message.metadata.uid
        is_halted = run_states.is_halted(pod.message)
        is_empty = is_halted and not run_states.has_run(pod.message)
        is_unwanted = (has_restarted or (is_halted and is_running)) and uid not in wanted
        if run_states.is_kept(pod.message) and (uid in emptied or is_empty or is_unwanted):
            yield pod


def _if_concerned(view: ClusterView, update: CacheUpdate[Deployment]) -> tuple[ReconcileKey, ...]:
    if update.new is None:
        return ()
    new = update.new.message
    old_settings = restart_settings(update.old.message) if update.old else {}
    # A Compose service's status changes when one of its pods has become ready or has ended.
    is_service = STABLE_HOSTNAMES in new.metadata.annotations
    has_changed = is_service or old_settings != restart_settings(new)
    return own_key(view, update) if has_changed or run_states.was_started_again(new) else ()


def _pods_of(view: ClusterView, deployment: CacheEntry[Deployment]) -> Iterator[CacheEntry[Pod]]:
    for replica_set in view.by_index("replicasets.apps", OWNER, deployment.message.metadata.uid):
        yield from view.by_index("pods", OWNER, replica_set.message.metadata.uid)


REGISTRATION = ControllerRegistration(create=lambda _: EndedReplicaController(), runs_in_plan=False)
