"""Sums up the members' reports about one template, for its own status and for its Placement's.

What a silent cluster last reported does not count.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from holdfast.api.errors import ApiError
from holdfast.api.features.federation import placements
from holdfast.api.features.federation.placements import PlacedPhase
from holdfast.api.messages import copy_of
from holdfast.api.objects import conditions
from holdfast.api.placements.v1.placements_pb2 import UnreadyTemplate
from holdfast.api.rollout import status as rollout_status
from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
from holdfast.control.features.federation.placement import records, shares, state
from holdfast.control.features.federation.placement.observation import MESSAGE_CHARACTERS_MAX

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.messages import UnknownObject
    from holdfast.api.placements.v1.placements_pb2 import PlacedObjectSpec, PlacedState
    from holdfast.control.cache import CacheEntry
    from holdfast.control.features.federation.placement.state import PeerKnowledge

COUNT_MAX = 2**31 - 1
_HELD = "the rollout waits for the Placement's other objects in an earlier cluster"
_ROLLOUT_STATUS: Mapping[str, Callable[[Any], rollout_status.RolloutStatus]] = {
    placements.DEPLOYMENTS: rollout_status.deployment_status,
    placements.STATEFUL_SETS: rollout_status.stateful_set_status,
    placements.DAEMON_SETS: rollout_status.daemon_set_status,
}
WITH_STATUS = (*_ROLLOUT_STATUS, *placements.SINGLE_CLUSTER)
"""The resources whose templates get a status."""
_DAEMON_SET_FIELDS = {
    "desiredReplicas": "desiredNumberScheduled",
    "replicas": "currentNumberScheduled",
    "updatedReplicas": "updatedNumberScheduled",
    "readyReplicas": "numberReady",
    "availableReplicas": "numberAvailable",
}
_REPLICA_FIELDS = {name: name for name in _DAEMON_SET_FIELDS if name != "desiredReplicas"}


@dataclass(slots=True)
class TemplateSummary:
    """The state of one template in all of its clusters."""

    placement: str = ""
    """The name of the Placement that selects it, if any."""
    record: PlacedObjectSpec | None = None
    """Its record, if that reflects the present template and Placement."""
    reports: dict[str, PlacedState] = field(default_factory=dict)
    """The reports of its clusters that are not silent."""
    counts: Counter[tuple[str, str]] = field(default_factory=Counter)
    """Its part of the Placement's numbers, by cluster and by field of PlacementClusterStatus."""
    unready: UnreadyTemplate | None = None
    """Why it is not ready, or None if it is."""


def summarize(view: ClusterView, peers: PeerKnowledge, template: CacheEntry) -> TemplateSummary:
    """Return the state of a template."""
    resource, namespace, name = template.key
    record = state.record_of(view, ReconcileKey(namespace, name, resource=resource))
    spec: PlacedObjectSpec | None = record.message.spec if record else None
    placement = placements.placement_of(view, template.message, spec.placement if spec else "")
    summary = TemplateSummary(placement.metadata.name if placement else "")
    problems = [UnreadyTemplate(message="it has not been published yet")]
    generation = placement.metadata.generation if placement else 0
    wanted = (
        template.message.metadata.uid,
        records.version_of(template),
        summary.placement,
        generation,
    )
    if spec is not None and wanted == (
        spec.templateUID,
        spec.templateVersion,
        spec.placement,
        spec.placementGeneration,
    ):
        summary.record = spec
        problems = _add_clusters(summary, spec, view, peers)
    elif spec is not None and spec.removal:
        problems[0].message = "it waits until all clusters have removed the object that it replaces"
    if problems:
        summary.unready = next((problem for problem in problems if problem.failed), problems[0])
        summary.unready.object = placements.object_text(resource, name)
    return summary


