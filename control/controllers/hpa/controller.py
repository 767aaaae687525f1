"""The HPA controller: evaluates each autoscaler every few seconds and scales its target.

As in Kubernetes, earlier recommendations are kept only in memory. After a change of leader, each
stabilization window starts again from the current replica count.

The tally (`PodTally`) counts each owner's pods incrementally, in groups of pods with the same
state, ready time and labels.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.api.autoscaling.v1 import autoscaling_pb2 as scales
from holdfast.api.autoscaling.v2 import autoscaling_pb2 as autoscaling
from holdfast.api.messages import copy_of
from holdfast.api.objects import events, readiness, scrape_annotations
from holdfast.api.objects.event_correlator import RecordedEvent
from holdfast.control.controllers.hpa import (
    metrics,
    normalization,
    recommender,
    request_rate,
    targets,
)
from holdfast.control.controllers.hpa.metrics import HpaContext
from holdfast.control.controllers.hpa.normalization import ScaleHistory
from holdfast.control.controllers.hpa.overlap import SelectorOverlaps
from holdfast.control.controllers.hpa.recommender import HpaEvaluation
from holdfast.control.controllers.pod_tally import PodTally
from holdfast.control.controllers.reconcile import (
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
)
from holdfast.control.controllers.registration import ControllerRegistration
from holdfast.control.controllers.updates import event_about
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.sessions.metric_subscriptions import MetricSubscription
from holdfast.control.sessions.pod_metrics import PodMetricsLookup, no_metrics
from holdfast.control.sessions.request_metrics import WINDOW_S, RequestMetrics

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.hpa.targets import ScaleTarget

    Autoscaler = autoscaling.HorizontalPodAutoscaler
    Status = autoscaling.HorizontalPodAutoscalerStatus

Labels = tuple[tuple[str, str], ...]

RESOURCE = "horizontalpodautoscalers.autoscaling"
SYNC_PERIOD_S = 2.0
SYNCS_PER_SECOND_MAX = 100
"""The limit for all HPAs together. With many HPAs, each is reconciled less often."""
STATUS_REFRESH_S = 15.0
"""How often the metrics in a status and the failure Events are refreshed if nothing else
changes.
"""
FIRST_METRICS_WAIT_S = 10.0
"""How long a new HPA's metric failures are ignored, so that nodes can start reporting its pods."""
WAKE_S_MAX = 600.0
"""How long a woken workload is kept for a pod to become ready, after the last held request."""


@dataclass(slots=True)
class HpaState:
    """What the controller remembers about one HPA. Times are in Unix seconds."""

    since: float
    """When the HPA was first reconciled."""
    history: ScaleHistory = field(default_factory=ScaleHistory)
    status_written_at: float = 0.0
    last_rescale: tuple[int, int, float] | None = None
    """The last requested rescale, as (replicas before, replicas after, time)."""
    rejection: str = ""
    """The error if that rescale was rejected."""
    held_at: float | None = None
    """When a request was last held for the target, until one of its pods is ready."""
    awaited_until: float = 0.0
    """Until when the target must have a replica."""
    exposed_rates: set[bytes] = field(default_factory=set)
    """See `HpaContext`."""

    def record_rejection(self, reason: str) -> None:
        """Record that the registry rejected the rescale."""
        self.rejection = reason


