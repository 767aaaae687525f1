"""Counts each ServiceLevelObjective's requests, scales its workloads and writes its status.

Requests queue their objective, so it is reconciled about once a second under traffic. Without
traffic it is reconciled only while its counts age out, at growing intervals.

The counts and the learned capacities are saved in the status, from which a new leader continues. It
loses the requests since the last write, and those that finish while there is no leader. It does not
know the recent peaks either, so it removes no pods until it has watched the traffic for a while.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.autoscaling.v1 import autoscaling_pb2 as scales
from holdfast.api.features.objectives import slo
from holdfast.api.objects import events
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.api.objects.events import EventInfo, EventSeverity
from holdfast.api.objects.stalled_requests import STALLED_MS
from holdfast.api.slo.v1.slo_pb2 import ServiceLevelObjective, ServiceLevelObjectiveStatus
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
from holdfast.control.features.objectives import inventory, scaling, spending, status
from holdfast.control.features.objectives.ledger import (
    RecentLatencies,
    RequestCounts,
    RequestLedger,
)
from holdfast.control.features.objectives.policy import Recommendation, ScalingPolicy
from holdfast.control.features.objectives.scaling import ScalingConditions, SelectedWorkload
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.sessions.request_metrics import WINDOW_S, HangingRequests

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.sessions.request_metrics import FinishedRequests, RequestMetrics
    from holdfast.control.store.commands import Key

STATUS_REFRESH_S = 15.0
"""How often a status is written if only its measurements change."""
REFRESHES_PER_SECOND_MAX = 20
"""The limit for all objectives together. With many objectives, each is written less often."""
PROBE_BUDGET_MIN = 0.25
"""The share of the error budget that must be left for a probe that may cause slow requests."""


@dataclass(slots=True)
class ObjectiveState:
    """What the controller remembers about one generation of an objective."""

    objective: ServiceLevelObjective
    level: slo.ServiceLevel
    indicator_hash: str
    ledger: RequestLedger
    latencies: RecentLatencies = field(default_factory=RecentLatencies)
    workloads: dict[Key, SelectedWorkload] = field(default_factory=dict)
    is_stale: bool = True
    """Whether `workloads` must be read from the cache again."""
    requests: int = 0
    """The requests since this leader began to count, for Prometheus. So is `bad_requests`."""
    bad_requests: int = 0
    written_at: float = 0.0
    hanging: HangingRequests = field(default_factory=HangingRequests)
    """They count as bad while they hang, and enter the ledger when they end."""
    unreached_at: float = 0.0
    """When a gateway last reached the pods with none of its requests."""


class ObjectiveController:
    """Measures ServiceLevelObjectives and scales their workloads. A key names an objective."""

    name = "service-level-objective"
    interval_s = 1.0

    def __init__(self, requests: RequestMetrics | None = None) -> None:
        """Create the controller. `requests` says whether the measurements are complete."""
        self._requests = requests
        self._source = events.EventSource(self.name)
        self._inventory = inventory.WorkloadInventory()
        self._is_used = False  # whether an objective has existed in this term
        self.states: dict[ReconcileKey, ObjectiveState] = {}
        self.event_handlers: Mapping[str, EventHandler] = {
            **dict.fromkeys(slo.WORKLOADS, self._workload_changed),
            slo.RESOURCE: self._objective_changed,
            inventory.AUTOSCALERS: self._autoscaler_changed,
            "nodes": self._node_changed,
        }

    def observe_requests(
        self, view: ClusterView, finished: FinishedRequests
    ) -> Iterable[ReconcileKey]:
        """Count requests for the objectives that cover them, and return those objectives."""
        if not self._is_used:
            return ()
        objectives, workload_key = self._inventory.attribute(view, finished.labels)
        keys = []
        for entry in objectives:
            keys.append(ReconcileKey(entry.key.namespace, entry.key.name))
            state = self._state(view, entry)
            if (state.level.latency_ms or 0) <= STALLED_MS:
                state.hanging.add(finished)
            if not (total := finished.total):
                continue
            latency_ms = state.level.latency_ms
            bad = finished.failed + (finished.slower_than(latency_ms) if latency_ms else 0)
            state.requests += total
            state.bad_requests += bad
            state.ledger.add(finished.end, total, bad)
            state.latencies.add(finished.end, finished.succeeded)
            if finished.unreached == total:
                state.unreached_at = finished.end
            elif latency_ms and workload_key and (workload := state.workloads.get(workload_key)):
                workload.is_measured = True
                workload.policy.traffic.add(finished, latency_ms)
        return keys

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Scale the objective's workloads if necessary, and write its status if that is due."""
        entry = view.get(slo.RESOURCE, key.namespace, key.name)
        if entry is None:
            self.states.pop(key, None)
            return NOTHING
        state = self._state(view, entry)
        objective, ratio = entry.message, state.level.ratio
        counts, hanging = state.ledger.last(state.ledger.window_s, now), state.hanging.count(now)
        counts = RequestCounts(counts.total + hanging, counts.bad + hanging)
        spare_budget = (1 - PROBE_BUDGET_MIN) * (1 - ratio) * counts.total - counts.bad
        incomplete = self._incomplete(objective, now)
        if now < state.unreached_at + WINDOW_S:
            incomplete = incomplete or "some requests do not reach the pods"
        workloads = [*state.workloads.values()]
        conditions = ScalingConditions(now, incomplete, spare_budget)
        recommendations = scaling.recommend_all(objective, workloads, conditions)
        decisions = [*zip(workloads, recommendations, strict=True)]
        actions = [self._scale(entry, w, d) for w, d in decisions if d.replicas != w.replicas]
        del actions[WRITES_MAX - 1 :]

        old, new = objective.status, ServiceLevelObjectiveStatus()
        new.CopyFrom(old)
        new.observedGeneration = objective.metadata.generation
        note = self._note(objective) if counts.total else _explain_no_data(objective, incomplete)
        status.set_attainment(new, counts, ratio, note, now)
        status.set_burn_rates(new, state.ledger.burn_counts(now), ratio, now)
        status.set_workloads(new, decisions, now)
        status.set_cost(new, objective.spec.cost, workloads, now)
        refresh_s = max(STATUS_REFRESH_S, len(self.states) / REFRESHES_PER_SECOND_MAX)
        if now < state.written_at + refresh_s and status.outline(new) == status.outline(old):
            return Decision(actions, state.written_at + refresh_s)
        _add_history(new, state, now)
        if new != old:
            state.written_at = now
            actions.append(WriteAction(Intent.status_of(slo.RESOURCE, objective, new)))
        warnings = [self._event(entry, info) for info in status.warnings(old, new)]
        newest = now if hanging else state.ledger.newest()
        if newest is None or not (counts.total or new.burnRates):
            return Decision(actions, events=warnings)
        return Decision(actions, now + max(4 * refresh_s, (now - newest) / 4), warnings)

    def _incomplete(self, objective: ServiceLevelObjective, now: float) -> str:
        if self._requests is None:
            return ""
        if objective.spec.HasField("histogram"):
            metadata = objective.metadata
            return self._requests.histogram_problem(metadata.namespace, metadata.name, now)
        return self._requests.incomplete(now)

    def _note(self, objective: ServiceLevelObjective) -> str:
        """Return why a histogram's counts are inexact, or ""."""
        if self._requests is None or not objective.spec.HasField("histogram"):
            return ""
        return self._requests.histogram_note(objective.metadata.namespace, objective.metadata.name)

    def _scale(
        self, entry: CacheEntry, workload: SelectedWorkload, decision: Recommendation
    ) -> WriteAction:
        target = workload.entry
        scale = scales.Scale(spec=scales.ScaleSpec(replicas=decision.replicas))
        uid = target.message.metadata.uid
        change = f"{status.workload_name(workload)} from {workload.replicas} to {decision.replicas}"
        success = f"Scaled {change}: {decision.message}"
        failure = f"Could not scale {change}: {{error}}"
        return WriteAction(
            Intent(IntentVerb.UPDATE, *target.key, scale, "scale", target.revision, uid),
            self._event(entry, EventInfo(EventSeverity.NORMAL, "SuccessfulRescale", success)),
            self._event(entry, EventInfo(EventSeverity.WARNING, "FailedRescale", failure)),
        )

    def _event(self, entry: CacheEntry, info: EventInfo) -> RecordedEvent:
        reference = events.object_reference(kinds.by_resource(slo.RESOURCE), entry.message)
        return RecordedEvent(reference, info, self._source)

    def _state(self, view: ClusterView, entry: CacheEntry[ServiceLevelObjective]) -> ObjectiveState:
        """Return the state of an objective, brought up to date with the cache."""
        key, objective = ReconcileKey(entry.key.namespace, entry.key.name), entry.message
        state = self.states.get(key)
        if state is not None and state.objective.metadata.uid != objective.metadata.uid:
            state = None
        if state is None or state.objective.metadata.generation != objective.metadata.generation:
            state = self.states[key] = _new_state(objective, state)
        state.objective = objective
        if state.is_stale:
            selected = self._inventory.selected(view, key.namespace, objective.spec.selector)
            state.workloads = {w.key: self._read_workload(view, state, w) for w in selected}
            state.is_stale = False
        return state

    def _read_workload(
        self, view: ClusterView, state: ObjectiveState, entry: CacheEntry
    ) -> SelectedWorkload:
        workload = state.workloads.get(entry.key)
        if workload is None or workload.entry.message.metadata.uid != entry.message.metadata.uid:
            workload = _restore_workload(state, entry)
        previous = workload.entry.message
        is_unchanged = previous.spec.template == entry.message.spec.template
        is_scalable = entry.key.resource in slo.SCALABLE
        is_same_pod = is_unchanged and is_scalable and not inventory.is_rolling_out(previous)
        highest = workload.prices.highest if is_same_pod else 0.0
        workload.entry, workload.prices = entry, spending.price_pods(view, entry, highest)
        oldest = slo.scaling(view, entry.message)
        workload.other_scaler = ""
        if autoscaler := self._inventory.autoscaler_of(entry.key):
            workload.other_scaler = f"horizontalpodautoscaler/{autoscaler}"
        elif oldest is not None and oldest.key.name != state.objective.metadata.name:
            workload.other_scaler = f"slo/{oldest.key.name}"
        return workload

    def _invalidate(
        self, view: ClusterView, workloads: Iterable[CacheEntry | None]
    ) -> list[ReconcileKey]:
        """Mark the objectives of some workloads as stale, and return them."""
        keys = [
            ReconcileKey(entry.key.namespace, entry.key.name)
            for workload in filter(None, workloads)
            for entry in slo.selecting(view, workload.key.namespace, inventory.pod_labels(workload))
        ]
        for key in keys:
            if state := self.states.get(key):
                state.is_stale = True
        return keys

    def _workload_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Handle a workload. Its status changes whenever its pods do, so they need no handler."""
        self._inventory.update_workload(update)
        return self._invalidate(view, (update.old, update.new)) if self.states else ()

    def _autoscaler_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        targets = self._inventory.update_autoscaler(update)
        return self._invalidate(view, (view.get(*target) for target in targets))

    def _objective_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Queue an objective with a new spec, and those with which it shares workloads."""
        old, new, self._is_used = update.old, update.new, True
        if old and new and _version(old.message) == _version(new.message):
            return ()
        keys = []
        for entry in filter(None, (old, new)):
            namespace, selector = entry.key.namespace, entry.message.spec.selector
            keys.append(ReconcileKey(namespace, entry.key.name))
            keys += self._invalidate(view, self._inventory.selected(view, namespace, selector))
        return keys

    def _node_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        if not self.states or not spending.changes_prices(update):
            return ()
        for state in self.states.values():
            state.is_stale = True
            for workload in state.workloads.values():
                workload.prices = spending.PodPrices()
        return [*self.states]


