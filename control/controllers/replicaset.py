"""The ReplicaSet and ReplicationController controllers: keep the desired number of identical pods.

A decision creates or deletes at most `WRITES_MAX` pods. The controllers also adopt orphaned pods
that match the selector, release pods that no longer match, and maintain the status. Pod counts come
from the `PodTally`, never from a scan. The tally keeps each owner's pods in groups with the same
state, ready time and labels. `docker_replicas` has all that departs from Kubernetes for the sake of
Compose services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from holdfast.api import kinds, selectors
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import events, labels, last_good, readiness
from holdfast.api.objects.conditions import remove_conditions, set_count
from holdfast.control.controllers import docker_replicas, scale_down, slots
from holdfast.control.controllers.ownership import PodOwner, pod_event_handler
from holdfast.control.controllers.pod_tally import PodTally, ReplicaState
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import status_writes
from holdfast.system.process.backoff import backoff_s

RESOURCE = "replicasets.apps"
HOLD_S = 0.5
"""How often a ReplicaSet that holds its pods back checks whether it still has to."""
INTERVAL_S = 0.025
RETRY_MAX_S = 60.0
"""The longest backoff before failed pods are replaced."""
FINISHED_PODS_MAX = 100
"""How many failed or evicted pods a ReplicaSet keeps for inspection."""
FAILURE = "ReplicaFailure"


class ReplicaCounts(NamedTuple):
    """The pod counts of one ReplicaSet."""

    active: int
    labelled: int
    """Active pods that have all labels of the template."""
    ready: int
    available: int
    terminating: int
    next_available_at: float | None
    """When the next pod becomes available through `minReadySeconds` alone, in Unix seconds."""
    departing: int = 0
    """Active pods that need a replacement."""


class ReplicaSetController:
    """Reconciles either ReplicaSets or ReplicationControllers, depending on `resource`."""

    interval_s = INTERVAL_S
    """The minimum time between two reconciles of one key."""

    def __init__(
        self,
        resource: str = RESOURCE,
        name: str = "replicaset-controller",
        tally: PodTally | None = None,
    ) -> None:
        """Create the controller. `tally` may be shared with other controllers."""
        self.name = name
        self._resource = resource
        self._source = events.EventSource(name)
        self._tally = tally or PodTally()
        # The error of each key's last rejected pod write, which the next reconcile reports.
        self._rejections: dict[ReconcileKey, str] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            resource: own_key,
            "pods": pod_event_handler(self._tally, resource),
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Return the writes that give the ReplicaSet its replicas and an up-to-date status.

        The `departing` pods are on an unreachable node or are being moved to another node. They do
        not count as replicas, and are deleted once their replacements are available. `staying`
        holds the counts without them.
        """
        rejection = self._rejections.pop(key, "")
        entry = view.get(self._resource, key.namespace, key.name)
        if entry is None:
            return NOTHING
        replica_set: apps.ReplicaSet = entry.message
        owner = PodOwner(kinds.by_resource(self._resource), replica_set, self._source)
        groups = self._tally.groups_of(replica_set.metadata.uid)
        if completed := docker_replicas.count_ended(view, entry, groups, now):
            return completed
        selector = selectors.from_message(replica_set.spec.selector)
        counts = count_replicas(groups, replica_set, now)
        groups, departing = scale_down.split_off_replaced(groups)
        staying = count_replicas(groups, replica_set, now) if departing else counts
        # Departing pods and their replacements can be ready at the same time. Cap the counts in the
        # status at the desired number, so that this surplus does not get other pods deleted.
        if departing:
            desired = replica_set.spec.replicas
            capped = min(counts.ready, desired), min(counts.available, desired)
            counts = counts._replace(ready=capped[0], available=capped[1], departing=len(departing))
        actions: list[WriteAction] = []
        needs_more = False
        if not replica_set.metadata.HasField("deletionTimestamp"):
            actions += owner.claim_pods(view, self._tally, selector)
            backoff_until = 0.0
            if replica_set.spec.replicas > staying.active:
                backoff_until = _next_creation_at(view, replica_set, groups, now)
            if now < backoff_until:
                actions += status_writes(
                    self._resource, replica_set, compute_status(replica_set, counts, rejection, now)
                )
                return Decision(
                    actions, min(backoff_until, counts.next_available_at or backoff_until)
                )
            if not actions:  # adopted and released pods count from the next reconcile
                deletable_count = len(departing) - max(
                    0, replica_set.spec.replicas - staying.available
                )
                if deletable_count > 0:
                    names = departing[: min(deletable_count, WRITES_MAX - 1)]
                    actions = [owner.delete_pod(view, name) for name in names]
                else:
                    actions, needs_more = self._manage_replicas(view, owner, groups, staying)
                actions = _with_on_failure(actions, partial(self._record_rejection, key))
                old = _old_finished_pods(view, replica_set, groups)[: WRITES_MAX - 1 - len(actions)]
                actions += [owner.delete_pod(view, name) for name in old]
        actions += status_writes(
            self._resource, replica_set, compute_status(replica_set, counts, rejection, now)
        )
        requeue_at = now if needs_more else counts.next_available_at
        return Decision(actions, requeue_at)

    def _record_rejection(self, key: ReconcileKey, message: str) -> None:
        self._rejections[key] = message

    def _manage_replicas(
        self, view: ClusterView, owner: PodOwner, groups: scale_down.Groups, counts: ReplicaCounts
    ) -> tuple[list[WriteAction], bool]:
        """Return one batch of creations or deletions, and whether more are needed."""
        replica_set = owner.message
        missing = replica_set.spec.replicas - counts.active
        if missing > 0 and not accepts_new_objects(view, replica_set.metadata.namespace):
            return [], False
        batch_size = min(abs(missing), WRITES_MAX - 1)  # leave room for the status write
        if missing > 0:
            batch_size = owner.creations_max(batch_size)
            template = last_good.pod_template(replica_set.spec.template, replica_set)
            each = docker_replicas.pod_templates(view, replica_set, template, groups, batch_size)
            if each is None:
                return owner.create_pods(template, batch_size), batch_size < missing
            if claims := [*slots.claim_creations(view, replica_set, each)]:
                return claims[: WRITES_MAX - 1], True
            return [owner.create_pods(own, 1)[0] for own in each], len(each) < missing
        if missing == 0:
            return [], False
        if (stops := docker_replicas.halt_pods(view, replica_set)) is not None:
            return stops[:batch_size], batch_size < len(stops)
        namespace = replica_set.metadata.namespace
        chosen = docker_replicas.slot_victims(view, replica_set, groups)[:batch_size]
        chosen = chosen or scale_down.choose_victims(
            groups, batch_size, _pod_getter(view, namespace)
        )
        return [owner.delete_pod(view, name) for name in chosen], batch_size < -missing


