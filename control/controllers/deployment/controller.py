"""Reconciles a Deployment: its ReplicaSets, its revision and its status.

A decision writes each object at most once, so the Deployment's revision annotation is written
first, and its status only once that annotation is correct. Each write triggers another reconcile,
which does whatever the previous one left out.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import kinds, selectors
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.objects import events, intorstring, owners, readiness, release_marks, rollouts
from holdfast.api.objects.conditions import set_count
from holdfast.api.objects.labels import LEAVING
from holdfast.control.controllers import docker_replicas
from holdfast.control.controllers.deployment import paces, per_node, progress, revisions, sizes
from holdfast.control.controllers.ownership import (
    OrphanIndex,
    PodOwner,
    controller_keys,
    find_adopters,
)
from holdfast.control.controllers.pod_tally import ready_since
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    accepts_new_objects,
)
from holdfast.control.controllers.registration import ControllerRegistration, registered
from holdfast.control.controllers.supervision import (
    UNSUPERVISED,
    RevisionedWorkload,
    Supervision,
    effective_workload,
)
from holdfast.control.controllers.updates import update_object
from holdfast.control.registry.intents import Intent, IntentVerb

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.sessions.request_metrics import FinishedRequests

RESOURCE = revisions.RESOURCE
SETS = "replicasets.apps"
SOURCE = events.EventSource("deployment-controller")
NOT_CREATED = 'Failed to create new replica set "{}": {}'


class DeploymentRollout(NamedTuple):
    """A Deployment with its ReplicaSets."""

    deployment: apps.Deployment
    new: CacheEntry | None
    """The ReplicaSet of the current template, or None if it does not exist yet."""
    olds: list[CacheEntry]
    """All other ReplicaSets, oldest first, including those scaled to zero."""
    desired: sizes.DesiredScale
    order_changes_at: float | None = None
    """When the new pods stop waiting for the old ones."""
    supervision: Supervision = UNSUPERVISED
    limits: paces.RolloutLimits = paces.RolloutLimits()

    @property
    def all_sets(self) -> list[CacheEntry]:
        """Return all of the Deployment's ReplicaSets."""
        return [*self.olds, *([self.new] if self.new else [])]


class DeploymentController:
    """Reconciles Deployments. It remembers rejected ReplicaSets and supervised rollouts."""

    name = "deployment-controller"
    interval_s = 0.025
    """The minimum time between two reconciles of one key."""

    def __init__(self) -> None:
        # Why the last ReplicaSet creation failed, for the next reconcile.
        self._rejections: dict[ReconcileKey, str] = {}
        self._supervisor = registered().create_supervisor(SOURCE)
        self._orphans = OrphanIndex(SETS)
        per_node_index = per_node.PerNodeIndex()
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: per_node_index.deployment_changed,
            "nodes": per_node_index.node_changed,
            SETS: self._set_changed,
            "pods": self._supervisor.with_pod_changes(_pod_gone),
            release_marks.RELEASES: self._supervisor.release_changed,
        }

    def observe_requests(
        self, _view: ClusterView, finished: FinishedRequests
    ) -> Iterable[ReconcileKey]:
        """Count the requests of workloads whose rollouts are supervised."""
        return self._supervisor.observe_requests(finished)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step in rolling out or scaling the Deployment."""
        rejection = self._rejections.pop(key, "")
        entry = view.get(RESOURCE, key.namespace, key.name)
        if entry is None:
            self._supervisor.forget(key)
            return NOTHING
        deployment = effective_workload(entry.message)
        if entry.message.metadata.HasField("deletionTimestamp"):
            self._supervisor.forget(key)
            return Decision(_status(_load_rollout(view, deployment or entry.message, now), now)[0])
        if deployment is None:
            return NOTHING
        if resize := per_node.resize(view, entry):
            return Decision([resize])
        rollout = _load_rollout(view, deployment, now)
        orphans = self._orphans.in_namespace(view, key.namespace)
        ownership_writes = _claim_replica_sets(entry.message, [*rollout.all_sets, *orphans])
        if ownership_writes:
            return Decision(ownership_writes)
        workload = RevisionedWorkload(entry, rollout.new, rollout.olds, rollout.desired.replicas)
        supervision = self._supervisor.supervise(view, workload, now)
        if supervision.decision is not None:
            return supervision.decision
        rollout = rollout._replace(supervision=supervision)
        actions = [self._track_rejection(key, action) for action in _step(view, rollout)]
        actions = actions or _replace_outdated(view, rollout, now)
        actions = actions or per_node.remove_strays(view, deployment, rollout.new)[: WRITES_MAX - 1]
        revision_update = _sync_revision(entry, rollout)
        if revision_update is not None:
            return Decision([*actions, WriteAction(revision_update)])
        status, computed = _status(rollout, now, actions, rejection)
        if computed.complete or (supervision.new_pods == 0 and not actions):
            prunable = [old for old in rollout.olds if old is not supervision.stable]
            expired = revisions.beyond_history_limit(deployment, prunable)
            actions += [WriteAction(Intent.deletion_of(old)) for old in expired]
        deadlines = computed.requeue_at, rollout.order_changes_at, rollout.limits.resumes_at
        due_at = min(filter(None, deadlines), default=None)
        return Decision((actions + status)[:WRITES_MAX], supervision.earliest(due_at))

    def _set_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return a ReplicaSet's owners or, for an orphan, the Deployments that may adopt it."""
        self._orphans.observe(update)
        keys = controller_keys(update, "Deployment")
        return keys if keys or update.new is None else [*find_adopters(view, RESOURCE, update.new)]

    def _track_rejection(self, key: ReconcileKey, action: WriteAction) -> WriteAction:
        """Make a creation save its error for the next reconcile. Other actions are unchanged."""
        if action.intent.verb is not IntentVerb.CREATE:
            return action

        def on_rejected(message: str) -> None:
            """Save the error with which the creation was rejected."""
            self._rejections[key] = NOT_CREATED.format(action.intent.name, message)

        return replace(action, on_failure=on_rejected)


