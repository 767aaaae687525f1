"""The node lifecycle controller: taints nodes according to their state, and evicts their pods.

`sessions` decides whether a node is reachable, and writes Ready=Unknown and the `unreachable`
taints. This controller adds the taints of a node that is not ready, under pressure or cordoned, and
evicts pods as `tainteviction` and `failover` decide.

On an unreachable node it first takes only steps that can be undone. It marks pods as not Ready,
unless other nodes still reach them, and asks ReplicaSets for replacements. When the node returns,
it withdraws that request and removes the `lease-over` taint. The pods of a deleted Node are
removed. So is a deleted Node that was kept for an agent that did not return.

The `lease-over` taint says that a lost node's fencing lease has expired, so that its self-fencing
pods have stopped.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import events, readiness, taints, unreachable
from holdfast.api.objects.conditions import BY_TAINT, remove_conditions
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.objects.storage import csi
from holdfast.control.cache.indexes import NODE_AT
from holdfast.control.controllers import tainteviction
from holdfast.control.controllers.failover import NodeFailover
from holdfast.control.controllers.reconcile import (
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.tainteviction import DefaultTolerations, UnreachableFate
from holdfast.control.controllers.updates import event_about
from holdfast.control.registry.deleted_nodes import DELETED_AT, live_until
from holdfast.control.registry.intents import Intent

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate

RESOURCE = "nodes"
SOURCE = events.EventSource("node-controller")
QUARANTINE_S = 40.0
"""A pod younger than this waits for its node to appear (Kubernetes' quarantine)."""
NEW_TERM_S = 30.0
"""A new leader evicts no pod from an unreachable node for an expired toleration during this time.
The taint may date from before a control-plane outage, and the node needs time to reconnect.
A failover waits for this only if an earlier leader added the taint."""
FAILOVER_POLL_S = 5.0
"""How often a waiting failover is reconsidered, because it also depends on the other nodes."""
MANAGED_TAINTS = (
    (taints.NOT_READY, taints.NO_SCHEDULE),
    (taints.NOT_READY, taints.NO_EXECUTE),
    (taints.UNSCHEDULABLE, taints.NO_SCHEDULE),
    *((key, taints.NO_SCHEDULE) for key in taints.PRESSURE_TAINTS.values()),
)
"""The taints that this controller maintains, as (key, effect)."""
_REPLACING_BYTES = unreachable.REPLACING.encode()


class NodeLifecycleController:
    """Maintains node taints and evicts pods. A key names a node."""

    name = "node-lifecycle"
    interval_s = 0.0

    def __init__(self, defaults: DefaultTolerations = tainteviction.DEFAULTS) -> None:
        self._defaults = defaults
        self._evicts_from: float | None = None  # Unix seconds; set by the first reconcile
        self._was_ready: dict[str, bool] = {}  # whether each node was Ready at its last reconcile
        self._returning: set[str] = set()  # nodes that are back but have not reported every pod
        self._seen_alive: set[str] = set()  # nodes that were not lost at some time in this term
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: _node_changed,
            "pods": self._pod_changed,
            csi.ATTACHMENTS: _attachment_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Update the node's taints, and then evict the pods that must leave it."""
        if self._evicts_from is None:
            self._evicts_from = now + NEW_TERM_S
        entry = view.get(RESOURCE, "", key.name)
        pods = view.by_index("pods", "spec.nodeName", key.name)
        self._returning.discard(key.name)
        if entry is None:
            self._was_ready.pop(key.name, None)
            self._seen_alive.discard(key.name)
            return _delete_orphaned_pods(pods, now)
        node: core.Node = entry.message
        if (deleted_at := _deletion_due_at(node)) <= now:
            deletion = Intent.deletion_of(entry)._replace(expect_revision=entry.revision)
            return Decision([WriteAction(deletion)])
        pending_events = self._readiness_events(entry)
        if (taint_write := _update_taints(entry, now)) is not None:
            return Decision([taint_write], now, pending_events)
        actions, requeue_times = self._fail_over(view, node, now)
        if failing_over := {(action.intent.namespace, action.intent.name) for action in actions}:
            pods = [pod for pod in pods if (pod.key.namespace, pod.key.name) not in failing_over]
        requeue_times += [deleted_at] if deleted_at < math.inf else []
        evicts = bool(tainteviction.no_execute_taints(node)) or taints.is_out_of_service(node)
        is_dead = taints.is_dead(node)
        if not evicts:  # Otherwise a new leader would decode every pod.
            pods = [pod for pod in pods if _REPLACING_BYTES in pod.data]
        for pod in pods:
            if len(actions) >= WRITES_MAX:
                return Decision(actions, now, pending_events)
            action, requeue_at = self._evict(view, pod, node, now) if evicts else (None, None)
            if action is None and not is_dead:
                action = self._cancel_replacement(pod)
            if action is not None:
                actions.append(action)
            if requeue_at is not None:
                requeue_times.append(requeue_at)
        return Decision(actions, min(requeue_times, default=None), pending_events)

    def _fail_over(
        self, view: ClusterView, node: core.Node, now: float
    ) -> tuple[list[WriteAction], list[float]]:
        """Return the next steps of the failovers from a node, and when to reconcile again."""
        assert self._evicts_from is not None
        if not taints.is_dead(node) or _ready(node) == "True":
            self._seen_alive.add(node.metadata.name)
            return [], []
        failover = NodeFailover(view, node, self._defaults)
        if not failover.users:
            return [], []
        if now < self._evicts_from and node.metadata.name not in self._seen_alive:
            return [], [self._evicts_from]
        times = [user.keeps_until for user in failover.users.values() if user.keeps_until > now]
        return list(_failover_steps(failover, now))[:WRITES_MAX], [*times, now + FAILOVER_POLL_S]

    def _evict(
        self, view: ClusterView, entry: CacheEntry, node: core.Node, now: float
    ) -> tuple[WriteAction | None, float | None]:
        """Return the next write for a pod on a tainted node, and when to reconcile again.

        The pod's `fate` is how it is treated on an unreachable node, such as replaced or left
        waiting. `due_at` is when it is evicted, and `forced_at` when it is force-deleted. `is_dead`
        means that the node has been declared lost.
        """
        assert self._evicts_from is not None
        pod: core.Pod = entry.message
        fate = tainteviction.unreachable_fate(view, pod, node)
        forced_at = tainteviction.forced_at(pod, node, fate)
        if forced_at is not None and forced_at <= now:
            return _eviction(entry, _why_forced(node, fate), forced=True), None
        due_at = None
        if not pod.metadata.HasField("deletionTimestamp"):
            due_at = tainteviction.due_at(pod, node, fate, self._defaults)
        if due_at and taints.is_dead(node):
            due_at = max(due_at, self._evicts_from)
        if due_at is not None and due_at <= now:
            cause = "is unreachable" if taints.is_dead(node) else "has a NoExecute taint"
            return _eviction(entry, f"{cause} and the pod does not tolerate that any longer"), None
        # A node that has reported Ready again is about to have its `unreachable` taint removed.
        is_unreachable = taints.is_dead(node) and _ready(node) != "True"
        action = _mark_unreachable(entry, node, fate, now) if is_unreachable else None
        return action, min(
            (deadline for deadline in (due_at, forced_at) if deadline is not None), default=None
        )

    def _cancel_replacement(self, entry: CacheEntry) -> WriteAction | None:
        """Withdraw the request to replace a pod whose node is back.

        This waits for the node's own report on the pod. Otherwise the ReplicaSet would see a
        surplus while the pod still looks unready, and might delete it.
        """
        pod: core.Pod = entry.message
        if unreachable.replacing_since(pod) is None:
            return None
        if unreachable.is_marked_unready(pod):
            self._returning.add(pod.spec.nodeName)
            return None
        message = core.Pod(status=pod.status)
        remove_conditions(message.status.conditions, (unreachable.REPLACING,))
        return WriteAction(Intent.update_of(entry, message, "status"))

    def _pod_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Return the node of a pod that changed while that node is failed, missing or returning."""
        if update.new is None or not (name := update.new.indexed[NODE_AT]):
            return ()
        if name in self._returning:
            return (ReconcileKey("", name),)
        old = update.old
        if old is not None and old.indexed[NODE_AT] == name and self._was_ready.get(name):
            return ()  # nearly every update: the pod was there before, and its node is Ready
        node = view.get(RESOURCE, "", name)
        if node is not None and not node.message.spec.taints:
            return ()
        if node is None or tainteviction.no_execute_taints(node.message):
            return (ReconcileKey("", name),)
        return (ReconcileKey("", name),) if taints.is_out_of_service(node.message) else ()

    def _readiness_events(self, entry: CacheEntry) -> list[RecordedEvent]:
        """Return an Event if the node's readiness has changed.

        A node that this leader sees for the first time gets an Event only if it is unhealthy.
        """
        node: core.Node = entry.message
        state = _ready(node)
        ready, before = state == "True", self._was_ready.get(node.metadata.name)
        self._was_ready[node.metadata.name] = ready
        if ready == before or (before is None and state in ("", "True")):
            return []
        reason = "NodeReady" if ready else "NodeNotReady"
        text = f"Node {node.metadata.name} status is now: {reason}"
        return [event_about(SOURCE, entry, reason, text)]


def _node_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Reconcile a node that was added, deleted or changed in a way that affects taints or pods."""
    old, new = update.old, update.new
    if old is not None and new is not None:
        inputs = (_ready, _evicts_as_not_ready, _pressure_taints, unreachable.is_reached_by_peers)
        unchanged = all(
            read(old.message) == read(new.message) for read in (*inputs, _deletion_due_at)
        )
        if unchanged and old.message.spec == new.message.spec:
            return ()
    return (ReconcileKey("", update.entry.key.name),)


def _deletion_due_at(node: core.Node) -> float:
    """Return when to finish the deletion of a Node whose agent has not shown up, or infinity."""
    is_pending = DELETED_AT in node.metadata.annotations
    is_due = is_pending and not node.metadata.HasField("deletionTimestamp")
    return live_until(node) if is_due else math.inf


def _attachment_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Reconcile an unreachable node when one of its attachments changes."""
    node = view.get(RESOURCE, "", update.entry.message.spec.nodeName)
    if node is None or not taints.is_dead(node.message):
        return ()
    return (ReconcileKey("", node.key.name),)


def _failover_steps(failover: NodeFailover, now: float) -> Iterable[WriteAction]:
    for attachment in failover.to_detach(now):
        yield WriteAction(Intent.deletion_of(attachment)._replace(drop_finalizer=csi.ON_NODE))
    for user in failover.users.values():
        if not user.is_removable or failover.last_to_leave(user).keeps_until > now:
            continue
        entry = user.entry
        waits_for_node = entry.message.metadata.deletionGracePeriodSeconds > 0
        if user.fails_over and not entry.is_deleting:
            yield _failover_eviction(entry)
        elif waits_for_node and not failover.attachments_of(user):
            text = "is unreachable and can no longer write to the pod's replicated volumes"
            yield _eviction(entry, text, forced=True)


def _failover_eviction(entry: CacheEntry) -> WriteAction:
    """Return an eviction that leaves the pod terminating, even if its own grace period is 0."""
    action = _eviction(entry, "is unreachable and the pod's replicated volumes can move")
    grace_s = max(1, entry.message.spec.terminationGracePeriodSeconds)
    return WriteAction(action.intent._replace(grace_period_s=grace_s), action.success_event)


def _ready(node: core.Node) -> str:
    condition = readiness.condition(node.status.conditions, "Ready")
    return str(condition.status) if condition is not None else ""


def _evicts_as_not_ready(node: core.Node) -> bool:
    """Return whether the node is not Ready for a reason that calls for evicting its pods.

    A node that cannot enforce NetworkPolicy does not count: its pods are healthy, and all other
    nodes may have the same problem.
    """
    return _ready(node) == "False" and not readiness.cannot_enforce_policy(node)


def _pressure_taints(node: core.Node) -> list[str]:
    """Return the taint keys for the node's active pressure conditions."""
    return [
        taints.PRESSURE_TAINTS[condition.type]
        for condition in node.status.conditions
        if condition.status == "True" and condition.type in taints.PRESSURE_TAINTS
    ]


def _update_taints(entry: CacheEntry, now: float) -> WriteAction | None:
    """Return the write that updates the managed taints, or None if they are correct."""
    node: core.Node = entry.message
    ready = _ready(node)
    wanted: dict[tuple[str, str], None] = {}
    if ready not in ("True", "Unknown"):
        wanted[MANAGED_TAINTS[0]] = None
    if _evicts_as_not_ready(node):
        wanted[MANAGED_TAINTS[1]] = None
    if node.spec.unschedulable:
        wanted[MANAGED_TAINTS[2]] = None
    wanted.update(dict.fromkeys((key, taints.NO_SCHEDULE) for key in _pressure_taints(node)))
    retained = [taint for taint in node.spec.taints if _taint_id(taint) not in MANAGED_TAINTS]
    if not taints.is_dead(node):
        # Only this code removes the `lease-over` taint, because by now every deletion that the
        # taint allowed has been written.
        retained = [taint for taint in retained if taint.key != taints.LEASE_OVER]
    existing = [taint for taint in node.spec.taints if _taint_id(taint) in wanted]
    present = {_taint_id(taint): None for taint in existing}
    missing = [taint_id for taint_id in wanted if taint_id not in present]
    if not missing and len(retained) + len(existing) == len(node.spec.taints):
        return None
    changed = copy_of(node)
    del changed.spec.taints[:]
    changed.spec.taints.extend([*retained, *existing])
    for key, effect in missing:
        changed.spec.taints.add(key=key, effect=effect).timeAdded.seconds = int(now)
    return WriteAction(Intent.update_of(entry, changed))


def _taint_id(taint: core.Taint) -> tuple[str, str]:
    return (taint.key, taint.effect)


def _delete_orphaned_pods(pods: Iterable[CacheEntry], now: float) -> Decision:
    """Force-delete the pods of a node that does not exist, once their quarantine has passed."""
    actions: list[WriteAction] = []
    requeue_at: float | None = None
    for entry in pods:
        if len(actions) >= WRITES_MAX:
            return Decision(actions, now)
        due = entry.message.metadata.creationTimestamp.seconds + QUARANTINE_S
        if due <= now:
            actions.append(_eviction(entry, "no longer exists", forced=True))
        else:
            requeue_at = due if requeue_at is None else min(requeue_at, due)
    return Decision(actions, requeue_at)


def _why_forced(node: core.Node, fate: UnreachableFate) -> str:
    if taints.is_out_of_service(node):
        return "was declared out of service"
    if fate is UnreachableFate.SELF_FENCED:
        return "is unreachable and has stopped this self-fencing pod"
    return "is unreachable and the pod's grace period is over"


def _eviction(entry: CacheEntry, message: str, *, forced: bool = False) -> WriteAction:
    """Return a pod's deletion. `message` completes the sentence "Deleted because node NAME …"."""
    pod: core.Pod = entry.message
    grace_s = 0 if forced else None
    intent = Intent.deletion_of(entry)._replace(grace_period_s=grace_s, disruption=BY_TAINT)
    text = f"Deleted because node {pod.spec.nodeName} {message}"
    return WriteAction(intent, event_about(SOURCE, entry, "TaintManagerEviction", text))


def _mark_unreachable(
    entry: CacheEntry, node: core.Node, fate: UnreachableFate, now: float
) -> WriteAction | None:
    """Return the reversible marks for a pod on an unreachable node, or None if it has them."""
    pod: core.Pod = entry.message
    mark_unready = readiness.pod_ready(pod) and not unreachable.is_reached_by_peers(node)
    mark_replacing = (
        fate is UnreachableFate.REPLACED
        and readiness.pod_active(pod)
        and unreachable.replacing_since(pod) is None
    )
    if not mark_unready and not mark_replacing:
        return None
    message = core.Pod(status=pod.status)
    conditions, reason = message.status.conditions, unreachable.REASON
    if mark_unready:
        text = "Its node does not respond"
        readiness.set_condition(conditions, "Ready", "False", now, reason, text)
    if mark_replacing:
        text = "The pod is deleted when its replacement is available, unless its node returns first"
        readiness.set_condition(conditions, unreachable.REPLACING, "True", now, reason, text)
    event = event_about(SOURCE, entry, "NodeNotReady", "Node is not ready", warning=True)
    return WriteAction(Intent.update_of(entry, message, "status"), event)


REGISTRATION = ControllerRegistration(
    create=lambda context: NodeLifecycleController(context.tolerations),
    runs_in_plan=False,
    order=10,
)
