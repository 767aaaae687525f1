"""Decides whether the objects of a release have done what it waits for, or have failed (I22).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.applications import descriptions, records
from holdfast.api.objects import conditions, configuration, dependencies, readiness, rollouts
from holdfast.api.objects.templates import HASH_LABEL
from holdfast.api.rollout import status
from holdfast.control.features.rollouts import pod_checks
from holdfast.control.planning import workloads

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.features.applications.names import ObjectName
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
    from holdfast.control.sessions.request_metrics import FinishedRequests

REJECTED_S = 10.0
"""How long a quota or a policy may reject a workload's pods before the release fails."""


class StepResult(NamedTuple):
    """The state of the objects that a step awaits."""

    is_ready: bool = False
    """Whether all their pods are new and ready, or have completed."""
    ready_services: frozenset[str] = frozenset()
    must_wait: bool = False
    """Whether the release may not succeed yet, although its watch is over."""
    failure: str = ""
    """Why the release has failed, such as "deployment/web failed: ..."."""
    failed_service: str = ""
    failed_pods: str = ""
    """The label selector of the pods whose logs may show the cause."""
    waiting: str = ""
    """What the step waits for."""


class ReleaseEvaluator:
    """The memory of the unfinished releases."""

    def __init__(self) -> None:
        self._start_errors: dict[str, dict[ObjectName, Mapping[str, float]]] = {}  # by uid

    def observe_requests(
        self, _view: ClusterView, _finished: FinishedRequests
    ) -> Iterable[ReconcileKey]:
        """Count requests, and return the namespace and name of each Application to reconcile."""
        return ()

    def forget(self, uid: str) -> None:
        """Drop the memory of a release that has ended or is gone."""
        self._start_errors.pop(uid, None)

    def evaluate(
        self,
        view: ClusterView,
        release: ApplicationRelease,
        awaited: Sequence[ObjectName],
        since: float,
        now: float,
    ) -> StepResult:
        """Examine the objects of a step, whose present phase has begun at the time `since`."""
        errors, spec = self._start_errors.setdefault(release.metadata.uid, {}), release.status.spec
        ready: set[str] = set()
        pending, failed = [], StepResult()
        for key in (each for each in awaited if each[0] != "Ingress"):
            entry = view.get(records.resource_of(key[0]), release.metadata.namespace, key[1])
            progress = _examine(view, entry, errors.get(key, {}), since, now)
            errors[key], subject = progress.start_errors, f"{key[0].lower()}/{key[1]}"
            services = [s.name for s in spec.services if descriptions.workload_of(spec, s) == key]
            if progress.failure and not failed.failure:
                failed = StepResult(
                    failure=f"{subject} failed: {progress.failure}",
                    failed_service=next(iter(services), ""),
                    failed_pods=progress.pods,
                )
            if progress.is_ready:
                ready.update(services)
            else:
                pending.append(subject)
        waiting = f"waiting for {', '.join(pending)}" if pending else ""
        return failed._replace(
            is_ready=not pending, ready_services=frozenset(ready), waiting=waiting
        )


class WorkloadProgress(NamedTuple):
    """The state of one workload in a release."""

    is_ready: bool = False
    """Whether all its pods are new and ready, or it has completed."""
    is_final: bool = False
    """Whether it can also no longer be rolled back."""
    failure: str = ""
    pods: str = ""
    """The label selector of the pods that failed."""
    start_errors: Mapping[str, float] = {}
    """What to pass to the next examination. See `pod_checks.PodHealth`."""


def _examine(
    view: ClusterView,
    entry: CacheEntry | None,
    start_errors: Mapping[str, float],
    since: float,
    now: float,
) -> WorkloadProgress:
    """Examine a workload that a release wrote at the time `since`."""
    if entry is None or entry.is_deleting:
        return WorkloadProgress(failure="it was deleted")
    if entry.key.resource == workloads.JOBS:
        progress = _examine_job(view, entry, start_errors, now)
    else:
        progress = _examine_deployment(view, entry, start_errors, since, now)
    if progress.is_ready or progress.failure or now < since + REJECTED_S:
        return progress
    rejection = workloads.rejection_reason(view, entry)
    return progress._replace(failure=rejection and f"its pods cannot be created: {rejection}")