def _load_rollout(view: ClusterView, deployment: apps.Deployment, now: float) -> DeploymentRollout:
    owned = list(view.by_index(SETS, "owner", deployment.metadata.uid))
    owned.sort(key=revisions.creation_order)
    new = revisions.find_new_set(deployment, owned)
    old_sets = [entry for entry in owned if entry is not new]
    deployment, limits = paces.apply(view, deployment, new, old_sets, now)
    deployment, changes_at = docker_replicas.order_of(view, deployment, new, old_sets, now)
    spec = deployment.spec
    replicas = spec.replicas
    if spec.strategy.type == "Recreate":
        desired = sizes.DesiredScale(replicas, 0, 0)
        return DeploymentRollout(deployment, new, old_sets, desired, changes_at)
    rolling = spec.strategy.rollingUpdate
    surge = intorstring.resolve(rolling.maxSurge, replicas, round_up=True)
    unavailable = intorstring.resolve(rolling.maxUnavailable, replicas, round_up=False)
    desired = sizes.resolve_bounds(replicas, surge, unavailable)
    return DeploymentRollout(deployment, new, old_sets, desired, limits=limits)


def _step(view: ClusterView, rollout: DeploymentRollout) -> list[WriteAction]:
    """Create the new ReplicaSet, resize ReplicaSets, or update the new one's annotations."""
    deployment, new, old_entries, desired, _, supervision, limits = rollout
    rolling = deployment.spec.strategy.type != "Recreate"
    new_set = _size_of(new) if new else None
    old_sets = [_size_of(old) for old in old_entries]
    if supervision.outdated and not rolling:
        return _apply_sizes(rollout, {entry.key.name: 0 for entry in rollout.all_sets})
    if supervision.new_pods is not None:
        return _apply_sizes(rollout, _supervised_sizes(view, rollout, supervision.new_pods))
    is_held = deployment.spec.paused or (
        supervision.is_waiting and any(old.replicas for old in old_sets)
    )
    if is_held or _is_scaling_event(rollout):
        wanted = sizes.scale(desired, new_set, old_sets, rolling=rolling)
        if wanted or is_held:
            return _apply_sizes(rollout, wanted)
    if new is None or new_set is None:
        return _create_new_set(view, rollout, old_sets)
    if rolling:
        wanted = paces.step(limits, desired, new_set, old_sets)
    else:
        has_old_pods = _must_wait(view, new, old_entries)
        wanted = sizes.recreate_step(desired, new_set, old_sets, has_old_pods)
    return _apply_sizes(rollout, wanted)


def _replace_outdated(
    view: ClusterView, rollout: DeploymentRollout, now: float
) -> list[WriteAction]:
    """Take a step in replacing the pods that read the wrong version of their configuration."""
    names = rollout.supervision.outdated
    if not names or rollout.deployment.spec.strategy.type == "Recreate":
        return []
    running = rollout.supervision.stable or rollout.new
    assert running is not None
    has_others = any(s.message.spec.replicas for s in rollout.all_sets if s is not running)
    desired = None if has_others else rollout.desired
    return _replace_pods(view, running.message, names, desired, now)[: WRITES_MAX - 1]


