"""Follows changes through the leader's commits and the nodes' reports, for one term.

Its methods run on hot paths, so they only store numbers, and return at once for a pod that is not
followed. A change is open until all of its pods exist and the followed ones serve, or `OPEN_S_MAX`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import configuration
from holdfast.control.features.tracing.records import (
    PODS,
    REPLICA_SETS,
    TEXT_CHARACTERS_MAX,
    PodRecord,
    ScalingStep,
    TraceRecord,
)

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.rpc.v1.sessions_pb2 import PodStep
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.store.commands import Key

WORKLOAD_CHANGES_MAX = 1000
POD_CHANGES_MAX = 500
"""The most traces that begin with a pod. They do not displace those of workloads."""
CHANGES_PER_OBJECT_MAX = 10
PODS_PER_CHANGE_MAX = 10
FOLLOWED_PODS_MAX = 500
"""The most pods that are followed at once. Further ones are only counted."""
SCALINGS_MAX = 20
"""The most writes of the Deployment controller that a change keeps."""
OPEN_S_MAX = 600.0
ENDPOINT_WAIT_S = 10.0
"""How long a ready pod is watched for an EndpointSlice, before it counts as having no Service."""


class ChangeTracker:
    """The changes of one term. Every `now` is in Unix seconds."""

    def __init__(self, random_bits: Callable[[int], int], proxies: Callable[[], float]) -> None:
        """`proxies` returns the revision that all proxies have applied, or infinity without any."""
        self._random_bits = random_bits
        self._proxies_revision = proxies
        self.open: dict[TraceRecord, None] = {}
        self.unattributed: dict[int, TraceRecord] = {}
        """The changes whose write has not returned yet, by revision."""
        self._workload_changes: dict[TraceRecord, None] = {}  # the oldest first
        self._pod_changes: dict[TraceRecord, None] = {}  # likewise
        self._by_object: dict[Key, list[TraceRecord]] = {}  # likewise
        self._displaced: list[TraceRecord] = []  # closed early, until `close_finished`
        self._unsettled: dict[str, TraceRecord] = {}  # by the UID of a workload or its ReplicaSet
        self._followed: dict[tuple[str, str, str], PodRecord] = {}
        self._unlisted: dict[str, dict[str, PodRecord]] = {}  # ready pods by namespace and UID
        self._unapplied: dict[PodRecord, None] = {}
        self._applied: dict[str, int] = {}  # revisions by proxy

    def changes_of(self, key: Key) -> list[TraceRecord]:
        """Return the changes that concern an object, the newest first."""
        changes = list(self._by_object.get(key, ()))
        if key.resource in (PODS, REPLICA_SETS):
            changes += (
                change
                for change in self._workload_changes
                if change.key.namespace == key.namespace and _includes(change, key)
            )
        return sorted(changes, key=lambda change: -change.revision)

    def workloads_changed(self, updates: Sequence[CacheUpdate], now: float) -> None:
        """Handle a commit's updates to one kind of workload."""
        for _, old, new, _ in updates:
            entry = new or old
            assert entry is not None, "an update must have an old or a new object"
            change = self._unsettled.get(entry.message.metadata.uid)
            if entry.key.resource == REPLICA_SETS and _has_deployment(entry):
                self._replica_set_changed(old, new, now)
            elif new is None:
                self._settle(change, now)
            elif action := _action(old, new, change):
                self._settle(change, now)
                change = self._begin(new, action, now)
                self._unsettled[change.uid] = change
            elif change is not None and change.observe(new.message, now):
                change.error = ""
                self._settle(change, now)

    def pods_changed(self, updates: Sequence[CacheUpdate], now: float) -> None:
        """Handle a commit's updates to pods."""
        followed = self._followed
        for _, old, new, _ in updates:
            if old is None:
                assert new is not None, "an update must have an old or a new object"
                self._pod_created(new, now)
            elif old.key in followed:
                self._pod_updated(followed[old.key], new, now)

    def creation_rejected(self, owner_uid: str, message: str) -> None:
        """Note that a controller could not create a pod."""
        if change := self._unsettled.get(owner_uid):
            change.error = message[:TEXT_CHARACTERS_MAX]

    def follows(self, step: PodStep) -> bool:
        """Return whether a step is about a pod that is being traced."""
        return (PODS, step.namespace, step.pod) in self._followed

    def steps_reported(self, node: str, steps: Iterable[PodStep], now: float) -> None:
        """Handle a node's report on its pods."""
        for step in steps:
            pod = self._followed.get((PODS, step.namespace, step.pod))
            if pod is not None and pod.uid == step.uid and pod.node == node:
                pod.add_step(step, now)

    def slices_changed(self, updates: Sequence[CacheUpdate], now: float) -> None:
        """Handle a commit's updates to EndpointSlices."""
        for _, _, new, revision in updates:
            if new is None or not (unlisted := self._unlisted.get(new.key.namespace)):
                continue
            for endpoint in new.message.endpoints:
                if endpoint.targetRef.uid in unlisted and endpoint.conditions.ready:
                    pod = unlisted.pop(endpoint.targetRef.uid)
                    pod.listed_at, pod.slice_revision, pod.awaits_proxies = now, revision, True
                    self._unapplied[pod] = None
        self._release_applied(now)

    def proxy_applied(self, proxy: str, revision: int, applied_at: float, now: float) -> None:
        """Note the EndpointSlice revision of a node's proxies or gateway, or 0 if it has left."""
        before = self._applied.pop(proxy, 0)
        if revision:
            self._applied[proxy] = revision
        if revision == before:
            return
        has_progressed = False
        for pod in self._unapplied:
            if before < pod.slice_revision <= revision:
                pod.applied_at = max(pod.applied_at, pod.listed_at, applied_at)
                has_progressed = True
        if has_progressed:
            self._release_applied(now)

    def applied_by(self, proxy: str) -> int:
        """Return the EndpointSlice revision that a proxy has last reported, or 0."""
        return self._applied.get(proxy, 0)

    def lagging_proxies(self, revision: int) -> list[str]:
        """Return the proxies that have not applied a revision."""
        return [proxy for proxy, applied in self._applied.items() if applied < revision]

    def close_finished(self, now: float) -> list[TraceRecord]:
        """Close the changes that have finished or timed out, and return all newly closed ones."""
        self._release_applied(now)
        for unlisted in list(self._unlisted.values()):
            for pod in [pod for pod in unlisted.values() if pod.ready_at + ENDPOINT_WAIT_S <= now]:
                self._unfollow(pod, now)
        self._unlisted = {namespace: pods for namespace, pods in self._unlisted.items() if pods}
        finished = [
            change
            for change in self.open
            if change.committed_at + OPEN_S_MAX <= now
            or (change.settled_at and all(pod.ended_at for pod in change.pods))
        ]
        for change in finished:
            self._close(change, now)
        displaced, self._displaced = self._displaced, []
        return displaced + finished

    def _begin(self, entry: CacheEntry, action: str, now: float) -> TraceRecord:
        key, uid, seed = entry.key, entry.message.metadata.uid, self._random_bits(128)
        change = TraceRecord(key, uid, action, entry.revision, seed, now, now)
        is_pod = key.resource == PODS
        changes = self._pod_changes if is_pod else self._workload_changes
        of_object = self._by_object.setdefault(key, [])
        of_object.append(change)
        changes[change] = self.open[change] = None
        self.unattributed[entry.revision] = change
        if len(of_object) > CHANGES_PER_OBJECT_MAX:
            self._forget(of_object[0], changes, now)
        elif len(changes) > (POD_CHANGES_MAX if is_pod else WORKLOAD_CHANGES_MAX):
            self._forget(next(iter(changes)), changes, now)
        return change

    def _forget(self, change: TraceRecord, changes: dict[TraceRecord, None], now: float) -> None:
        if not change.closed_at:
            self._close(change, now)
            self._displaced.append(change)
        del changes[change]
        self._by_object[change.key].remove(change)
        if not self._by_object[change.key]:
            del self._by_object[change.key]

    def _settle(self, change: TraceRecord | None, now: float) -> None:
        if change is not None:
            change.settled_at = now
            self._detach(change)

    def _detach(self, change: TraceRecord) -> None:
        for uid in (change.uid, *change.replica_sets):
            if self._unsettled.get(uid) is change:
                del self._unsettled[uid]

    def _close(self, change: TraceRecord, now: float) -> None:
        change.closed_at = now
        del self.open[change]
        self.unattributed.pop(change.revision, None)
        self._detach(change)
        for pod in change.pods:
            self._unfollow(pod, now)

    def _replica_set_changed(
        self, old: CacheEntry[ReplicaSet] | None, new: CacheEntry[ReplicaSet] | None, now: float
    ) -> None:
        if new is None or (change := self._unsettled.get(new.owner)) is None:
            return
        replicas, uid = new.message.spec.replicas, new.message.metadata.uid
        if old is None or old.message.spec.replicas != replicas:
            self._unsettled[uid] = change
            change.replica_sets[uid] = (new.key.name, now)
            if len(change.scalings) < SCALINGS_MAX:
                step = ScalingStep(new.key.name, replicas, change.triggered_at, now)
                change.scalings.append(step)
            change.triggered_at = now
        elif new.message.status.availableReplicas > old.message.status.availableReplicas:
            change.triggered_at = now

    def _pod_created(self, entry: CacheEntry[Pod], now: float) -> None:
        change = self._unsettled.get(entry.owner)
        is_full = len(self._followed) >= FOLLOWED_PODS_MAX
        owner, requested_at = "", 0.0
        if change is None:
            if is_full:
                return
            change = self._begin(entry, "create", now)
            change.settled_at = now
        elif is_full or len(change.pods) >= PODS_PER_CHANGE_MAX:
            change.omitted_pods += 1
            return
        elif entry.owner in change.replica_sets:
            owner, requested_at = change.replica_sets[entry.owner]
        else:  # These controllers may wait for one pod before they create the next.
            requested_at = max((change.committed_at, *(pod.ready_at for pod in change.pods)))
        message = entry.message
        gates = tuple(gate.name for gate in message.spec.schedulingGates)
        pod = PodRecord(entry.key, message.metadata.uid, owner, requested_at, now, gates)
        pod.needs_scheduler = not message.spec.nodeName
        change.pods.append(pod)
        self._followed[entry.key] = pod
        self._pod_updated(pod, entry, now)

    def _pod_updated(self, pod: PodRecord, entry: CacheEntry[Pod] | None, now: float) -> None:
        if entry is None or entry.message.metadata.HasField("deletionTimestamp"):
            if not pod.ready_at and not pod.is_failing:
                pod.problem, pod.is_failing = "the pod was deleted", True
            self._unfollow(pod, now)
        elif not pod.ready_at:
            pod.observe(entry.message, now)
            if entry.message.status.phase in ("Succeeded", "Failed"):
                self._unfollow(pod, now)
            elif pod.ready_at:
                self._unlisted.setdefault(pod.key.namespace, {})[pod.uid] = pod

    def _release_applied(self, now: float) -> None:
        if self._unapplied:
            revision = self._proxies_revision()
            for pod in [pod for pod in self._unapplied if pod.slice_revision <= revision]:
                pod.awaits_proxies = False
                if revision == math.inf:  # No proxy is left whose time would mean anything.
                    pod.applied_at = 0.0
                self._unfollow(pod, now)

    def _unfollow(self, pod: PodRecord, now: float) -> None:
        if not pod.ended_at:
            pod.ended_at = now
            if self._followed.get(pod.key) is pod:
                del self._followed[pod.key]
            self._unlisted.get(pod.key.namespace, {}).pop(pod.uid, None)
            self._unapplied.pop(pod, None)


def _has_deployment(replica_set: CacheEntry) -> bool:
    owners = replica_set.message.metadata.ownerReferences
    return any(owner.controller and owner.kind == "Deployment" for owner in owners)


def _includes(change: TraceRecord, key: Key) -> bool:
    if key.resource == PODS:
        return any(pod.key == key for pod in change.pods)
    return any(name == key.name for name, _ in change.replica_sets.values())


def _action(old: CacheEntry | None, new: CacheEntry, unsettled: TraceRecord | None) -> str:
    """Return the kind of change that an update of a workload begins, or "" if it begins none."""
    if old is None:
        return "create"
    before, after = old.message, new.message
    if before.metadata.generation != after.metadata.generation and before.spec != after.spec:
        is_scaled = getattr(before.spec, "replicas", 0) != getattr(after.spec, "replicas", 0)
        return "scale" if is_scaled and before.spec.template == after.spec.template else "update"
    record = after.metadata.annotations.get(configuration.RECORD)
    if record and unsettled is None:  # A changed ConfigMap or Secret rolls out without a new spec.
        was_recorded = record == before.metadata.annotations.get(configuration.RECORD)
        resolve = configuration.resolved_template
        return "" if was_recorded or resolve(before) == resolve(after) else "update"
    return ""
