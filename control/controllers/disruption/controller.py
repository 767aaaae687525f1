"""The disruption controller: maintains the status of PodDisruptionBudgets.

An eviction decrements `disruptionsAllowed` in the same commit that deletes the pod. A status
computed before that commit is rejected as a conflict, and one computed after it sees the
terminating pod, so a budget is never exceeded. A `DisruptionSource` does the same in the commit
that begins a disruption, and the pod counts as unhealthy until that has ended.

The tally (`PodTally`) counts each owner's pods incrementally, in groups of pods with the same
state, ready time and labels. A slot identifies one owner in it, and has an empty `kind` for pods
without a controller.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

import holdfast.control.cache.served_kinds as served_kinds
from holdfast.api import kinds
from holdfast.api.errors import ApiError
from holdfast.api.objects import events, eviction, intorstring, owners, readiness
from holdfast.api.objects.conditions import set_count
from holdfast.control.controllers.pod_tally import PodTally, ReplicaState, TallySlot
from holdfast.control.controllers.reconcile import (
    NOTHING,
    ClusterView,
    Decision,
    EventHandler,
    ReconcileKey,
    WriteAction,
    own_key,
)
from holdfast.control.controllers.registration import ControllerRegistration, registered
from holdfast.control.controllers.updates import event_about
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.registry.subresources import scale_of

if TYPE_CHECKING:
    from holdfast.api.policy.v1 import policy_pb2 as policy
    from holdfast.control.cache import CacheEntry, CacheUpdate

INTERVAL_S = 0.1
UNMANAGED = (
    "some of its pods have no controller with a replica count and are not counted; "
    "set minAvailable to a number"
)
REPLICATED = {
    "ReplicaSet": "replicasets.apps",
    "ReplicationController": "replicationcontrollers",
    "StatefulSet": "statefulsets.apps",
}
DEPLOYMENTS = "deployments.apps"


class UnknownScaleError(Exception):
    """The desired replica count of an owner cannot be determined."""


class CoveredPods(NamedTuple):
    """The pods that a budget covers."""

    pods: int
    healthy: int
    owners: tuple[TallySlot, ...]
    """The pods' controlling owners."""
    has_unmanaged: bool
    """Whether some of the pods have no controller."""