def _supervised_sizes(view: ClusterView, rollout: DeploymentRollout, new_pods: int) -> sizes.Sizes:
    """Return the sizes for a canary step or, if `new_pods` is 0, for a step of the rollback."""
    desired, new, stable = rollout.desired, rollout.new, rollout.supervision.stable
    assert stable is not None
    others = [old for old in rollout.olds if old is not stable]
    other_sets = [_size_of(other) for other in others]
    if new_pods:
        assert new is not None
        return sizes.canary_step(desired, _size_of(new), new_pods, _size_of(stable), other_sets)
    if new is not None:
        others.append(new)
        other_sets.append(_size_of(new))
    if rollout.deployment.spec.strategy.type != "Recreate":
        return sizes.rolling_update_step(desired, _size_of(stable), other_sets)
    has_other_pods = _must_wait(view, stable, others)
    return sizes.recreate_step(desired, _size_of(stable), other_sets, has_other_pods)


def _create_new_set(
    view: ClusterView, rollout: DeploymentRollout, old_sets: list[sizes.ReplicaSetSize]
) -> list[WriteAction]:
    """Create the new template's ReplicaSet. The Recreate strategy first removes the old pods."""
    deployment, _new, old_entries, desired, _, supervision, limits = rollout
    if not accepts_new_objects(view, deployment.metadata.namespace):
        return []
    empty_set = sizes.ReplicaSetSize("", 0, 0, 0)
    if deployment.spec.strategy.type == "Recreate":
        scaled_down = sizes.recreate_step(desired, None, old_sets, old_pods_left=True)
        if scaled_down or any(_has_pods(view, old) for old in old_entries):
            return _apply_sizes(rollout, scaled_down)
        replicas = desired.replicas
    elif (
        supervision.stable is not None and rollouts.CANARY_STEPS in deployment.metadata.annotations
    ):
        replicas = 0  # its share of requests must be recorded before it has pods
    else:
        replicas = paces.step(limits, desired, empty_set, old_sets).get(empty_set.name, 0)
    name = revisions.name_of(deployment)
    existing = view.get(SETS, deployment.metadata.namespace, name)
    if existing is not None:
        return [_count_collision(deployment)]
    replica_set = revisions.build(
        deployment, replicas, desired, revisions.next_revision(old_entries)
    )
    intent = Intent(IntentVerb.CREATE, SETS, replica_set.metadata.namespace, name, replica_set)
    text = f"Scaled up replica set {name} from 0 to {replicas}"
    failure_template = NOT_CREATED.format(name, "{error}")
    owner = _as_owner(deployment)
    scaled = owner.event(events.EventSeverity.NORMAL, "ScalingReplicaSet", text)
    failed = owner.event(events.EventSeverity.WARNING, progress.CREATE_FAILED, failure_template)
    return [WriteAction(intent, scaled if replicas else None, failed)]


def _apply_sizes(rollout: DeploymentRollout, new_sizes: sizes.Sizes) -> list[WriteAction]:
    """Return the updates that apply new sizes and refresh outdated annotations."""
    deployment, new, _olds, desired, *_ = rollout
    revision_number = revisions.next_revision(rollout.olds)
    actions = []
    for entry in rollout.all_sets:
        before = entry.message.spec.replicas
        after = new_sizes.get(entry.key.name, before)
        changed: apps.ReplicaSet = entry.copy_message()
        if entry is new:
            revisions.annotate(changed, deployment, desired, revision_number)
            set_count(changed.spec, "minReadySeconds", deployment.spec.minReadySeconds)
        if before or after:
            revisions.annotate_size(changed, desired)
        changed.spec.replicas = after
        if changed == entry.message:
            continue
        event = None
        if after != before:
            direction = "up" if after > before else "down"
            text = f"Scaled {direction} replica set {entry.key.name} from {before} to {after}"
            event = _as_owner(deployment).event(
                events.EventSeverity.NORMAL, "ScalingReplicaSet", text
            )
        intent = Intent.update_of(entry, changed)
        actions.append(WriteAction(intent, event))
    return actions


def _is_scaling_event(rollout: DeploymentRollout) -> bool:
    """Return whether an active ReplicaSet was sized for a different replica count."""
    return any(
        entry.message.spec.replicas
        and revisions.DESIRED in entry.message.metadata.annotations
        and revisions.number(entry.message, revisions.DESIRED) != rollout.desired.replicas
        for entry in rollout.all_sets
    )


def _sync_revision(entry: CacheEntry, rollout: DeploymentRollout) -> Intent | None:
    """Return the write that copies the new ReplicaSet's revision to the Deployment, if needed."""
    if rollout.new is None:
        return None
    revision_number = max(
        revisions.revision_of(rollout.new.message), revisions.next_revision(rollout.olds)
    )
    if revisions.revision_of(rollout.deployment) == revision_number:
        return None
    changed: apps.Deployment = entry.copy_message()
    changed.metadata.annotations[revisions.REVISION] = str(revision_number)
    return Intent.update_of(entry, changed)