def _examine_job(
    view: ClusterView, entry: CacheEntry[Job], start_errors: Mapping[str, float], now: float
) -> WorkloadProgress:
    job, pods = entry.message, _pods_of(view, entry.message.metadata.uid)
    selector = f"batch.kubernetes.io/controller-uid={job.metadata.uid}"
    if conditions.is_true(job.status.conditions, "Complete"):
        return WorkloadProgress(is_ready=True, is_final=True)
    if conditions.is_true(job.status.conditions, "Failed"):
        failed = conditions.condition(job.status.conditions, "Failed")
        crash = next(filter(None, map(status.pod_problem, pods)), "")
        reason = crash if crash and failed.reason == "BackoffLimitExceeded" else failed.message
        return WorkloadProgress(failure=reason or failed.reason, pods=selector)
    # A running Job has its own deadline and retries, so only the pods that cannot start count.
    pending = pod_checks.placed_pods(view, (pod for pod in pods if pod.status.phase == "Pending"))
    health = pod_checks.examine(pending, start_errors, rollouts.DEFAULT_DEADLINE_S, 0.0, now)
    return WorkloadProgress(failure=health.failure, start_errors=health.start_errors)


def _examine_deployment(
    view: ClusterView,
    entry: CacheEntry[Deployment],
    start_errors: Mapping[str, float],
    since: float,
    now: float,
) -> WorkloadProgress:
    deployment, observed = entry.message, entry.message.status
    if error := configuration.record_of(deployment).error:
        return WorkloadProgress(failure=error if now >= since + REJECTED_S else "")
    lookup = partial(workloads.message_of, view, entry.key.namespace)
    is_stale = observed.observedGeneration < deployment.metadata.generation
    if is_stale or not configuration.is_current(deployment, lookup):
        return WorkloadProgress()
    owned = view.by_index("replicasets.apps", "owner", deployment.metadata.uid)
    revisions: list[ReplicaSet] = sorted((each.message for each in owned), key=status.revision_of)
    selector = revisions and f"{HASH_LABEL}={revisions[-1].metadata.labels.get(HASH_LABEL, '')}"
    if failure := _reported_failure(deployment):
        return WorkloadProgress(failure=failure, pods=selector or "")
    wanted = deployment.spec.replicas
    if observed.replicas == observed.updatedReplicas == observed.availableReplicas == wanted:
        analysis = conditions.condition(observed.conditions, rollouts.ANALYSIS)
        is_final = analysis is None or analysis.status == "False" or not wanted
        return WorkloadProgress(is_ready=True, is_final=is_final)
    policy = rollouts.policy_of(deployment)
    phases = {record.phase for record in map(rollouts.record_of, revisions) if record}
    is_supervised = policy is not None and rollouts.RevisionPhase.STABLE in phases
    if is_supervised or not revisions or dependencies.is_waiting(deployment):
        return WorkloadProgress()
    # With no good revision to return to, the Deployment's controller checks nothing.
    pods = pod_checks.placed_pods(view, _pods_of(view, revisions[-1].metadata.uid))
    deadline_s = policy.deadline_s if policy else deployment.spec.progressDeadlineSeconds
    health = pod_checks.examine(pods, start_errors, deadline_s, since, now)
    return WorkloadProgress(False, False, health.failure, selector or "", health.start_errors)


def _reported_failure(deployment: Deployment) -> str:
    if rolled_back := rollouts.true_condition(deployment, rollouts.ROLLED_BACK):
        return str(rolled_back.message).removeprefix("rolled back: ")
    progressing = readiness.condition(deployment.status.conditions, "Progressing")
    if progressing is not None and progressing.reason == "ProgressDeadlineExceeded":
        return str(progressing.message)
    return ""


def _pods_of(view: ClusterView, owner_uid: str) -> list[Pod]:
    return [entry.message for entry in view.by_index("pods", "owner", owner_uid)]
