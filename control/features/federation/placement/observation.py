"""Describes the state of a placed object in this cluster, for its PlacementReport.

A workload is ready, or has failed, by the same rules as for `holdfast apply --wait`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.federation import placements
from holdfast.api.features.federation.placements import PlacedPhase
from holdfast.api.objects import conditions
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import ProblemState
from holdfast.control.planning.workloads import ROLLING

if TYPE_CHECKING:
    from holdfast.api.placements.v1.placements_pb2 import PlacedState
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

MESSAGE_CHARACTERS_MAX = 512
CONFIGURATION = ("configmaps", "secrets")


def set_phase(report: PlacedState, phase: PlacedPhase, message: str = "") -> None:
    """Set a report's phase and its message."""
    report.phase, report.message = phase, message[:MESSAGE_CHARACTERS_MAX]


def set_counts(report: PlacedState, entry: CacheEntry) -> None:
    """Copy the numbers of a workload's status into a report."""
    resource, workload = entry.key.resource, entry.message
    if resource == placements.JOBS:
        report.job.CopyFrom(workload.status)
        report.job.ClearField("uncountedTerminatedPods")
    elif resource == placements.CRON_JOBS:
        report.cronJob.CopyFrom(workload.status)
    elif resource == placements.DAEMON_SETS:
        report.desiredReplicas = workload.status.desiredNumberScheduled
        report.replicas = workload.status.currentNumberScheduled
        report.updatedReplicas = workload.status.updatedNumberScheduled
        report.readyReplicas = workload.status.numberReady
        report.availableReplicas = workload.status.numberAvailable
    elif resource in ROLLING:
        report.desiredReplicas = workload.spec.replicas
        for field in ("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"):
            setattr(report, field, getattr(workload.status, field))


def set_readiness(report: PlacedState, view: ClusterView, entry: CacheEntry, now: float) -> None:
    """Set the phase of an existing object. A kind without pods is ready once it exists."""
    context = DiagnosisContext(view, now)
    context.is_brief, context.waited_s = True, now - report.since.seconds
    has_pods = entry.key.resource in (*ROLLING, workloads.JOBS, *CONFIGURATION)
    problem = context.rules.examine(context, entry).obstacle() if has_pods else None
    if problem is None:
        set_phase(report, PlacedPhase.READY)
        return
    if problem.pod is not None and problem.subject == entry.key:
        problem = problem.about(f"pod {problem.pod.key.name}")
    has_failed = problem.state is ProblemState.FAILED
    set_phase(report, PlacedPhase.FAILED if has_failed else PlacedPhase.PROGRESSING, problem.detail)


def set_deleted_job(report: PlacedState, previous: PlacedState) -> None:
    """Report the result of a Job that has been deleted in this cluster."""
    report.job.CopyFrom(previous.job)
    if conditions.is_true(previous.job.conditions, "Complete"):
        set_phase(report, PlacedPhase.READY)
    elif conditions.is_true(previous.job.conditions, "Failed"):
        set_phase(report, PlacedPhase.FAILED, previous.message)
    else:
        message = "the Job was deleted before its result was seen, and is not started again"
        set_phase(report, PlacedPhase.FAILED, message)
