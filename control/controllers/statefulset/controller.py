"""Reconciles a StatefulSet: its revisions, its pods and claims, and its status.

A member is the pod with one ordinal, together with its claims. The tally (`PodTally`) is the index
of pods by owner that the workload controllers share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from holdfast.api import kinds, selectors
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import events, last_good, readiness
from holdfast.api.objects.conditions import set_count
from holdfast.api.objects.storage.claims import CLAIMS, used_by
from holdfast.control.controllers import history
from holdfast.control.controllers.ownership import PodOwner, pod_event_handler
from holdfast.control.controllers.pod_tally import PodTally, ready_since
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
from holdfast.control.controllers.registration import ControllerRegistration, registered
from holdfast.control.controllers.statefulset import members, rollout
from holdfast.control.controllers.statefulset.rollout import StatefulSetSnapshot
from holdfast.control.controllers.supervision import (
    RevisionedWorkload,
    Supervision,
    effective_workload,
    set_rollout_condition,
)
from holdfast.control.controllers.updates import status_writes
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.control.cache import CacheUpdate
    from holdfast.control.controllers.history import RevisionHistory
    from holdfast.control.sessions.request_metrics import FinishedRequests

RESOURCE = "statefulsets.apps"
KIND = "StatefulSet"
SOURCE = events.EventSource("statefulset-controller")
CREATIONS_MAX = 50
"""The most pods created in one decision, each with its claims."""


class StatefulSetController:
    """Reconciles StatefulSets.

    Between reconciles it keeps only its indexes of pods and revisions, and supervised rollouts.
    """

    name = "statefulset-controller"
    interval_s = 0.0

    def __init__(self, tally: PodTally | None = None) -> None:
        """Create the controller. `tally` may be shared with other controllers."""
        self._tally = tally or PodTally()
        self._revisions = history.RevisionAdopter(KIND, RESOURCE)
        self._supervisor = registered().create_supervisor(SOURCE)
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: own_key,
            history.RESOURCE: self._revisions.changed,
            "pods": self._supervisor.with_pod_changes(pod_event_handler(self._tally, RESOURCE)),
            CLAIMS: _claim_gone,
        }

    def observe_requests(
        self, _view: ClusterView, finished: FinishedRequests
    ) -> Iterable[ReconcileKey]:
        """Count the requests of workloads whose rollouts are supervised."""
        return self._supervisor.observe_requests(finished)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step towards the desired members."""
        entry = view.get(RESOURCE, key.namespace, key.name)
        if entry is None or entry.message.metadata.HasField("deletionTimestamp"):
            self._supervisor.forget(key)
            return NOTHING
        stateful_set: apps.StatefulSet | None = effective_workload(entry.message)
        if stateful_set is None:
            return NOTHING
        owner = PodOwner(kinds.by_resource(RESOURCE), stateful_set, SOURCE)
        if actions := self._revisions.adoptions(
            view, owner, partial(_is_revision_name_of, stateful_set)
        ):
            return Decision(actions)
        revisions, actions = history.sync_revisions(view, owner)
        if actions:
            return Decision(actions)
        selector = selectors.from_message(stateful_set.spec.selector)
        is_member = lambda name: members.ordinal(stateful_set, name) >= 0  # noqa: E731
        if actions := owner.claim_pods(view, self._tally, selector, is_member, finished=True):
            return Decision(actions)
        workload = RevisionedWorkload(entry, *revisions, stateful_set.spec.replicas)
        supervision = self._supervisor.supervise(view, workload, now)
        return supervision.decision or _sync_members(view, owner, revisions, supervision, now)


