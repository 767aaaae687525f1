"""Compares the pods before and after the change that `holdfast plan` simulates, by workload.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api import kinds
from holdfast.api.objects import cost, dependencies, readiness
from holdfast.api.rpc.v1 import planning_pb2 as wire
from holdfast.control.cache.indexes import NODE_AT
from holdfast.control.planning import snippets, workloads
from holdfast.control.planning.simulation.hooks import plan_hooks

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

PODS, BUDGETS = "pods", "poddisruptionbudgets.policy"
_NEGLIGIBLE_PER_HOUR = 1e-6


class WorkloadKey(NamedTuple):
    """Identifies an object: a workload, a pod without an owner, or the target of a write."""

    resource: str
    namespace: str
    name: str


class PodSnapshot:
    """The active pods at one moment, by uid. `waiting` holds the uids of those without a node."""

    def __init__(self) -> None:
        self.pods: dict[str, CacheEntry] = {}
        self.waiting: set[str] = set()
        self.workloads: dict[str, WorkloadKey] = {}
        """The top-level workload of each direct owner of pods, keyed by that owner's UID.

        For example, a ReplicaSet's UID maps to its Deployment. This is recorded because the
        simulated change may delete both of them.
        """

    def record_workloads(self, view: ClusterView, entries: Iterable[CacheEntry]) -> None:
        """Record the top-level workloads of these pods in `workloads`."""
        for entry in entries:
            if entry.owner and entry.owner not in self.workloads:
                workload = _workload_of(view, entry)
                if workload.resource != PODS:
                    self.workloads[entry.owner] = workload

    def take(self, entries: Iterable[CacheEntry]) -> None:
        """Add a chunk of pods, skipping those that are not active."""
        for entry in entries:
            pod = entry.message
            if readiness.pod_active(pod):
                uid = pod.metadata.uid
                self.pods[uid] = entry
                if not entry.indexed[NODE_AT] and not dependencies.is_gated(pod):
                    self.waiting.add(uid)


class PlanComparison(NamedTuple):
    """The two states to compare."""

    before: PodSnapshot
    now: PodSnapshot
    """The pods after the change."""
    spent: frozenset[tuple[str, str]]
    """The disruption budgets, as (namespace, name), that allowed no eviction before the change."""


def compare(
    view: ClusterView,
    change: PlanComparison,
    written: Iterable[WorkloadKey],
    readable: Callable[[str], bool],
    failed_creates: Mapping[str, str] = MappingProxyType({}),
) -> wire.PlanReply:
    """Return the differences that the change caused.

    `written` holds the objects that the change writes. A pod that was already waiting for a node is
    reported only if its workload is among them. `readable` says whether the caller may read a
    namespace's pods. `failed_creates` holds the last pod creation error of each workload, by uid.
    """
    reply = wire.PlanReply()
    before, after, spent = change
    written_keys = set(written)
    reply.effects.extend(_effects(view, change, readable))
    waiting = Counter(
        (workload, _reason(after.pods[uid]))
        for uid in after.waiting
        if readable(after.pods[uid].key.namespace)
        and (
            (workload := _workload_of(view, after.pods[uid])) in written_keys
            or uid not in before.waiting
        )
    )
    for (workload, reason), count in sorted(waiting.items()):
        reply.waiting.add(pods=count, reason=reason, **workload._asdict())
    replacing = {(e.resource, e.namespace, e.name) for e in reply.effects if e.made and e.removed}
    for workload in sorted(written_keys):
        if workload.resource in workloads.OWNERS and (entry := view.get(*workload)) is not None:
            failed_create = failed_creates.get(entry.message.metadata.uid, "")
            subject = f"{kinds.by_resource(workload.resource).singular}/{workload.name}"
            texts = [problem.cause for problem in workloads.describe(view, entry, failed_create)]
            for remarks in plan_hooks().workload_remarks:
                texts += remarks(entry, replaces_pods=workload in replacing)
            reply.remarks.extend(f"{subject}: {text}" for text in texts)
            reply.blocked += bool(workloads.rejection_reason(view, entry, failed_create))
    for namespace, name in sorted(spent_budgets(view) - spent):
        if readable(namespace):
            reply.remarks.append(f"the disruption budget {name} would allow no eviction")
    return reply


def _effects(
    view: ClusterView, change: PlanComparison, readable: Callable[[str], bool]
) -> Iterable[wire.Effect]:
    """Return the number of created and removed pods for each workload."""
    effects: dict[WorkloadKey, wire.Effect] = {}

    def effect(entry: CacheEntry) -> wire.Effect:
        workload = change.before.workloads.get(entry.owner) or _workload_of(view, entry)
        return effects.setdefault(workload, wire.Effect(**workload._asdict()))

    before, after = change.before.pods, change.now.pods
    for entry in [after[uid] for uid in after.keys() - before.keys()]:
        if readable(entry.key.namespace):
            counts = effect(entry)
            counts.made += 1
            if node := entry.indexed[NODE_AT]:
                counts.nodes[node] = (counts.nodes.get(node) or 0) + 1
    for entry in [before[uid] for uid in before.keys() - after.keys()]:
        if readable(entry.key.namespace):
            effect(entry).removed += 1
    return [effects[workload] for workload in sorted(effects)]


def _workload_of(view: ClusterView, entry: CacheEntry) -> WorkloadKey:
    top = snippets.top_owner(view, entry.message)
    return WorkloadKey(top.kind.resource, entry.key.namespace, top.name)


def _reason(entry: CacheEntry) -> str:
    condition = readiness.condition(entry.message.status.conditions, "PodScheduled")
    return str(condition.message) if condition is not None else "no scheduler has tried to place it"


def spent_budgets(view: ClusterView) -> frozenset[tuple[str, str]]:
    """Return the namespace and name of each budget that covers pods and allows no eviction."""
    spent = []
    for entry in view.list(BUDGETS):
        status = entry.message.status
        if status.expectedPods and not status.disruptionsAllowed:
            spent.append((entry.key.namespace, entry.key.name))
    return frozenset(spent)


def describe_cost(
    view: ClusterView, change: PlanComparison, readable: Callable[[str], bool]
) -> str:
    """Return the cost change by currency, at the prices in `view`, or "" if there is none."""
    before, after = change.before.pods, change.now.pods
    totals: defaultdict[str, float] = defaultdict(float)
    for sign, pods, others in ((-1, before, after), (1, after, before)):
        for uid, entry in pods.items():
            if others.get(uid) is entry or not readable(entry.key.namespace):
                continue
            node = view.get("nodes", "", entry.message.spec.nodeName)
            if node and (rate := cost.pod_rate(entry.message.spec, node.message)):
                totals[rate.currency] += sign * rate.amount_per_hour
    return ", ".join(
        cost.format_hourly_and_monthly(cost.Rate(abs(total), currency), "+" if total > 0 else "-")
        for currency, total in sorted(totals.items())
        if abs(total) >= _NEGLIGIBLE_PER_HOUR
    )