def _status(
    rollout: DeploymentRollout, now: float, actions: Iterable[WriteAction] = (), rejection: str = ""
) -> tuple[list[WriteAction], progress.DeploymentProgress]:
    """Return the status write, if one is due after `actions`, and the computed progress."""
    deployment = rollout.deployment
    computed = progress.compute_status(
        deployment, rollout.new, rollout.olds, rollout.desired, now, rejection, rollout.supervision
    )
    for action in actions:
        if action.intent.resource == RESOURCE:  # the collision count is written on its own
            return [], computed
        if action.intent.verb is IntentVerb.CREATE and not rejection:
            return [], computed  # report the ReplicaSet once it exists
    if computed.status == deployment.status:
        return [], computed
    return [WriteAction(Intent.status_of(RESOURCE, deployment, computed.status))], computed


def _count_collision(deployment: apps.Deployment) -> WriteAction:
    """Increment `collisionCount` because the name is taken, so that the next hash differs."""
    intent = Intent.status_of(RESOURCE, deployment, deployment.status)
    intent.message.status.collisionCount += 1
    return WriteAction(intent)


def _claim_replica_sets(
    deployment: apps.Deployment, candidates: Iterable[CacheEntry]
) -> list[WriteAction]:
    """Adopt orphaned ReplicaSets that match the selector, and release those that do not."""
    selector = selectors.from_message(deployment.spec.selector)
    owner = _as_owner(deployment)
    actions = []
    for entry in candidates:
        meta = entry.message.metadata
        controller, matches = owners.controller_of(meta), selector.matches(meta.labels)
        if controller is None and matches and not entry.is_deleting:
            actions.append(WriteAction(owner.adopt(entry)))
        elif controller is not None and controller.uid == deployment.metadata.uid and not matches:
            actions.append(WriteAction(owner.release(entry)))
    return actions[:WRITES_MAX]


def _as_owner(deployment: apps.Deployment) -> PodOwner:
    return PodOwner(kinds.by_resource(RESOURCE), deployment, SOURCE)


def _must_wait(view: ClusterView, wanted: CacheEntry, others: Iterable[CacheEntry]) -> bool:
    """Return whether the Recreate strategy has pods to wait for before it scales a ReplicaSet up.

    After a quick undo, those that are still terminating belong to that very ReplicaSet.
    """
    stopped = () if wanted.message.spec.replicas else (wanted,)
    return any(_has_pods(view, each) for each in (*others, *stopped))


def _has_pods(view: ClusterView, old: CacheEntry) -> bool:
    """Return whether a ReplicaSet has any unfinished pod, including terminating ones."""
    pods = view.by_index("pods", "owner", old.message.metadata.uid)
    return any(pod.message.status.phase not in ("Succeeded", "Failed") for pod in pods)


def _size_of(entry: CacheEntry) -> sizes.ReplicaSetSize:
    """Reduce a ReplicaSet to the numbers that sizing needs.

    Pods beyond its desired size are about to be deleted, so they do not count as available even
    though its status still includes them.
    """
    message = entry.message
    return sizes.ReplicaSetSize(
        entry.key.name,
        message.spec.replicas,
        min(message.status.availableReplicas, message.spec.replicas),
        message.metadata.creationTimestamp.seconds,
        revisions.number(message, revisions.MAXIMUM),
    )


def _pod_gone(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the key of a deleted pod's Deployment, if that may wait for its last old pod."""
    if update.new is not None or update.old is None:
        return ()
    owner = owners.controller_of(update.old.message.metadata)
    if owner is None or owner.kind != "ReplicaSet":
        return ()
    namespace = update.old.key.namespace
    entry = view.get(SETS, namespace, owner.name)
    set_owner = owners.controller_of(entry.message.metadata) if entry else None
    if set_owner is None:
        return ()
    deployment = view.get(RESOURCE, namespace, set_owner.name)
    may_wait = deployment is not None and (
        deployment.message.spec.strategy.type == "Recreate"
        or docker_replicas.may_change_order(deployment.message)
    )
    return (ReconcileKey(namespace, set_owner.name),) if may_wait else ()


def _replace_pods(
    view: ClusterView,
    replica_set: apps.ReplicaSet,
    names: Collection[str],
    desired: sizes.DesiredScale | None,
    now: float,
) -> list[WriteAction]:
    """Return the next writes that replace the named pods, within the bounds of a rolling update.

    That is needed when a revision is pinned to its last good configuration, or the pin ends.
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


REGISTRATION = ControllerRegistration(
    create=lambda _: DeploymentController(), runs_in_plan=True, order=110
)