def _sync_members(
    view: ClusterView,
    owner: PodOwner,
    revisions: RevisionHistory,
    supervision: Supervision,
    now: float,
) -> Decision:
    """Create and delete members, prune the history and update the status."""
    assert revisions.current is not None
    stateful_set: apps.StatefulSet = owner.message
    snapshot = _take_snapshot(view, stateful_set, revisions.current.key.name, now)
    snapshot = snapshot._replace(is_waiting=supervision.is_waiting, outdated=supervision.outdated)
    if supervision.stable is not None and supervision.new_pods is not None:
        stable = supervision.stable.key.name
        snapshot = snapshot._replace(stable=stable, new_pods=supervision.new_pods)
    actions = _update_claim_owners(view, snapshot)
    if not actions:
        steps = rollout.next_steps(snapshot)
        actions = [owner.delete_pod(view, pod.metadata.name) for pod in steps.delete[:WRITES_MAX]]
        if accepts_new_objects(view, stateful_set.metadata.namespace):
            for ordinal in steps.create[: owner.creations_max(CREATIONS_MAX)]:
                actions += _create_member(view, owner, snapshot, revisions, ordinal)
            actions += _missing_claims(view, owner, snapshot)
    used = {pod.metadata.labels.get(history.LABEL) or "" for pod in snapshot.pods.values()}
    status = compute_status(snapshot)
    set_rollout_condition(status, supervision.condition, now)
    live_revisions = used | {status.currentRevision}
    unused = [
        old
        for old in revisions.olds
        if old.key.name not in live_revisions and old is not supervision.stable
    ]
    history_limit = stateful_set.spec.revisionHistoryLimit
    actions += history.prune(revisions._replace(olds=unused), (), history_limit)
    return Decision(
        [*actions[: WRITES_MAX - 1], *status_writes(RESOURCE, stateful_set, status)],
        supervision.earliest(_next_available_at(snapshot)),
    )


def compute_status(snapshot: StatefulSetSnapshot) -> apps.StatefulSetStatus:
    """Return the StatefulSet's status.

    The update revision becomes the current revision once all members have it and are ready.
    """
    stateful_set = snapshot.stateful_set
    status = copy_of(stateful_set.status)
    status.observedGeneration = stateful_set.metadata.generation
    status.updateRevision = snapshot.revision
    status.currentRevision = snapshot.current or snapshot.revision
    active = {n: pod for n, pod in snapshot.pods.items() if not rollout.is_terminating(pod)}
    ready = [n for n, pod in active.items() if readiness.pod_ready(pod)]
    revisions = [
        pod.metadata.labels.get(history.LABEL)
        for pod in active.values()
        if pod.metadata.name not in snapshot.outdated
    ]
    updated = revisions.count(snapshot.revision)
    is_updated = updated == len(ready) == stateful_set.spec.replicas == len(snapshot.pods)
    if is_updated and not snapshot.stable:
        status.currentRevision = snapshot.revision
    for field, value in (
        ("replicas", len(snapshot.pods)),
        ("readyReplicas", len(ready)),
        ("availableReplicas", sum(map(snapshot.is_available, active))),
        ("updatedReplicas", updated),
        ("currentReplicas", revisions.count(status.currentRevision)),
    ):
        set_count(status, field, value)
    return status


def _is_revision_name_of(stateful_set: apps.StatefulSet, name: str) -> bool:
    """Return whether a revision is named after this set. Several sets may share a selector."""
    return name == history.name_of(stateful_set.metadata.name, name.rpartition("-")[2])


def _take_snapshot(
    view: ClusterView, stateful_set: apps.StatefulSet, revision: str, now: float
) -> StatefulSetSnapshot:
    pods = {
        members.ordinal(stateful_set, entry.key.name): entry.message
        for entry in view.by_index("pods", "owner", stateful_set.metadata.uid)
    }
    pods.pop(-1, None)
    return StatefulSetSnapshot(stateful_set, revision, pods, now)


def _create_member(
    view: ClusterView,
    owner: PodOwner,
    snapshot: StatefulSetSnapshot,
    revisions: RevisionHistory,
    ordinal: int,
) -> list[WriteAction]:
    """Create a member's missing claims and its pod, unless an old claim is still terminating."""
    stateful_set, actions = snapshot.stateful_set, []
    for claim in members.build_claims(stateful_set, ordinal):
        existing = view.get(CLAIMS, claim.metadata.namespace, claim.metadata.name)
        if existing is None:
            actions.append(_claim_creation(owner, claim))
        elif existing.message.metadata.HasField("deletionTimestamp"):
            return []
    template, revision = stateful_set.spec.template, revisions.current
    assert revision is not None
    # A member below the rolling update's partition is recreated with the old revision. So is any
    # member while the new revision waits for its dependencies.
    keeps_revision = ordinal < snapshot.first_new or snapshot.is_waiting
    if keeps_revision and stateful_set.spec.updateStrategy.type == "RollingUpdate":
        previous_revisions = [old for old in revisions.olds if old.key.name == snapshot.current]
        if previous_revisions:
            revision = previous_revisions[0]
            template = history.template_of(revision.message)
    template = last_good.pod_template(template, revision.message)
    member_template = members.pod_template(stateful_set, template, revision.key.name, ordinal)
    return [*actions, owner.create_pod(member_template, f"{stateful_set.metadata.name}-{ordinal}")]