def _old_finished_pods(
    view: ClusterView, replica_set: apps.ReplicaSet, groups: scale_down.Groups
) -> list[str]:
    """Return the names of the oldest pods beyond FINISHED_PODS_MAX, except those that stay."""
    finished = [names for group, names in groups.items() if group.state is ReplicaState.FINISHED]
    if sum(map(len, finished)) <= FINISHED_PODS_MAX:
        return []
    namespace = replica_set.metadata.namespace
    by_age = sorted(
        (pod.message.metadata.creationTimestamp.seconds, name)
        for names in finished
        for name in names
        if (pod := view.get("pods", namespace, name))
        and not pod.is_deleting
        and not docker_replicas.must_stay(pod.message)
    )
    return [name for _, name in by_age[:-FINISHED_PODS_MAX]]


def _with_on_failure(
    actions: list[WriteAction], on_failure: Callable[[str], None]
) -> list[WriteAction]:
    """Return the actions with a callback. The creations of a batch remain one shared object."""
    if actions and all(action is actions[0] for action in actions):
        return [replace(actions[0], on_failure=on_failure)] * len(actions)
    return [replace(action, on_failure=on_failure) for action in actions]


def _next_creation_at(
    view: ClusterView, replica_set: apps.ReplicaSet, groups: scale_down.Groups, now: float
) -> float:
    if docker_replicas.holds_new_pods(view, replica_set, groups, now):
        return now + HOLD_S
    return retry_at(view, replica_set.metadata.namespace, groups)