def _add_clusters(
    summary: TemplateSummary, spec: PlacedObjectSpec, view: ClusterView, peers: PeerKnowledge
) -> list[UnreadyTemplate]:
    """Add the clusters' reports and numbers to a summary, and return their problems."""
    problems, held = [], []
    name, division = state.name_of(spec), shares.division_of(spec)
    for cluster in spec.clusters:
        summary.counts[cluster.name, "objects"] += not cluster.leaving
        if peers.is_silent(cluster.name):
            continue
        report = peers.report(view, cluster.name, name)
        if report is not None:
            summary.reports[cluster.name] = report
            summary.counts[cluster.name, "replicas"] += report.desiredReplicas
            summary.counts[cluster.name, "availableReplicas"] += report.availableReplicas
        problem = UnreadyTemplate(cluster=cluster.name)
        if cluster.leaving or cluster.held:
            problem.message = "it is being removed" if cluster.leaving else _HELD
            held.append(problem)
        elif report is None or (report.revision, report.division) != (spec.revision, division):
            problem.message = "the cluster has not reported on the change yet"
            problems.append(problem)
        elif report.phase != PlacedPhase.READY:
            problem.failed = report.phase == PlacedPhase.FAILED
            problem.message = report.message[:MESSAGE_CHARACTERS_MAX]
            problems.append(problem)
        else:
            summary.counts[cluster.name, "readyObjects"] += 1
    if all(peers.is_silent(cluster.name) for cluster in spec.clusters):
        names = ", ".join(cluster.name for cluster in spec.clusters)
        message = f"none of its clusters answers ({names})" if names else "it has no cluster"
        problems.append(UnreadyTemplate(message=message))
    return problems + held


def with_status(template: CacheEntry, summary: TemplateSummary, now: float) -> Any:
    """Return a copy of a workload's template with the summed status, or None to keep its status."""
    spec, resource = summary.record, template.key.resource
    if spec is None or not spec.clusters:
        return None
    workload = copy_of(template.message)
    if resource in placements.SINGLE_CLUSTER:
        report = summary.reports.get(spec.clusters[0].name)
        if report is None or report.revision != spec.revision:
            return None
        workload.status.CopyFrom(report.job if resource == placements.JOBS else report.cronJob)
        return workload
    workload.status.observedGeneration = workload.metadata.generation
    fields = _DAEMON_SET_FIELDS if resource == placements.DAEMON_SETS else _REPLICA_FIELDS
    for source, target in fields.items():
        total = sum(
            max(0, getattr(report, source))
            for report in summary.reports.values()
            if source != "updatedReplicas" or report.revision == spec.revision
        )
        conditions.set_count(workload.status, target, min(total, COUNT_MAX))
    if resource == placements.DEPLOYMENTS:
        _set_deployment_conditions(workload, summary.unready, now)
    # The sums can reach the template's replicas early, which would end `rollout status` too soon.
    if summary.unready and _looks_done(resource, workload):
        return workload if _looks_done(resource, template.message) else None
    return workload


def _set_deployment_conditions(
    deployment: Deployment, unready: UnreadyTemplate | None, now: float
) -> None:
    status = deployment.status
    if status.availableReplicas >= min(1, deployment.spec.replicas):
        available = ("True", now, "MinimumReplicasAvailable")
    else:
        available = ("False", now, "MinimumReplicasUnavailable")
    conditions.set_condition(status.conditions, "Available", *available)
    if unready is None:
        progress = ("True", now, "NewReplicaSetAvailable", "All clusters are ready.")
    elif unready.failed:  # Only this reason makes kubectl's `rollout status` fail.
        progress = ("False", now, "ProgressDeadlineExceeded", placements.unready_text(unready))
    else:
        progress = ("True", now, "ReplicaSetUpdated", placements.unready_text(unready))
    conditions.set_condition(status.conditions, "Progressing", *progress)


def _looks_done(resource: str, workload: UnknownObject) -> bool:
    try:
        return _ROLLOUT_STATUS[resource](workload).done
    except ApiError:
        return False