class HpaController:
    """Scales the targets of HorizontalPodAutoscalers. A key names an HPA."""

    name = "horizontal-pod-autoscaler"
    interval_s = 0.0

    def __init__(
        self,
        pod_metrics: PodMetricsLookup = no_metrics,
        tally: PodTally | None = None,
        requests: RequestMetrics | None = None,
    ) -> None:
        """Create the controller.

        `pod_metrics` looks up usage and custom metrics. `tally` may be shared with other
        controllers. `requests` has the gateway's measurements.
        """
        self._pod_metrics = pod_metrics
        self._requests = requests
        self._tally = tally or PodTally()
        self._source = events.EventSource(self.name)
        self._states: dict[ReconcileKey, HpaState] = {}
        self._overlaps = SelectorOverlaps()
        self._exposing: dict[str, dict[str, None]] = {}  # pods that expose metrics, by namespace
        self.event_handlers: Mapping[str, EventHandler] = {
            RESOURCE: _spec_changed,
            "pods": self._pod_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Evaluate the HPA's metrics, and scale its target if necessary."""
        entry = view.get(RESOURCE, key.namespace, key.name)
        if entry is None or entry.message.metadata.HasField("deletionTimestamp"):
            self._states.pop(key, None)
            self._overlaps.forget(key)
            return Decision(subscription=MetricSubscription())
        hpa: autoscaling.HorizontalPodAutoscaler = entry.message
        state = self._states.get(key)
        if state is None:
            state = self._states[key] = HpaState(now)
        requeue_at = now + max(SYNC_PERIOD_S, len(self._states) / SYNCS_PER_SECOND_MAX)
        try:
            target = targets.find(view, key.namespace, hpa.spec.scaleTargetRef)
        except targets.TargetMissingError as error:
            actions, pending_events = self._update_status(
                entry, state, _target_missing(hpa, str(error), now), now
            )
            return Decision(actions, requeue_at, pending_events, subscription=MetricSubscription())
        context = self._build_context(view, key.namespace, target, state, now)
        if request_rate.can_wake(hpa, target.replicas):
            is_held = self._is_held(view, target)
            context = context._replace(is_awaited=_update_wake(state, context, is_held=is_held))
        _update_history(state, target.replicas, hpa, now)
        labels = (labels for labels, _ in self._selected_pods(key.namespace, target))
        overlapping = self._overlaps.find(key, target.selector, labels)
        evaluation = recommender.evaluate(hpa, context, overlapping, state.history)
        subscription = metrics.build_subscription(hpa.spec.metrics, context)
        if evaluation.failures and now < state.since + FIRST_METRICS_WAIT_S and not overlapping:
            return Decision(requeue_at=now + 1.0, subscription=subscription)
        if evaluation.replicas is not None and not state.rejection:
            actions, pending_events = self._scale(entry, target, evaluation, state, now)
            return Decision(
                actions, requeue_at, pending_events, atomic=True, subscription=subscription
            )
        if state.rejection:
            evaluation = _scale_failed(hpa, evaluation, state.rejection, now)
            state.rejection = ""
        actions, pending_events = self._update_status(entry, state, evaluation, now)
        return Decision(actions, requeue_at, pending_events, subscription=subscription)

    def keys_to_wake(self, view: ClusterView, namespace: str) -> Iterable[ReconcileKey]:
        """Yield the HPAs of a namespace whose targets have no replicas but held requests."""
        for entry in view.list(RESOURCE, namespace):
            if request_rate.can_wake(entry.message, replicas=0):
                with contextlib.suppress(targets.TargetMissingError):
                    target = targets.find(view, namespace, entry.message.spec.scaleTargetRef)
                    if self._is_held(view, target):
                        yield ReconcileKey(namespace, entry.key.name)

    def _is_held(self, view: ClusterView, target: ScaleTarget) -> bool:
        held = self._requests.held_services(target.entry.key.namespace) if self._requests else ()
        return bool(held and request_rate.selecting_services(view, target, held))

    def _selected_pods(
        self, namespace: str, target: ScaleTarget
    ) -> Iterable[tuple[Labels, Iterable[str]]]:
        """Yield the active pods that the target's selector matches, grouped by their labels."""
        for _, groups in self._tally.in_namespace(namespace):
            for group, names in groups.items():
                if group.active and target.selector.matches(dict(group.labels)):
                    yield group.labels, names

    def _build_context(
        self, view: ClusterView, namespace: str, target: ScaleTarget, state: HpaState, now: float
    ) -> HpaContext:
        def pods(names: Iterable[str]) -> list[core.Pod]:
            entries = (view.get("pods", namespace, name) for name in names)
            return [entry.message for entry in entries if entry is not None]

        pod_names = (
            name
            for owner, groups in self._tally.in_namespace(namespace)
            if targets.controls_owner(view, target, owner)
            for group, names in groups.items()
            if group.active and target.selector.matches(dict(group.labels))
            for name in names
        )
        exposing = pods(self._exposing.get(namespace, ()))
        return HpaContext(
            view,
            namespace,
            target,
            pods(pod_names),
            exposing,
            self._pod_metrics,
            now,
            self._requests,
            is_awaited=False,
            exposed_rates=state.exposed_rates,
        )

    def _scale(
        self,
        entry: CacheEntry,
        target: ScaleTarget,
        evaluation: HpaEvaluation,
        state: HpaState,
        now: float,
    ) -> tuple[list[WriteAction], list[RecordedEvent]]:
        """Return the scale write and the status write, and the Events for failed metrics.

        The writes are committed atomically, so the status never reports a rescale that failed.
        """
        replicas = evaluation.replicas or 0
        state.last_rescale = (target.replicas, replicas, now)
        state.status_written_at = now
        scale = scales.Scale(spec=scales.ScaleSpec(replicas=replicas))
        target_entry, uid = target.entry, target.entry.message.metadata.uid
        description = f"New size: {replicas}; reason: {evaluation.why}"
        action = WriteAction(
            Intent(
                IntentVerb.UPDATE, *target_entry.key, scale, "scale", target_entry.revision, uid
            ),
            event_about(self._source, entry, "SuccessfulRescale", description),
            event_about(
                self._source,
                entry,
                "FailedRescale",
                f"{description}; error: {{error}}",
                warning=True,
            ),
            state.record_rejection,
        )
        return [action, _status_update(entry, evaluation)], self._failure_events(entry, evaluation)

    def _update_status(
        self, entry: CacheEntry, state: HpaState, evaluation: HpaEvaluation, now: float
    ) -> tuple[list[WriteAction], list[RecordedEvent]]:
        """Return the status write and the failure Events, if they are due.

        They are due at once if anything but metric values changed, and periodically otherwise.
        """
        old, new = entry.message.status, evaluation.status
        if now < state.status_written_at + STATUS_REFRESH_S and _without_metrics(
            old
        ) == _without_metrics(new):
            return [], []
        state.status_written_at = now
        actions = [] if old == new else [_status_update(entry, evaluation)]
        return actions, self._failure_events(entry, evaluation)

    def _failure_events(self, entry: CacheEntry, evaluation: HpaEvaluation) -> list[RecordedEvent]:
        return [
            event_about(self._source, entry, reason, message, warning=True)
            for reason, message in evaluation.failures
        ]

    def _pod_changed(self, _view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        """Update the pod counts. Pod changes queue no keys, because HPAs run on a timer."""
        self._tally.count(update)
        entry = update.entry
        exposing = self._exposing.get(entry.key.namespace, {})
        if (
            update.new
            and scrape_annotations.is_scrape_enabled(entry.message)
            and readiness.pod_active(entry.message)
        ):
            self._exposing.setdefault(entry.key.namespace, exposing)[entry.key.name] = None
        elif entry.key.name in exposing:
            del exposing[entry.key.name]
            if not exposing:
                del self._exposing[entry.key.namespace]
        return ()


def _spec_changed(_view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Reconcile an HPA that was added, deleted or given a new spec. Ignore status updates."""
    old, new = update.old, update.new
    if old and new and old.message.metadata.generation == new.message.metadata.generation:
        return ()
    entry = new or old
    return (ReconcileKey(entry.key.namespace, entry.key.name),) if entry else ()


def _update_history(state: HpaState, current: int, hpa: Autoscaler, now: float) -> None:
    """Seed an empty history with the `current` replica count, and record a successful rescale."""
    if not state.history.recommended:
        state.history.recommended[current] = now
    if state.last_rescale is not None:
        before, after, rescaled_at = state.last_rescale
        state.last_rescale = None
        if current == after:
            behavior = hpa.spec.behavior if hpa.spec.HasField("behavior") else None
            state.history.record_scale_event(
                after - before, rescaled_at, normalization.retention_s(behavior)
            )


def _update_wake(state: HpaState, context: HpaContext, *, is_held: bool) -> bool:
    """Return whether the target must have a replica because of held requests.

    It must until a window after its first pod is ready, even if the requests have timed out by
    then. Otherwise a pod that starts slowly would never serve any.
    """
    now = context.now
    if is_held:
        state.held_at = now
    if state.held_at is not None:
        state.awaited_until = now + WINDOW_S
        if now > state.held_at + WAKE_S_MAX or any(map(readiness.pod_ready, context.pods)):
            state.held_at = None
    return now < state.awaited_until


def _target_missing(hpa: Autoscaler, detail: str, now: float) -> HpaEvaluation:
    """Return the evaluation of an HPA whose target cannot be found."""
    status = recommender.copy_status(hpa)
    message = f"the HPA controller was unable to get the target's current scale: {detail}"
    recommender.set_hpa_condition(
        status, recommender.ABLE, now, ("FailedGetScale", message), holds=False
    )
    return HpaEvaluation(status, failures=[("FailedGetScale", detail)])


def _scale_failed(
    hpa: Autoscaler, evaluation: HpaEvaluation, detail: str, now: float
) -> HpaEvaluation:
    """Return the evaluation of an HPA whose last rescale was rejected."""
    status = recommender.copy_status(hpa)
    status.currentMetrics.MergeFrom(evaluation.status.currentMetrics[len(status.currentMetrics) :])
    message = f"the HPA controller was unable to update the target scale: {detail}"
    recommender.set_hpa_condition(
        status, recommender.ABLE, now, ("FailedUpdateScale", message), holds=False
    )
    return HpaEvaluation(status)


def _status_update(entry: CacheEntry, evaluation: HpaEvaluation) -> WriteAction:
    return WriteAction(Intent.status_of(RESOURCE, entry.message, evaluation.status))


def _without_metrics(status: Status) -> Status:
    """Return a copy of the status without the metric values, which change constantly."""
    copy = copy_of(status)
    copy.ClearField("currentMetrics")
    return copy


REGISTRATION = ControllerRegistration(
    create=lambda context: HpaController(context.pod_metrics, context.tally, context.requests),
    runs_in_plan=True,
    order=120,
)
