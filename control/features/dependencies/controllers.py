"""Records that the dependencies of a workload's revision are met, and then ungates its pods.

The record comes first, so a revision that has begun to start finishes doing so after a crash,
whatever has become of its dependencies. A workload that has started follows only its Jobs, in order
to remember which of them completed before they were deleted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api import identity, kinds
from holdfast.api.features.dependencies import dependency_states
from holdfast.api.kinds.indexes import SERVICE_LABEL
from holdfast.api.messages import ApiObject, copy_of, remove_where
from holdfast.api.objects import configuration, dependencies, events, release_marks
from holdfast.api.objects.dependencies import (
    CONTROLLER,
    JOBS,
    PODS,
    SERVICES,
    STATUS,
    AwaitedState,
    Dependency,
    DependencyStatus,
)
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.controllers.reconcile import (
    NOTHING,
    WRITES_MAX,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration, ControllerRegistry
from holdfast.control.controllers.updates import update_object
from holdfast.control.features.dependencies.lookup import CachedNamespace
from holdfast.control.registry.intents import Intent
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.cache import CacheEntry, CacheUpdate

SOURCE = events.EventSource(CONTROLLER)
IDENTITY = identity.for_controller(CONTROLLER)
SETTLE_S = 2
"""A revision waits at least this long, so that the rest of the same apply arrives first.

Otherwise it could start on the old state of a dependency that the apply is about to replace.
"""


class DependencyController:
    """Reconciles the objects that have dependencies. A key names one, with its resource."""

    name = CONTROLLER
    interval_s = 0.05

    def __init__(self) -> None:
        self._followed: dict[ReconcileKey, set[ReconcileKey]] = {}  # by dependant
        self._dependants: dict[ReconcileKey, dict[ReconcileKey, None]] = {}  # the inverse
        self._needs_pods: set[ReconcileKey] = set()  # the dependants that follow pods
        self.event_handlers: Mapping[str, EventHandler] = {
            **dict.fromkeys((*dependencies.WORKLOADS.values(), SERVICES), self._object_changed),
            PODS: self._pod_changed,
            dependency_states.SLICES: self._slice_changed,
        }

    def _object_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        entries = [entry for entry in (update.old, update.new) if entry is not None]
        resource, namespace, name = entries[0].key
        key = ReconcileKey(namespace, name, resource=resource)
        keys = [*self._dependants.get(key, ())]
        if resource != SERVICES and any(STATUS in e.message.metadata.annotations for e in entries):
            keys.append(key)
        return keys

    def _slice_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if not self._dependants:
            return
        for entry in filter(None, (update.old, update.new)):
            service = entry.message.metadata.labels.get(SERVICE_LABEL, "")
            key = ReconcileKey(entry.key.namespace, service, resource=SERVICES)
            yield from self._dependants.get(key, ())

    def _pod_changed(self, view: ClusterView, update: CacheUpdate[Pod]) -> Iterable[ReconcileKey]:
        entry = update.entry
        pod = entry.message
        is_gated = dependencies.is_gated(pod)
        if not is_gated and not self._needs_pods:
            return ()
        _, namespace, name = entry.key
        own_key = ReconcileKey(namespace, name, resource=PODS)
        keys = [*self._dependants.get(own_key, ())]
        workload = dependencies.top_workload(pod, CachedNamespace(view, namespace).get)
        if workload is not None:
            node = dependencies.node_of(workload)
            workload_key = ReconcileKey(namespace, node.name, resource=node.resource)
            keys += self._dependants.get(workload_key, ())
            if is_gated or workload_key in self._followed:
                keys.append(workload_key)
        return keys

    def _follow(self, key: ReconcileKey, items: Iterable[Dependency]) -> None:
        """Replace the objects whose changes cause a reconcile of `key`."""
        for target in self._followed.pop(key, ()):
            multimaps.discard(self._dependants, target, key)
        self._needs_pods.discard(key)
        for item in items:
            target = ReconcileKey(key.namespace, item.name, resource=item.resource)
            self._followed.setdefault(key, set()).add(target)
            self._dependants.setdefault(target, {})[key] = None
            if PODS in (item.resource, key.resource) or (item.condition is AwaitedState.STARTED):
                self._needs_pods.add(key)

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Update the object's dependency status, or else ungate the pods that may start."""
        entry = view.get(key.resource, key.namespace, key.name)
        if entry is None or dependencies.is_delegated(entry.message):
            self._follow(key, ())
            return NOTHING
        workload, lookup = entry.message, CachedNamespace(view, key.namespace)
        status = dependencies.status_of(workload)
        pods = [workload] if key.resource == PODS else lookup.pods(workload)
        gated = [pod for pod in pods if dependencies.is_gated(pod)]
        if status is None or (key.resource == PODS and not gated):
            self._follow(key, ())
            return _ungate(view, gated)
        items = dependencies.of(workload)
        is_waiting = dependencies.is_waiting(workload)
        jobs = [
            item._replace(condition=AwaitedState.COMPLETE)  # which follows no pods
            for item in items
            if item.resource == JOBS
        ]
        needed = items if is_waiting or gated else ()
        self._follow(key, needed or jobs)
        new = status._replace(completed=tuple(_completed(items, status, lookup)))
        unmet = [item for item in needed if not self._is_met(view, key.namespace, item, new)]
        revision = dependencies.revision(workload)
        if revision in new.started or not is_waiting:
            new = DependencyStatus(new.started, new.completed)
        elif revision:
            new = _advance(new, revision, unmet, _problem(workload, unmet, lookup), now)
            if not unmet and new.pending and _is_settled(view, workload, items, new.since):
                new = new.with_started(revision)
        if new != status:
            return _write_status(entry, status, new)
        if new.pending and not unmet and revision:
            return Decision(requeue_at=new.since + SETTLE_S)
        # The pods of a revision that was superseded while it waited start only if all is met.
        if unmet or revision not in new.started:
            gated = [p for p in gated if dependencies.revision_of_pod(p, workload) in new.started]
        return _ungate(view, gated)

    def _is_met(
        self, view: ClusterView, namespace: str, item: Dependency, status: DependencyStatus
    ) -> bool:
        lookup = CachedNamespace(view, namespace)
        return dependency_states.evaluate(item, lookup, status.completed).is_met