class DisruptionController:
    """Maintains the status of budgets. A key names a PodDisruptionBudget."""

    name = "disruption-controller"
    interval_s = INTERVAL_S
    """The minimum time between two reconciles of one key."""

    def __init__(self, tally: PodTally | None = None) -> None:
        """`tally` may be shared with other controllers."""
        self._tally = tally or PodTally()
        self._source = events.EventSource(self.name)
        self.event_handlers: Mapping[str, EventHandler] = {
            eviction.RESOURCE: own_key,
            "pods": self._pod_changed,
            **dict.fromkeys((DEPLOYMENTS, *REPLICATED.values()), _on_scale_change),
            **dict.fromkeys(registered().disruptions, _disruption_changed),
            kinds.CUSTOM: _custom_changed,
        }

    def reconcile(self, view: ClusterView, key: ReconcileKey, now: float) -> Decision:
        """Update the budget's status, on condition that the budget has not changed meanwhile."""
        entry = view.get(eviction.RESOURCE, key.namespace, key.name)
        if entry is None:
            return NOTHING
        budget: policy.PodDisruptionBudget = entry.message
        covered = self._covered_pods(view, budget)
        status = compute_status(view, budget, covered, now)
        if budget.HasField("status") and status == budget.status:
            return NOTHING
        message = type(budget)(status=status)
        intent = Intent(
            IntentVerb.UPDATE, *entry.key, message, "status", entry.revision, budget.metadata.uid
        )
        warning = None
        if covered.has_unmanaged and _depends_on_scale(budget.spec):
            warning = event_about(self._source, entry, "UnmanagedPods", UNMANAGED, warning=True)
        return Decision([WriteAction(intent, warning)])

    def _covered_pods(self, view: ClusterView, budget: policy.PodDisruptionBudget) -> CoveredPods:
        selector, namespace = eviction.selector(budget), budget.metadata.namespace
        pods = healthy = 0
        owners: list[TallySlot] = []
        has_unmanaged = False
        for slot, groups in self._tally.in_namespace(namespace):
            pods_before_slot = pods
            for group, names in groups.items():
                if not (slot.kind or group.active) or not selector.matches(dict(group.labels)):
                    continue
                pods += len(names)
                if not slot.kind:
                    healthy += sum(_is_healthy(view, namespace, name) for name in names)
                elif group.state is ReplicaState.READY:
                    healthy += len(names)
            if pods > pods_before_slot and slot.kind:
                owners.append(slot)
            has_unmanaged = has_unmanaged or (pods > pods_before_slot and not slot.kind)
        for source in registered().disruptions.values():
            for pod in source.pods(view, namespace):
                is_covered = selector.matches(pod.metadata.labels)
                healthy -= is_covered and _is_healthy(view, namespace, pod.metadata.name)
        return CoveredPods(pods, healthy, tuple(owners), has_unmanaged)

    def _pod_changed(self, view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
        old_slot, new_slot = self._tally.count(update)
        budgets = view.list(eviction.RESOURCE, update.entry.key.namespace)
        if not budgets:
            return ()
        orphan = (
            new_slot is not None and not new_slot.kind
        )  # the tally does not track its readiness
        entries = [entry for entry in (update.old, update.new) if entry is not None]
        if old_slot == new_slot and not orphan:
            return ()
        return [
            ReconcileKey(budget.key.namespace, budget.key.name)
            for budget in budgets
            if any(eviction.covers(budget.message, e.labels) for e in entries)
        ]


def compute_status(
    view: ClusterView, budget: policy.PodDisruptionBudget, covered: CoveredPods, now: float
) -> policy.PodDisruptionBudgetStatus:
    """Return the budget's status for these pods."""
    status, problem = type(budget.status)(), ""
    status.CopyFrom(budget.status)
    status.observedGeneration = budget.metadata.generation
    try:
        total, needed = _expected_and_desired(view, budget, covered)
        allowed = max(0, covered.healthy - needed) if total > 0 else 0
        set_count(status, "expectedPods", total)
        set_count(status, "desiredHealthy", needed)
    except UnknownScaleError as error:
        allowed, problem = 0, str(error)
    set_count(status, "currentHealthy", covered.healthy)
    set_count(status, "disruptionsAllowed", allowed)
    eviction.set_allowed_condition(status, now, problem)
    return status


def _expected_and_desired(
    view: ClusterView, budget: policy.PodDisruptionBudget, covered: CoveredPods
) -> tuple[int, int]:
    """Return `expectedPods` and `desiredHealthy`. Raises UnknownScaleError."""
    spec = budget.spec
    if spec.HasField("minAvailable") and not intorstring.is_text(spec.minAvailable):
        return covered.pods, spec.minAvailable.intVal
    if not _depends_on_scale(spec):
        return 0, 0
    total = count_pods(view, budget.metadata.namespace, covered.owners)
    if spec.HasField("maxUnavailable"):
        return total, max(0, total - intorstring.resolve(spec.maxUnavailable, total, round_up=True))
    return total, intorstring.resolve(spec.minAvailable, total, round_up=True)


def count_pods(view: ClusterView, namespace: str, owner_slots: Iterable[TallySlot]) -> int:
    """Return how many pods the owners in `owner_slots` should have. Raises UnknownScaleError."""
    scales: dict[str, int] = {}
    for slot in owner_slots:
        if (replicas := _custom_replicas(view, namespace, slot)) is not None:
            scales[slot.owner] = replicas
            continue
        owner = _scale_owner(view, namespace, slot)
        scales[owner.message.metadata.uid] = owner.message.spec.replicas
    return sum(scales.values())


def _custom_replicas(view: ClusterView, namespace: str, slot: TallySlot) -> int | None:
    """Return the desired replicas of an owner that is a custom resource with a scale subresource.

    Return None for any other owner. Raises UnknownScaleError.
    """
    for definition in served_kinds.crds_of_kind(view, slot.kind):
        kind = definition.storage
        entry = view.get(kind.resource, namespace, slot.name)
        if kind.scale is None or entry is None or entry.message.metadata.uid != slot.owner:
            continue
        try:
            return int(scale_of(kind, entry.message).spec.replicas)
        except ApiError as error:
            raise UnknownScaleError(f"{slot.kind} {slot.name}: {error.message}") from None
    return None


def _scale_owner(view: ClusterView, namespace: str, slot: TallySlot) -> CacheEntry:
    """Return the object that holds the replica count: the pods' owner, or its Deployment."""
    resource = REPLICATED.get(slot.kind)
    if resource is None:
        raise UnknownScaleError(
            f"the {slot.kind} {slot.name} has no replica count; set minAvailable to a number"
        )
    entry = view.get(resource, namespace, slot.name)
    if entry is None or entry.message.metadata.uid != slot.owner:
        raise UnknownScaleError(f"the {slot.kind} {slot.name} of some pods is gone")
    parent = owners.controller_of(entry.message.metadata)
    if parent is not None and parent.kind == "Deployment":
        deployment = view.get(DEPLOYMENTS, namespace, parent.name)
        if deployment is None or deployment.message.metadata.uid != parent.uid:
            raise UnknownScaleError(f"the Deployment {parent.name} of some pods is gone")
        return deployment
    return entry


def _depends_on_scale(spec: policy.PodDisruptionBudgetSpec) -> bool:
    """Return whether the budget depends on the owners' desired replica counts."""
    return spec.HasField("maxUnavailable") or intorstring.is_text(spec.minAvailable)


def _is_healthy(view: ClusterView, namespace: str, name: str) -> bool:
    entry = view.get("pods", namespace, name)
    return entry is not None and readiness.pod_ready(entry.message) and not entry.is_deleting


def _on_scale_change(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the budgets of a namespace in which a workload's replica count has changed."""
    old, new = update.old, update.new
    if old and new and old.message.spec.replicas == new.message.spec.replicas:
        return ()
    return _budgets_in_namespace(view, new or old)


def _custom_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the budgets of a namespace in which a custom resource may have been scaled."""
    old, new = update.old, update.new
    if old and new and old.message.metadata.generation == new.message.metadata.generation:
        return ()
    return _budgets_in_namespace(view, new or old)


def _disruption_changed(view: ClusterView, update: CacheUpdate) -> Iterable[ReconcileKey]:
    """Return the budgets of a namespace in which a pod's disruption may have ended."""
    old = update.old
    disrupts = old and registered().disruptions[old.key.resource].disrupts(old)
    return _budgets_in_namespace(view, old) if disrupts else ()


def _budgets_in_namespace(view: ClusterView, entry: CacheEntry | None) -> Iterable[ReconcileKey]:
    namespace = entry.key.namespace if entry else ""
    budgets = view.list(eviction.RESOURCE, namespace) if namespace else ()
    return [ReconcileKey(budget.key.namespace, budget.key.name) for budget in budgets]


REGISTRATION = ControllerRegistration(
    create=lambda context: DisruptionController(context.tally), runs_in_plan=True, order=130
)