def retry_at(view: ClusterView, namespace: str, groups: scale_down.Groups) -> float:
    """Return when the ReplicaSet may create its next pod, in Unix seconds.

    The delay grows with the number of failed pods. It is measured from the creation of the newest
    one, so only pods that failed right away (such as those that a node rejects) cause a wait.
    Without this backoff a ReplicaSet could fill the cluster with failed pods.
    """
    failed = [names for group, names in groups.items() if group.state is ReplicaState.FINISHED]
    if sum(map(len, failed)) < 2:
        return 0.0
    created = [
        pod.message.metadata.creationTimestamp.seconds
        for names in failed
        for name in names
        if (pod := view.get("pods", namespace, name)) and not docker_replicas.must_stay(pod.message)
    ]
    return max(created) + backoff_s(len(created), 0.25, RETRY_MAX_S) if len(created) > 1 else 0.0


def count_replicas(
    groups: scale_down.Groups, replica_set: apps.ReplicaSet, now: float
) -> ReplicaCounts:
    """Count the pods. A pod is available once it has been ready for `spec.minReadySeconds`."""
    active = labelled = ready = available = terminating = 0
    next_at: float | None = None
    template_labels = frozenset(labels.pairs(replica_set.spec.template.metadata.labels))
    min_ready_s = replica_set.spec.minReadySeconds
    for group, names in groups.items():
        if group.state is ReplicaState.TERMINATING:
            terminating += len(names)
        if not group.active:
            continue
        active += len(names)
        if template_labels.issubset(group.labels):
            labelled += len(names)
        if group.state is ReplicaState.READY:
            ready += len(names)
            available_at = group.ready_since + min_ready_s
            if not min_ready_s or available_at <= now:
                available += len(names)
            else:
                next_at = available_at if next_at is None else min(next_at, available_at)
    return ReplicaCounts(active, labelled, ready, available, terminating, next_at)


def compute_status(
    replica_set: apps.ReplicaSet, counts: ReplicaCounts, rejection: str, now: float
) -> apps.ReplicaSetStatus:
    """Return the status for these counts. `rejection` is the error of the last pod write, or ""."""
    status = copy_of(replica_set.status)
    set_count(status, "replicas", counts.active)
    status.observedGeneration = replica_set.metadata.generation
    set_count(status, "fullyLabeledReplicas", counts.labelled)
    set_count(status, "readyReplicas", counts.ready)
    set_count(status, "availableReplicas", counts.available)
    if isinstance(status, apps.ReplicaSetStatus):
        # Set even if it is 0, because an unset field means that terminating pods were not counted.
        status.terminatingReplicas = counts.terminating
    missing = replica_set.spec.replicas - counts.active + counts.departing
    _set_failure_condition(status, missing, rejection, now)
    return status


def _set_failure_condition(
    status: apps.ReplicaSetStatus, missing: int, rejection: str, now: float
) -> None:
    """Set ReplicaFailure after a rejected write, and remove it when the pod count is right."""
    if not missing:
        remove_conditions(status.conditions, [FAILURE])
    elif rejection:
        reason = "FailedCreate" if missing > 0 else "FailedDelete"
        existing = readiness.condition(status.conditions, FAILURE)
        if existing is None or existing.reason != reason:  # the message may differ on every attempt
            readiness.set_condition(status.conditions, FAILURE, "True", now, reason, rejection)


def _pod_getter(view: ClusterView, namespace: str) -> Callable[[str], core.Pod | None]:
    def pod_of(name: str) -> core.Pod | None:
        entry = view.get("pods", namespace, name)
        return entry.message if entry else None

    return pod_of


REGISTRATION = ControllerRegistration(
    create=lambda context: ReplicaSetController(tally=context.tally), runs_in_plan=True, order=50
)


REPLICATION_CONTROLLER_REGISTRATION = ControllerRegistration(
    create=lambda context: ReplicaSetController(
        "replicationcontrollers", "replication-controller", context.tally
    ),
    runs_in_plan=True,
    order=60,
)