def _completed(
    items: Iterable[Dependency], status: DependencyStatus, lookup: CachedNamespace
) -> Iterator[str]:
    for name, item in {item.completion: item for item in items}.items():
        if (target := lookup.get(item.resource, item.name)) is None:
            is_kept = name in status.completed
        else:
            is_kept = item.resource == JOBS and dependency_states.is_complete(target)
        if is_kept:
            yield name


def _is_settled(
    view: ClusterView, workload: ApiObject, items: Iterable[Dependency], since: float
) -> bool:
    """Return whether a release has made the change, and the dependencies show their part of it."""
    lookup = CachedNamespace(view, workload.metadata.namespace)
    targets = filter(None, (lookup.get(item.resource, item.name) for item in items))
    return release_marks.is_change_of_release(view, workload, since) and all(
        configuration.is_current(target, lookup.get) for target in targets
    )


def _problem(workload: ApiObject, unmet: list[Dependency], lookup: CachedNamespace) -> str:
    for item in unmet:
        if reason := dependencies.failure_of(item, lookup.get(item.resource, item.name)):
            return f"{item.node} {reason}"
    cycle = unmet and dependency_states.find_cycle(dependencies.node_of(workload), lookup)
    return f"the dependencies form a cycle: {cycle}" if cycle else ""


def _advance(
    status: DependencyStatus, revision: str, unmet: list[Dependency], problem: str, now: float
) -> DependencyStatus:
    """Return the next status of a revision that has not started."""
    since = min(status.since, math.ceil(now)) if status.pending == revision else math.ceil(now)
    if not unmet and now >= since + SETTLE_S:
        return status.with_started(revision)
    waiting = tuple(map(str, unmet))
    return status._replace(pending=revision, since=since, waiting=waiting, problem=problem)


def _write_status(entry: CacheEntry, old: DependencyStatus, new: DependencyStatus) -> Decision:
    def annotate(copy: ApiObject) -> None:
        copy.metadata.annotations[STATUS] = new.encode()

    (action,) = update_object(entry, annotate, "status").actions
    action = replace(action, intent=action.intent._replace(caller=IDENTITY))
    severity = events.EventSeverity.NORMAL
    if new.started != old.started:
        reason, message = "DependenciesMet", "All dependencies are met"
    elif new.problem and new.problem != old.problem:
        severity = events.EventSeverity.WARNING
        reason, message = "DependenciesBlocked", f"Cannot start: {new.problem}"
    elif new.waiting and (new.waiting, new.pending) != (old.waiting, old.pending):
        reason, message = "WaitingForDependencies", f"Waiting for {', '.join(new.waiting)}"
    else:
        return Decision([action])
    reference = events.object_reference(kinds.by_resource(entry.key.resource), entry.message)
    event = RecordedEvent(reference, events.EventInfo(severity, reason, message), SOURCE)
    # A revision that has started has pods to ungate, which should not wait for the interval.
    requeue_at = 0.0 if new.started != old.started else None
    return Decision([replace(action, success_event=event)], requeue_at)


def _ungate(view: ClusterView, pods: Iterable[Pod]) -> Decision:
    actions = []
    for pod in islice(pods, WRITES_MAX):
        entry = view.get(PODS, pod.metadata.namespace, pod.metadata.name)
        assert entry is not None, "the pod came from this view"
        copy = copy_of(pod)
        remove_where(copy.spec.schedulingGates, lambda gate: gate.name == dependencies.GATE)
        actions.append(WriteAction(Intent.update_of(entry, copy)))
    # The pods' updates do not requeue the workload, so it is reconciled again until none is left.
    return Decision(actions, requeue_at=0.0) if actions else NOTHING


REGISTRATION = ControllerRegistration(create=lambda _: DependencyController(), runs_in_plan=False)
"""The simulation of `holdfast plan` runs a subclass instead."""


def register(controllers: ControllerRegistry) -> None:
    """Add the controllers of this feature."""
    controllers.add(REGISTRATION)