def _missing_claims(
    view: ClusterView, owner: PodOwner, snapshot: StatefulSetSnapshot
) -> list[WriteAction]:
    """Return the writes that recreate deleted claims which pending members need."""
    actions = []
    for ordinal, pod in snapshot.pods.items():
        if (
            pod.status.phase != "Pending"
            or rollout.is_terminating(pod)
            or ordinal not in snapshot.ordinals
        ):
            continue
        namespace = pod.metadata.namespace
        missing = {name for name in used_by(pod) if view.get(CLAIMS, namespace, name) is None}
        if missing:
            claims = members.build_claims(snapshot.stateful_set, ordinal)
            actions += [_claim_creation(owner, c) for c in claims if c.metadata.name in missing]
    return actions


def _claim_creation(owner: PodOwner, claim: core.PersistentVolumeClaim) -> WriteAction:
    return WriteAction(
        Intent(IntentVerb.CREATE, CLAIMS, claim.metadata.namespace, claim.metadata.name, claim),
        owner.event(events.EventSeverity.NORMAL, "SuccessfulCreate", "Created claim: {name}"),
        owner.event(events.EventSeverity.WARNING, "FailedCreate", "Error creating claim: {error}"),
    )


def _update_claim_owners(view: ClusterView, snapshot: StatefulSetSnapshot) -> list[WriteAction]:
    """Update the owner references of claims according to the retention policy."""
    stateful_set, actions = snapshot.stateful_set, []
    condemned = {pod.metadata.name: pod for pod in snapshot.condemned}
    for ordinal, pod in snapshot.pods.items():
        desired_owners = members.owners_of_claims(stateful_set, condemned.get(pod.metadata.name))
        our_uids = (stateful_set.metadata.uid, pod.metadata.uid)
        for claim in stateful_set.spec.volumeClaimTemplates:
            name = members.claim_name(stateful_set, claim.metadata.name, ordinal)
            entry = view.get(CLAIMS, stateful_set.metadata.namespace, name)
            if entry is None:
                continue
            references = entry.message.metadata.ownerReferences
            our_owners = [owner for owner in references if owner.uid in our_uids]
            other_owners = [owner for owner in references if owner.uid not in our_uids]
            if our_owners == desired_owners or any(owner.controller for owner in other_owners):
                continue  # the claim is up to date, or another object controls it
            copy: core.PersistentVolumeClaim = entry.copy_message()
            del copy.metadata.ownerReferences[:]
            copy.metadata.ownerReferences.extend([*other_owners, *desired_owners])
            actions.append(WriteAction(Intent.update_of(entry, copy)))
    return actions


def _next_available_at(snapshot: StatefulSetSnapshot) -> float | None:
    """Return when the next ready member becomes available through `minReadySeconds` alone."""
    min_ready_s = snapshot.stateful_set.spec.minReadySeconds
    times = [
        ready_since(pod) + min_ready_s for pod in snapshot.pods.values() if ready_since(pod) >= 0
    ]
    return min(
        (float(available_at) for available_at in times if available_at > snapshot.now), default=None
    )


def _claim_gone(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return every StatefulSet name that a deleted claim's name could have been built from."""
    if update.new is not None or update.old is None:
        return ()
    name = update.old.key.name.rpartition("-")[0]
    parts = name.split("-")
    return [
        ReconcileKey(update.old.key.namespace, "-".join(parts[n:])) for n in range(1, len(parts))
    ]


REGISTRATION = ControllerRegistration(
    create=lambda context: StatefulSetController(context.tally), runs_in_plan=True, order=100
)
"""Registers the controller, which also runs in the `holdfast plan` dry run (`runs_in_plan`).

Controllers run in ascending `order`.
"""
