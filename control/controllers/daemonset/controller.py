"""Reconciles a DaemonSet: its revisions, its pods and its status.

The tally (`PodTally`) is the index of pods by owner that the workload controllers share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import kinds, selectors
from holdfast.api.apps.v1 import apps_pb2 as apps
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import dependencies, events, last_good, readiness
from holdfast.api.objects.conditions import set_count
from holdfast.control.controllers import history
from holdfast.control.controllers.daemonset import nodes, rollout
from holdfast.control.controllers.daemonset.nodes import DaemonFit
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
from holdfast.control.controllers.supervision import (
    RevisionedWorkload,
    Supervision,
    effective_workload,
    set_rollout_condition,
)
from holdfast.control.controllers.updates import key_of, status_writes
from holdfast.system.process.backoff import backoff_s

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.sessions.request_metrics import FinishedRequests

RESOURCE = "daemonsets.apps"
KIND = "DaemonSet"
SOURCE = events.EventSource("daemonset-controller")
RETRY_MAX_S = 900.0
CREATIONS_MAX = 100
"""The most pods created in one decision. Each needs its own template, pinned to its node."""
FAILURES_MAX = 10_000
"""The most nodes whose pod failures are remembered. The oldest are forgotten first."""


class CachedNodeFits(NamedTuple):
    """The cached eligibility of each node for one DaemonSet."""

    key: ReconcileKey
    digest: str
    """The hash of the revision for which the results are valid."""
    nodes: dict[str, tuple[CacheEntry, DaemonFit]]
    """By name: the version of the node that was evaluated, and the result."""


class DaemonSetController:
    """Reconciles DaemonSets. It replaces failed pods with an exponential backoff for each node."""

    name = "daemonset-controller"
    interval_s = 0.1
    """The minimum time between two reconciles of one key."""

    def __init__(self, tally: PodTally | None = None) -> None:
        """`tally` may be shared with other controllers."""
        self._tally = tally or PodTally()
        # The number of failed pods, by the DaemonSet's uid and the node's name.
        self._failures: dict[tuple[str, str], int] = {}
        self._fits: dict[str, CachedNodeFits] = {}  # by the DaemonSet's uid and a role
        self._revisions = history.RevisionAdopter(KIND, RESOURCE)
        self._supervisor = registered().create_supervisor(SOURCE)
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: own_key,
            history.RESOURCE: self._revisions.changed,
            "nodes": _node_changed,
            "pods": self._supervisor.with_pod_changes(pod_event_handler(self._tally, RESOURCE)),
        }

    def observe_requests(
        self, _view: ClusterView, finished: FinishedRequests
    ) -> Iterable[ReconcileKey]:
        """Count the requests of workloads whose rollouts are supervised."""
        return self._supervisor.observe_requests(finished)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Take the next step towards one up-to-date pod on every eligible node."""
        entry = view.get(RESOURCE, key.namespace, key.name)
        if entry is None or entry.message.metadata.HasField("deletionTimestamp"):
            self._fits = {uid: cached for uid, cached in self._fits.items() if cached.key != key}
            self._supervisor.forget(key)
            return NOTHING
        daemon_set: apps.DaemonSet | None = effective_workload(entry.message)
        if daemon_set is None:
            return NOTHING
        owner = PodOwner(kinds.by_resource(RESOURCE), daemon_set, SOURCE)
        if actions := self._revisions.adoptions(view, owner):
            return Decision(actions)
        revisions, actions = history.sync_revisions(view, owner)
        if actions:
            return Decision(actions)
        selector = selectors.from_message(daemon_set.spec.selector)
        if actions := owner.claim_pods(view, self._tally, selector, finished=True):
            return Decision(actions)
        assert revisions.current is not None
        snapshot = self._take_snapshot(view, daemon_set, history.hash_of(revisions.current), now)
        replicas = sum(fit is DaemonFit.RUNS for fit in snapshot.fits.values())
        workload = RevisionedWorkload(entry, *revisions, replicas)
        supervision = self._supervisor.supervise(view, workload, now)
        return supervision.decision or self._sync_pods(
            view, owner, revisions, snapshot, supervision
        )

    def _sync_pods(
        self,
        view: ClusterView,
        owner: PodOwner,
        revisions: history.RevisionHistory,
        snapshot: rollout.DaemonSetSnapshot,
        supervision: Supervision,
    ) -> Decision:
        """Create and delete pods, prune the history and update the status."""
        daemon_set, now, stable = snapshot.daemon_set, snapshot.now, supervision.stable
        snapshot = snapshot._replace(
            is_waiting=supervision.is_waiting, outdated=supervision.outdated
        )
        assert revisions.current is not None
        template = last_good.pod_template(daemon_set.spec.template, revisions.current.message)
        templates = {snapshot.digest: template}
        previous = stable if supervision.new_pods is not None else None
        if previous is None and supervision.is_waiting:
            previous = _running_revision(snapshot, revisions, stable)
        if previous is not None:
            digest = history.hash_of(previous)
            template = history.template_of(previous.message)
            templates[digest] = last_good.pod_template(template, previous.message)
            canary_nodes = rollout.choose_canary_nodes(snapshot, supervision.new_pods or 0)
            # The stable template decides about the other nodes: the new one may select too few.
            fits = self._fits_of(view, daemon_set, digest, templates[digest], "/stable")
            fits.update(dict.fromkeys(canary_nodes, DaemonFit.RUNS))
            snapshot = snapshot._replace(
                fits=fits,
                stable=digest,
                canary_nodes=canary_nodes,
                is_waiting=supervision.new_pods is None,
            )
        steps = rollout.next_steps(snapshot)
        actions, requeue_at = self._actions(view, owner, snapshot, steps, templates)
        used_hashes = {pod.metadata.labels.get(history.LABEL) or "" for pod in _all_pods(snapshot)}
        used_hashes.update(history.hash_of(kept) for kept in (stable, previous) if kept is not None)
        actions += history.prune(revisions, used_hashes, daemon_set.spec.revisionHistoryLimit)
        has_more = len(actions) >= WRITES_MAX or len(steps.create) > owner.creations_max(
            CREATIONS_MAX
        )
        status, available_at = compute_status(snapshot)
        set_rollout_condition(status, supervision.condition, now)
        due = [deadline for deadline in (requeue_at, available_at) if deadline is not None]
        return Decision(
            [*actions[: WRITES_MAX - 1], *status_writes(RESOURCE, daemon_set, status)],
            now if has_more else supervision.earliest(min(due, default=None)),
        )

    def _fits_of(
        self,
        view: ClusterView,
        daemon_set: apps.DaemonSet,
        digest: str,
        template: core.PodTemplateSpec,
        role: str = "",
    ) -> dict[str, DaemonFit]:
        """Return each node's eligibility for a template. Only changed nodes are evaluated again.

        `role` tells the cached results for several templates apart.
        """
        meta = daemon_set.metadata
        cached = self._fits.get(meta.uid + role)
        cached_nodes = cached.nodes if cached is not None and cached.digest == digest else {}
        spec = nodes.build_template(template, digest).spec
        evaluated: dict[str, tuple[CacheEntry, DaemonFit]] = {}
        for node in view.list("nodes"):
            name = node.key.name
            node_and_fit = cached_nodes.get(name)
            if node_and_fit is None or node_and_fit[0] is not node:
                node_and_fit = (node, nodes.fit(spec, node.message))
            evaluated[name] = node_and_fit
        self._fits[meta.uid + role] = CachedNodeFits(
            ReconcileKey(meta.namespace, meta.name), digest, evaluated
        )
        return {name: fit for name, (_, fit) in evaluated.items()}

    def _take_snapshot(
        self, view: ClusterView, daemon_set: apps.DaemonSet, digest: str, now: float
    ) -> rollout.DaemonSetSnapshot:
        """Collect the DaemonSet's pods and nodes."""
        pods: dict[str, list[core.Pod]] = {}
        terminating_nodes: set[str] = set()
        for entry in view.by_index("pods", "owner", daemon_set.metadata.uid):
            name = nodes.target_node(entry.message)
            if not entry.message.metadata.HasField("deletionTimestamp"):
                pods.setdefault(name, []).append(entry.message)
            elif entry.message.status.phase not in readiness.FINISHED:
                terminating_nodes.add(name)
        fits = self._fits_of(view, daemon_set, digest, daemon_set.spec.template)
        return rollout.DaemonSetSnapshot(daemon_set, digest, fits, pods, terminating_nodes, now)

    def _actions(
        self,
        view: ClusterView,
        owner: PodOwner,
        snapshot: rollout.DaemonSetSnapshot,
        steps: rollout.DaemonSetSteps,
        templates: Mapping[str, core.PodTemplateSpec],
    ) -> tuple[list[WriteAction], float | None]:
        """Return the steps' writes, and when the next backoff ends. `templates` is by hash."""
        uid, requeue_at = snapshot.daemon_set.metadata.uid, None
        actions = [owner.delete_pod(view, pod.metadata.name) for pod in steps.delete]
        for pod in steps.ended:
            backoff_key = (uid, nodes.target_node(pod))
            wait_s = backoff_s(self._failures.get(backoff_key, 0), 1.0, RETRY_MAX_S)
            due = pod.metadata.creationTimestamp.seconds + wait_s
            if due > snapshot.now:
                requeue_at = min(due, requeue_at or due)
                continue
            self._failures[backoff_key] = min(self._failures.pop(backoff_key, 0) + 1, 20)
            if len(self._failures) > FAILURES_MAX:
                del self._failures[next(iter(self._failures))]
            actions.append(owner.delete_pod(view, pod.metadata.name))
        if steps.create and accepts_new_objects(view, snapshot.daemon_set.metadata.namespace):
            built = {
                digest: nodes.build_template(spec, digest) for digest, spec in templates.items()
            }
            for node in steps.create[: owner.creations_max(CREATIONS_MAX)]:
                template = built[snapshot.digest_for(node)]
                actions += owner.create_pods(nodes.pin_to_node(template, node), 1)
        return actions, requeue_at


