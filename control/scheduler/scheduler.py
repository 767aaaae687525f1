"""The scheduler's core: observes updates, places pending pods and handles the results of writes.

Every observed update must be applied to the node table before a batch is placed. A placed pod is
assumed on its node at once, and forgotten again if its binding is rejected. An unschedulable pod is
marked as such once, and is retried when a node is added or changed or a pod goes away, rather than
on a timer.

A shape is a set of scheduling requirements, shared by all pods that have the same ones. A pod's
traits are the namespace and labels that affinity rules match. A gang is the pods of a PodGroup.
Writes are returned as `Intent` values for the caller to commit.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import events, machine_ports, owners, readiness
from holdfast.api.objects.quotas.names import QUOTAS
from holdfast.api.objects.storage.claims import CLAIMS
from holdfast.control.cache.indexes import NODE_AT
from holdfast.control.scheduler import intents, scores, volumebinding
from holdfast.control.scheduler.affinity_terms import cached_traits
from holdfast.control.scheduler.gang_placement import GangPlacer, GangResult
from holdfast.control.scheduler.gangs import Gangs, GroupKey
from holdfast.control.scheduler.placement import (
    FitAdvisor,
    FitFailure,
    PendingPod,
    Placement,
    PodBinding,
    create_view,
    place,
)
from holdfast.control.scheduler.preemption.nominations import Nomination
from holdfast.control.scheduler.preemption.preemptor import Preemptor
from holdfast.control.scheduler.queue import SchedulingQueue, is_like
from holdfast.control.scheduler.retries import (
    MESSAGE_REFRESH_S,
    RECHECK_DELAY_S,
    RECHECKS_MAX,
    UnschedulableRetrier,
)
from holdfast.control.scheduler.shapes import PodShape, was_changed
from holdfast.system.metrics.histogram import BucketCounts, doubling_bounds

if TYPE_CHECKING:
    import numpy as np

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import Cache, CacheEntry, CacheUpdate
    from holdfast.control.registry.intents import Intent
    from holdfast.control.scheduler.table import NodeTable, PodKey

__all__ = [
    "BATCH_MAX",
    "MESSAGE_REFRESH_S",
    "RECHECKS_MAX",
    "RECHECK_DELAY_S",
    "RESOURCES",
    "Scheduler",
    "SchedulerStep",
]

BATCH_MAX = 100
"""The most pods that are placed in one step (about 50 µs each) and bound in one commit."""
RESOURCES = ("nodes", "pods", "namespaces", "services", intents.GROUPS, *volumebinding.RESOURCES)
"""The resources whose updates the scheduler must observe."""


class SchedulerStep(NamedTuple):
    """The writes that result from one scheduling step."""

    placement: Placement
    writes: list[Intent]
    """One write for each of the placement's bindings, in order, and then all other updates."""
    preemptions: list[Intent]
    """The deletions of preempted pods."""


