"""Decides which pods of a Job to create and delete so that the right number run.

In a `JobSnapshot`, `active` lists the active pods and `running` is their number. `indexed` says
that the Job's completion mode is Indexed, and `by_index` that it also has `backoffLimitPerIndex`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from holdfast.control.controllers.job import indexes, pods
from holdfast.control.controllers.job.tracking import JobSnapshot
from holdfast.system.process.backoff import backoff_s

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

BACKOFF_S = 10.0
BACKOFF_MAX_S = 600.0


@dataclass(slots=True)
class JobSteps:
    """The pod creations and deletions of one reconcile."""

    number: int = 0
    """How many pods without a completion index to create."""
    create: list[int] = field(default_factory=list)
    """The completion indexes that get a new pod."""
    delete: list[core.Pod] = field(default_factory=list)
    requeue_at: float | None = None
    """When a backoff ends and more pods may be created, in Unix seconds."""


def delay_s(failures: int) -> float:
    """Return the backoff before a replacement pod, after this many failures."""
    return backoff_s(failures - 1, BACKOFF_S, BACKOFF_MAX_S) if failures else 0.0


def next_steps(snapshot: JobSnapshot, not_before: float, max_creates: int) -> JobSteps:
    """Return the pods to delete and to create. `max_creates` is the maximum number to create.

    `not_before` is when the Job's backoff ends, in Unix seconds.
    """
    spec, active = snapshot.job.spec, snapshot.running
    if spec.suspend:
        return JobSteps(delete=snapshot.active)
    wanted = _desired_active(snapshot, active)
    duplicates = _duplicates(snapshot) if snapshot.indexed else []
    if duplicates or active > wanted:
        rest = sorted((pod for pod in snapshot.active if pod not in duplicates), key=_progress)
        return JobSteps(delete=[*duplicates, *rest[: max(0, active - len(duplicates) - wanted)]])
    waits_for_termination = spec.podReplacementPolicy == "Failed"
    missing = min(
        wanted - active - (snapshot.terminating_count if waits_for_termination else 0), max_creates
    )
    if missing <= 0:
        return JobSteps()
    if snapshot.by_index:
        return _steps_with_per_index_backoff(
            snapshot, _pending_indexes(snapshot, waits_for_termination), missing
        )
    if not_before > snapshot.now:
        return JobSteps(requeue_at=not_before)
    if snapshot.indexed:
        return JobSteps(create=_pending_indexes(snapshot, waits_for_termination)[:missing])
    return JobSteps(number=missing)


def _desired_active(snapshot: JobSnapshot, active: int) -> int:
    spec, succeeded = snapshot.job.spec, snapshot.job.status.succeeded
    if not spec.HasField("completions"):  # a work queue Job is done after its first success
        return active if succeeded else spec.parallelism
    remaining = spec.completions - succeeded - (snapshot.failed.total if snapshot.by_index else 0)
    return max(0, min(spec.parallelism, remaining))


def _pending_indexes(snapshot: JobSnapshot, waits_for_termination: bool) -> list[int]:
    """Return the indexes that need a pod, lowest first, and no more than could be started.

    Under `podReplacementPolicy: Failed`, a terminating pod still occupies its index.
    """
    occupying = [*snapshot.active, *(snapshot.terminating if waits_for_termination else ())]
    busy = indexes.from_numbers(index for pod in occupying if (index := pods.index_of(pod)) >= 0)
    excluded = snapshot.succeeded.union(busy)
    if snapshot.by_index:
        excluded = excluded.union(snapshot.failed)
    pending = []
    for index in excluded.missing(snapshot.job.spec.completions):
        pending.append(index)
        if len(pending) >= snapshot.job.spec.parallelism + len(snapshot.awaiting_retry):
            break
    return pending


def _steps_with_per_index_backoff(
    snapshot: JobSnapshot, pending_indexes: list[int], limit: int
) -> JobSteps:
    """Create pods for the indexes whose own backoff has ended (`backoffLimitPerIndex` only)."""
    steps = JobSteps()
    for index in pending_indexes:
        failed_pod = snapshot.awaiting_retry.get(index)
        due = (
            pods.ended_at(failed_pod) + delay_s(pods.tries(failed_pod) + 1)
            if failed_pod is not None
            else 0.0
        )
        if due > snapshot.now:
            steps.requeue_at = min(due, steps.requeue_at or due)
        elif len(steps.create) < limit:
            steps.create.append(index)
    return steps


def _duplicates(snapshot: JobSnapshot) -> list[core.Pod]:
    """Return the surplus pods of an indexed Job.

    A pod is surplus if its index is invalid, has succeeded or has another pod with more progress.
    """
    active_indexes = [pods.index_of(pod) for pod in snapshot.active]
    if len(set(active_indexes)) == len(active_indexes) and all(map(snapshot.needs, active_indexes)):
        return []
    ordered = sorted(snapshot.active, key=_progress, reverse=True)
    counts: Counter[int] = Counter()
    duplicates = []
    for pod in ordered:
        index = pods.index_of(pod)
        if counts[index] or not snapshot.needs(index):
            duplicates.append(pod)
        counts[index] += 1
    return duplicates


def _progress(pod: core.Pod) -> tuple[bool, bool, int, str]:
    """Return a sort key that puts the pods with the least progress first."""
    meta = pod.metadata
    is_running = pod.status.phase == "Running"
    return (bool(pod.spec.nodeName), is_running, -meta.creationTimestamp.seconds, meta.name)