def _running_revision(
    snapshot: rollout.DaemonSetSnapshot,
    revisions: history.RevisionHistory,
    stable: CacheEntry | None,
) -> CacheEntry | None:
    """Return the old revision that replaces lost pods while the new one waits, if one started."""
    status = dependencies.status_of(snapshot.daemon_set)
    if status is None or snapshot.daemon_set.spec.updateStrategy.type != "RollingUpdate":
        return None
    pods = Counter(pod.metadata.labels.get(history.LABEL) for pod in _all_pods(snapshot))
    return max(
        (old for old in revisions.olds if old is stable or history.hash_of(old) in status.started),
        key=lambda old: (pods[history.hash_of(old)], old is stable, old.message.revision),
        default=None,
    )


def compute_status(
    snapshot: rollout.DaemonSetSnapshot,
) -> tuple[apps.DaemonSetStatus, float | None]:
    """Return the DaemonSet's status, and when the next ready pod will reach minReadySeconds."""
    daemon_set = snapshot.daemon_set
    status = copy_of(daemon_set.status)
    scheduled = {
        node: [*filter(_is_active_on_node, snapshot.pods.get(node, ()))] for node in snapshot.fits
    }
    eligible = {node for node, fit in snapshot.fits.items() if fit is DaemonFit.RUNS}
    oldest_pods = [
        min(pods, key=_creation_order)
        for node, pods in scheduled.items()
        if pods and node in eligible
    ]
    available = sum(map(snapshot.is_available, oldest_pods))
    ready = [ready_at for pod in oldest_pods if (ready_at := ready_since(pod)) >= 0]
    for field, value in (
        ("desiredNumberScheduled", len(eligible)),
        ("currentNumberScheduled", len(oldest_pods)),
        ("numberMisscheduled", sum(bool(scheduled[node]) for node in scheduled.keys() - eligible)),
        ("numberReady", len(ready)),
        ("updatedNumberScheduled", sum(map(snapshot.is_updated, oldest_pods))),
        ("numberAvailable", available),
        ("numberUnavailable", len(eligible) - available),
    ):
        set_count(status, field, value)
    status.observedGeneration = daemon_set.metadata.generation
    due = [ready_at + daemon_set.spec.minReadySeconds for ready_at in ready]
    return status, min((deadline for deadline in due if deadline > snapshot.now), default=None)


def _all_pods(snapshot: rollout.DaemonSetSnapshot) -> Iterable[core.Pod]:
    return (pod for pods in snapshot.pods.values() for pod in pods)


def _is_active_on_node(pod: core.Pod) -> bool:
    return bool(pod.spec.nodeName) and pod.status.phase not in readiness.FINISHED


def _creation_order(pod: core.Pod) -> tuple[int, str]:
    return (pod.metadata.creationTimestamp.seconds, pod.metadata.name)


def _node_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return all DaemonSets if a node was added or deleted, or its labels or taints changed."""
    old, new = update.old, update.new
    if old and new and _scheduling_inputs(old.message) == _scheduling_inputs(new.message):
        return ()
    return map(key_of, view.list(RESOURCE))


def _scheduling_inputs(node: core.Node) -> tuple[dict[str, str], list[core.Taint]]:
    return dict(node.metadata.labels), list(node.spec.taints)


REGISTRATION = ControllerRegistration(
    create=lambda context: DaemonSetController(context.tally), runs_in_plan=True, order=70
)