class Scheduler:
    """Schedules the pods in the cache `objects`.

    `rng` breaks ties between equally good nodes. `advice` adds suggestions to the messages of
    unschedulable pods. `packs` selects bin packing instead of spreading.
    """

    def __init__(
        self,
        objects: Cache,
        rng: np.random.Generator,
        advice: FitAdvisor | None = None,
        *,
        packs: bool = False,
    ) -> None:
        self.events: list[tuple[CacheEntry, events.EventInfo]] = []
        self.unschedulable = 0  # attempts that found no node
        self.preemption_attempts = 0
        self.preemption_victims = BucketCounts(doubling_bounds(1, 7))  # for each nominated pod
        self._objects = objects
        self._rng = rng
        self._view = create_view(objects, advice, packs=packs)
        self._shapes = self._view.shapes
        self._queue = SchedulingQueue(self._size_class if packs else lambda _: 0)
        self._gangs = Gangs()
        self._gang_placer = GangPlacer(self._view, self._gangs)
        self._preemptor = Preemptor(self._view, objects)
        self._retrier = UnschedulableRetrier(
            self._view, self._queue, self._gangs, self._preemptor.nominations
        )
        self._ready_nominations: list[Nomination] = []  # nominated pods whose victims are all gone
        # Placed pods whose bindings are not committed yet.
        self._in_flight: dict[PodKey, PendingPod] = {}
        # Placed pods whose claims are not bound yet. They also stay in `_in_flight` until then.
        self._volume_bindings = volumebinding.PendingVolumeBindings()
        # Placed pods whose claims are now bound. The next step binds these pods to their nodes.
        self._volumes_bound: list[PodBinding] = []

    @property
    def waiting(self) -> int:
        """Return the number of pods that are not bound to a node yet."""
        nominated = len(self._preemptor.nominations) + len(self._ready_nominations)
        return len(self._queue) + len(self._gangs) + len(self._in_flight) + nominated

    @property
    def pending(self) -> dict[str, int]:
        """Return the number of waiting pods by the name of their queue in kube-scheduler.

        A gang's pods count as gated. Any thread may read this.
        """
        return {
            "active": self._queue.ready,
            "backoff": self._queue.backing_off,
            "unschedulable": self._queue.parked + len(self._preemptor.nominations),
            "gated": len(self._gangs),
        }

    @property
    def table(self) -> NodeTable:
        """Return the live node table."""
        return self._view.table

    def deadline(self) -> float | None:
        """Return the next time at which `step` has work to do without an update, or None."""
        due = (self._queue.deadline(), self._retrier.deadline(), self._gangs.deadline())
        return min((when for when in due if when is not None), default=None)

    def take_events(self) -> list[tuple[CacheEntry, events.EventInfo]]:
        """Return the Events to record, each with its pod, and forget them."""
        pending, self.events = self.events, []
        return pending

    def _size_class(self, shape: PodShape) -> int:
        return scores.size_class(shape, self.table)

    def observe(self, resource: str, update: CacheUpdate, now: float) -> None:
        """Apply an update of one of `RESOURCES`.

        Raises `quantity.QuantityError` if the object has an invalid quantity.
        """
        if resource == "pods":
            self._pod_changed(update, now)
        elif resource == "nodes":
            self._node_changed(update, now)
        elif resource == "namespaces":
            self._namespace_changed(update, now)
        elif resource == "services":
            self._service_changed(update, now)
        elif resource == intents.GROUPS:
            self._group_changed(update, now)
        else:
            self._storage_changed(update, now)

    def _node_changed(self, update: CacheUpdate, now: float) -> None:
        if update.new is None:
            if update.old is not None:
                self.table.drop_node(update.old.key.name)
                self._requeue_nominated(update.old.key.name)
            return
        if update.old is None or intents.affects_placement(update.old.message, update.new.message):
            self.table.set_node(update.new.message)
            self._requeue_nominated(update.new.key.name)
            self._retrier.schedule_recheck(now)

    def _requeue_nominated(self, node: str) -> None:
        """Requeue the pods nominated for a changed or deleted node, to choose their node again."""
        for nomination in self._preemptor.nominations.on(node):
            self._preemptor.withdraw(nomination.pod.key)
            self._queue.offer(nomination.pod)

    def _namespace_changed(self, update: CacheUpdate, now: float) -> None:
        old, new = update.old, update.new
        if old and new and old.message.metadata.labels == new.message.metadata.labels:
            return
        self.table.affinity_index.forget_namespaces()
        self._retrier.schedule_recheck(now)

    def _service_changed(self, update: CacheUpdate, now: float) -> None:
        """Keep pods with host ports from the machines on which a Service has those."""
        old, new = (machine_ports.allowed(e.message) if e else {} for e in (update.old, update.new))
        for node in old.keys() | new.keys():
            if (ports := new.get(node, frozenset())) != old.get(node):
                self.table.set_service_ports(update.entry.key[1:], node, ports)
                self._retrier.schedule_recheck(now)

    def _group_changed(self, update: CacheUpdate, now: float) -> None:
        entry = update.entry
        group = (entry.key.namespace, entry.key.name)
        gang = self._gangs.get(group)
        min_count = intents.min_count(entry.message) if update.new else None
        if gang is None or gang.min_count != min_count:
            self._gang_placer.stop(group)
            for pod in self._gangs.declare(group, min_count, now):
                self._queue.offer(pod)

    def _storage_changed(self, update: CacheUpdate, now: float) -> None:
        """Recheck unschedulable pods, and the pods that wait for a changed claim."""
        self._retrier.schedule_recheck(now)
        entry = update.entry
        if entry.key.resource == CLAIMS:
            for binding in self._volume_bindings.of_claim((entry.key.namespace, entry.key.name)):
                self._check_volumes(binding, now)

    def _check_volumes(self, binding: PodBinding, now: float) -> None:
        """Queue a pod's binding if its claims are bound, or undo its placement if binding failed.

        Nothing happens while the claims are still being bound.
        """
        progress = volumebinding.binding_progress(self._objects, binding)
        if progress is volumebinding.BindingProgress.IN_PROGRESS:
            return
        self._volume_bindings.remove(binding.pod.key)
        if progress is volumebinding.BindingProgress.BOUND:
            self._volumes_bound.append(binding)
        else:
            self._in_flight.pop(binding.pod.key, None)
            self.binding_rejected(binding, now)

    def _pod_changed(self, update: CacheUpdate, now: float) -> None:
        entry = update.entry
        key = (entry.key.namespace, entry.key.name)
        pod: core.Pod = entry.message
        if update.new is None or readiness.pod_finished(pod):
            self._withdraw(key)
            if self._volume_bindings.remove(key) is not None:
                self._in_flight.pop(key, None)
            self._preemptor.nominations.remove(key)
            # `left` records that this pod is gone, and returns the nominations that waited only
            # for it.
            self._ready_nominations += self._preemptor.nominations.left(key)
            if self.table.forget(key):
                self._retrier.schedule_recheck(now)
            return
        in_flight = self._in_flight.get(key)
        if entry.indexed[NODE_AT]:
            if in_flight is None:
                self._queue.withdraw(key)
                self._preemptor.nominations.remove(key)
            self._observe_assigned(entry, now)
            return
        if in_flight is not None and in_flight.uid == pod.metadata.uid:
            return
        if intents.skip_reason(pod):
            self._withdraw(key)
            self._preemptor.withdraw(key)
            return
        pending = PendingPod(
            key, pod.metadata.uid, self._shapes.of(pod, entry.owner), cached_traits(entry)
        )
        nomination = self._preemptor.nominations.get(key)
        if nomination is not None and is_like(pending, nomination.pod):
            return
        self._preemptor.withdraw(key)
        if group := intents.group_of(pod):
            self._offer_to_gang(group, pending, now)
        else:
            self._queue.offer(pending)

    def _observe_assigned(self, entry: CacheEntry, now: float) -> None:
        """Record in the node table a pod that has been assigned to a node, or has changed there."""
        key, node, table = (entry.key.namespace, entry.key.name), entry.indexed[NODE_AT], self.table
        pod: core.Pod = entry.message
        if table.node_of(key) != node:
            table.assume(key, node, self._shapes.of(pod, entry.owner), cached_traits(entry))
            self._retrier.pods_placed(now)
        else:
            shape = self._shapes.of(pod, entry.owner) if was_changed(pod) else None
            if table.recount(key, shape, cached_traits(entry)):
                self._retrier.schedule_recheck(now)
        if group := intents.group_of(pod):
            for other in self._gangs.mark_scheduled(group, key):
                self._queue.offer(other)

    def _offer_to_gang(self, group: GroupKey, pod: PendingPod, now: float) -> None:
        """Add a pending pod to its gang, and queue the pods that may now be scheduled alone."""
        gang = self._gangs.get(group)
        if gang is None or gang.waiting.get(pod.key) != pod:
            self._gang_placer.stop(group)
        for member in self._gangs.offer(group, pod, now):
            self._queue.offer(member)

    def _withdraw(self, pod: PodKey) -> None:
        self._queue.withdraw(pod)
        self._gang_placer.stop(self._gangs.withdraw(pod))

    def step(self, now: float) -> SchedulerStep | None:
        """Place one batch, and return its writes. Return None if there is nothing to do."""
        rechecking = self._retrier.step(self._rng, now)
        placed = self._bind_nominated()
        if rechecking:
            placed += self._preemptor.move(self._rng, RECHECKS_MAX)
        writes = [*self._report_incomplete_gangs(now)]
        gang_result = self._gang_placer.step(self._queue.first_priority, self._rng)
        if gang_result is not None:
            placed += gang_result.bindings
            writes += self._report_gang(gang_result, now)
        pods = self._queue.take(BATCH_MAX, now)
        busy = self._retrier.under_way or writes or self._gang_placer.under_way or gang_result
        if not pods and not self._volumes_bound and not placed and not busy:
            return None
        placement = place(self._view, pods, self._rng, self._backlog_of)
        for pod in placement.untried:
            self._queue.offer(pod)
        for binding in placed:
            placement.add(binding)
        if placement.bindings or placement.awaiting_volumes:
            self._retrier.pods_placed(now)
        placement.bindings += self._volumes_bound
        self._volumes_bound.clear()
        bindings = [intents.bind(binding) for binding in placement.bindings]
        for binding in placement.awaiting_volumes:
            self._in_flight[binding.pod.key] = binding.pod
            writes += volumebinding.select_node(self._objects, binding)
        status_writes, deletions = self._preempt(placement, now) if placement.failures else ([], [])
        for binding in placement.bindings:
            self._in_flight[binding.pod.key] = binding.pod
            if binding.pod.shape in self._queue.unschedulable:
                # This pod fitted, so the unschedulable pods of the same shape may fit too.
                self._retrier.schedule_recheck(now)
        return SchedulerStep(placement, [*bindings, *writes, *status_writes], deletions)

    def _backlog_of(self, pod: PendingPod) -> int:
        """Return how many replicas of the pod's ReplicaSet have no node, even if they do not exist.

        Return 0 if a quota could prevent some, because the others would then be spread unevenly.
        """
        namespace, entry = pod.key[0], self._objects.get("pods", *pod.key)
        reference = None if entry is None else owners.controller_of(entry.message.metadata)
        if reference is None or self._objects.count(QUOTAS, namespace):
            return 0
        owner = self._objects.get("replicasets.apps", namespace, reference.name)
        if owner is None or owner.message.metadata.uid != pod.shape.owner:
            return 0
        placed = sum(self.table.owner_counts(pod.shape.owner).values())
        return int(owner.message.spec.replicas) - placed

    def _bind_nominated(self) -> list[PodBinding]:
        """Return the bindings of nominated pods whose victims are gone. Requeue those that fail."""
        freed, self._ready_nominations = self._ready_nominations, []
        placed = []
        for nomination in freed:
            binding = self._preemptor.bind_nominated(nomination, self._rng)
            if binding is None:
                self._queue.offer(nomination.pod)
            else:
                self._queue.withdraw(nomination.pod.key)
                placed.append(binding)
        return placed

    def _report_incomplete_gangs(self, now: float) -> list[Intent]:
        """Return the status writes for the pods of gangs that still lack members."""
        writes = []
        for (namespace, name), gang in self._gangs.incomplete(now):
            text = f'its PodGroup "{name}" does not exist'
            if gang.min_count is not None:
                text = f'it waits for more pods: the PodGroup "{name}" needs {gang.min_count} pods'
            for pod in gang.waiting:
                if self._gangs.update_message((namespace, name), pod, text):
                    writes += self._report_unschedulable(pod, text, now)
        return writes

    def _report_gang(self, gang_result: GangResult, now: float) -> list[Intent]:
        """Return the status writes for a gang's PodGroup, and for its pods if it did not fit."""
        for pod in gang_result.released:
            self._queue.offer(pod)
        writes = []
        gang = self._gangs.get(gang_result.group)
        if gang_result.why and gang is not None:
            self.unschedulable += 1
            for key in gang.waiting:
                if self._gangs.update_message(gang_result.group, key, gang_result.why):
                    writes += self._report_unschedulable(key, gang_result.why, now)
        entry = self._objects.get(intents.GROUPS, *gang_result.group)
        report = intents.report_group(entry, gang_result.why, now) if entry is not None else None
        return [*writes, report] if report is not None else writes

    def _preempt(self, placement: Placement, now: float) -> tuple[list[Intent], list[Intent]]:
        """Try preemption for the failed pods.

        Return their status writes and the victims' deletions.
        """
        writes, failures = [], []
        wait_until_by_owner: dict[str, float] = {}
        for pod, failure in placement.failures:
            if (until := self._preemptor.waits_until(pod, wait_until_by_owner)) > now:
                writes += self._mark_unschedulable(pod, failure, now)
                self._retrier.retry_at(pod.shape, until)
            else:
                failures.append((pod, failure))
        result = self._preemptor.preempt(failures, self._rng)
        self.preemption_attempts += len(failures) - len(result.retry)
        for pod in result.retry:
            self._queue.offer(pod)
        self._ready_nominations += result.ready
        for pod, failure in result.failures:
            writes += self._mark_unschedulable(pod, failure, now)
        for nomination, failure in result.nominated:
            victims = self._preemptor.nominations.victim_count(nomination.pod.key)
            self.preemption_victims.observe(victims)
            message = failure._replace(advice="").message
            text = f"{message} Pods of a lower priority are leaving {nomination.node} for it."
            writes += self._report_unschedulable(nomination.pod.key, text, now, nomination.node)
        for entry, node, _ in result.victims:
            text = f"Preempted by a pod of a higher priority on node {node}"
            self.events.append(
                (entry, events.EventInfo(events.EventSeverity.NORMAL, "Preempted", text))
            )
        return writes, [intent for _, _, intent in result.victims]

    def _mark_unschedulable(self, pod: PendingPod, failure: FitFailure, now: float) -> list[Intent]:
        """Park a pod as unschedulable, and return its status write if the status changes."""
        self.unschedulable += 1
        self._queue.mark_unschedulable(pod, failure.message, now)
        entry = self._objects.get("pods", *pod.key)
        if entry is None or entry.message.metadata.uid != pod.uid:
            self._queue.withdraw(pod.key)
            return []
        return self._report_unschedulable(pod.key, failure.message, now)

    def _report_unschedulable(
        self, pod: PodKey, text: str, now: float, nominated: str = ""
    ) -> list[Intent]:
        """Return the write that marks a pod Unschedulable with `text`, and queue an Event for it.

        Return nothing if the pod is gone or its status already says so.
        """
        entry = self._objects.get("pods", *pod)
        intent = (
            intents.mark_unschedulable(entry, text, now, nominated) if entry is not None else None
        )
        if entry is None or intent is None:
            return []
        event = events.EventInfo(events.EventSeverity.WARNING, "FailedScheduling", text)
        self.events.append((entry, event))
        return [intent]

    def bound(self, binding: PodBinding, entry: CacheEntry | None) -> None:
        """Handle a committed binding. `entry` is the pod, or None if it has changed again since."""
        self._clear_in_flight(binding)
        if entry is not None:
            namespace, name = binding.pod.key
            text = f"Successfully assigned {namespace}/{name} to {binding.node}"
            self.events.append(
                (entry, events.EventInfo(events.EventSeverity.NORMAL, "Scheduled", text))
            )

    def binding_rejected(self, binding: PodBinding, now: float) -> None:
        """Handle a binding that was not committed.

        The placement is undone. If the cache shows the pod on another node, it is recorded there,
        and if it is still pending, it is requeued after a backoff.
        """
        self._clear_in_flight(binding)
        pod = binding.pod
        entry = self._objects.get("pods", *pod.key)
        node = entry.indexed[NODE_AT] if entry else ""
        if node and node == binding.node:
            return
        self.table.forget(pod.key)
        if entry is None or entry.message.metadata.HasField("deletionTimestamp"):
            return
        shape = self._shapes.of(entry.message, entry.owner)
        traits = cached_traits(entry)
        if node:
            self.table.assume(pod.key, node, shape, traits)
        else:
            self._queue.back_off(
                PendingPod(pod.key, entry.message.metadata.uid, shape, traits), now
            )

    def node_selected(self, binding: PodBinding, now: float) -> None:
        """Start waiting for a pod's claims, after their node annotation was written or rejected."""
        self._volume_bindings.add(binding)
        self._check_volumes(binding, now)

    def preemption_rejected(self, intent: Intent, now: float) -> None:
        """Requeue the pods that waited for a victim whose deletion was rejected.

        This happens, for example, if another eviction used up the victim's disruption budget.
        """
        for nomination in self._preemptor.nominations.waiting_for((intent.namespace, intent.name)):
            self._preemptor.withdraw(nomination.pod.key)
            self._queue.back_off(nomination.pod, now)

    def _clear_in_flight(self, binding: PodBinding) -> None:
        if self._in_flight.get(binding.pod.key) is binding.pod:
            del self._in_flight[binding.pod.key]