def _version(objective: ServiceLevelObjective) -> object:
    metadata = objective.metadata
    return metadata.uid, metadata.generation, metadata.HasField("deletionTimestamp")


def _new_state(objective: ServiceLevelObjective, old: ObjectiveState | None) -> ObjectiveState:
    """Continue from an earlier generation or from the status, if they count the same requests."""
    spec, level = objective.spec, slo.service_level(objective)
    histogram = spec.histogram.name, spec.histogram.selector, spec.histogram.errors
    indicator = repr((level.latency_ms, sorted(spec.selector.items()), histogram))
    digest = hashlib.sha256(indicator.encode()).hexdigest()[:10]
    window_s = slo.parse_window_s(spec.window)
    if old is None or old.indicator_hash != digest:
        saved = objective.status.history if objective.status.indicatorHash == digest else ()
        return ObjectiveState(objective, level, digest, RequestLedger(window_s, saved))
    old.level, old.ledger, old.is_stale = level, RequestLedger(window_s, old.ledger.save()), True
    for workload in old.workloads.values():
        workload.policy.allowed = 1 - level.ratio
    return old


def _restore_workload(state: ObjectiveState, workload: CacheEntry) -> SelectedWorkload:
    allowed, saved_status = 1 - state.level.ratio, state.objective.status
    if saved_status.indicatorHash == state.indicator_hash:
        for saved in saved_status.workloads:
            if (saved.kind, saved.name) == (workload.message.DESCRIPTOR.name, workload.key.name):
                capacity = saved.requestsPerSecondPerPod
                policy = ScalingPolicy(allowed, capacity, saved.revision, saved.failedProbes)
                is_measured = saved.measured or capacity > 0
                return SelectedWorkload(workload, policy, is_measured=is_measured)
    return SelectedWorkload(workload, ScalingPolicy(allowed))


def _add_history(new: ServiceLevelObjectiveStatus, state: ObjectiveState, now: float) -> None:
    """Add the parts of a status that are too costly to compute unless it is written."""
    new.indicatorHash = state.indicator_hash
    del new.history[:]
    new.history.extend(state.ledger.save())
    latency_ms = state.latencies.quantile_ms(state.level.ratio, now)
    new.ClearField("latency")
    if latency_ms is not None:
        new.latency = f"{latency_ms}ms" if latency_ms < 1000 else f"{latency_ms / 1000:g}s"


def _explain_no_data(objective: ServiceLevelObjective, incomplete: str) -> str:
    if objective.spec.HasField("histogram"):
        return incomplete or "the pods' histogram has counted no requests"
    return "no requests for these pods have passed through the gateway"


REGISTRATION = ControllerRegistration(
    create=lambda context: ObjectiveController(context.requests), runs_in_plan=True
)


def register(controllers: ControllerRegistry) -> None:
    """Add the controllers of this feature."""
    controllers.add(REGISTRATION)
