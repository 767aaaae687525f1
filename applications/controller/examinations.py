"""Examines one workload of a release, and knows for how long the result holds (I22).

An examination remembers what it has read from the cluster. It holds while all of that is unchanged,
and until the clock's next second, in which a time limit may pass. A pod's event therefore ends only
the examinations that have read that pod. Time alone changes little about a workload that is ready,
and nothing but the `failure` of one that is rolling out.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, TypeVar

from holdfast.api.objects import (
    conditions,
    configuration,
    dependencies,
    probe_failures,
    readiness,
    rollouts,
    run_states,
)
from holdfast.applications.controller import released_workloads
from holdfast.applications.controller.released_workloads import ReleasedWorkload
from holdfast.applications.model import kinds
from holdfast.control.features.rollouts import pod_checks
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import pod_states, revisions
from holdfast.control.planning.diagnosis.context import GRACE_S, DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.pod_problems import status_problem

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationReleaseStatus,
        ApplicationService,
    )
    from holdfast.applications.controller.crashes import ContainerCrash, CrashWatch
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

SETTLED_S = 10.0
"""How long the examination of a ready workload holds, if nothing that it has read changes."""
_INTERRUPTED = (
    "it was interrupted, as by a drain, an eviction or the loss of its node, and may be half done"
)
_ENDLESS = ("ConfigurationRejected", "DependencyCycle", "WaitingForDependency")
"""The lasting problems that a release does not wait out."""
_UNRECORDED = (kinds.APPLICATIONS, kinds.RELEASES)
"""These change with the progress of any service. The health of a workload depends only on whether
its release is unfinished, which it is for as long as it is examined."""
_Result = TypeVar("_Result")


class ExaminedView:
    """A `ClusterView` that can tell whether its reads would still have the same results."""

    def __init__(self, view: ClusterView) -> None:
        self._view = view
        self._reads: dict[tuple[Callable[..., object], tuple[str, ...]], object] = {}

    def get(self, resource: str, namespace: str, name: str) -> CacheEntry | None:
        """Return the object, or None if it does not exist."""
        return self._read(self._view.get, resource, namespace, name)

    def list(self, resource: str, namespace: str = "") -> Sequence[CacheEntry]:
        """Return the objects of one namespace, or of all."""
        return self._read(self._view.list, resource, namespace)

    def by_index(self, resource: str, index: str, value: str) -> Sequence[CacheEntry]:
        """Return the objects with this value in an index."""
        return self._read(self._view.by_index, resource, index, value)

    def _read(self, method: Callable[..., _Result], *arguments: str) -> _Result:
        result = method(*arguments)
        if arguments[0] not in _UNRECORDED:
            self._reads[method, arguments] = result
        return result

    def is_current(self, view: ClusterView) -> bool:
        """Return whether nothing that was read has changed. Each revision has its own entry."""
        return view is self._view and all(
            method(*arguments) == result for (method, arguments), result in self._reads.items()
        )


def context_of(view: ClusterView, since: float, now: float) -> DiagnosisContext:
    """Return the input of the health rules, for a phase that has begun at the time `since`."""
    context = DiagnosisContext(view, now)
    context.is_brief, context.waited_s = True, now - since
    return context


class WorkloadExamination:
    """What a release knows about a Deployment or a Job. Each result is computed at its first use.

    Use it only while `holds` is true.
    """

    def __init__(
        self,
        view: ClusterView,
        entry: CacheEntry,
        services: list[ApplicationService],
        since: float,
        now: float,
    ) -> None:
        self._view, self._since, self._now = ExaminedView(view), since, now
        # The context caches reads, so one that workloads shared would hide them from the view.
        self._context = context_of(self._view, since, now)
        self.workload = released_workloads.load(self._view, entry, services)
        self._is_ready: bool | None = None
        self._crashes: list[ContainerCrash] | None = None

    def holds(self, view: ClusterView, entry: CacheEntry, since: float, now: float) -> bool:
        """Return whether a new examination would have the same results.

        That does not cover the `failure` of a workload that `is_rolling`.
        """
        if entry is not self.workload.entry or since != self._since:
            return False
        is_recent = int(now) == int(self._now) or (self._now < now and self._outlasts(now))
        return is_recent and self._view.is_current(view)

    def _outlasts(self, now: float) -> bool:
        """Return whether the time until `now` cannot have changed what was found."""
        is_settled = bool(self._is_ready) and now < self._now + SETTLED_S
        return self._crashes == [] and (is_settled or self.is_rolling)

    @cached_property
    def is_rolling(self) -> bool:
        """Whether a Deployment's own status says that it is not ready, which needs no diagnosis."""
        workload = self.workload
        return not workload.is_job and (
            not workload.is_current
            or revisions.has_failed(workload.entry)
            or bool(revisions.progress_of(workload.entry))
        )

    def crashes(self, watch: CrashWatch, release: ApplicationReleaseStatus) -> list[ContainerCrash]:
        """Return the last crash of each new container."""
        if self._crashes is None:
            self._crashes = [*watch.crashes_of(self._view, release, self.workload, self._now)]
        return self._crashes

    @property
    def is_ready(self) -> bool:
        """Whether all its pods are new and ready, or have completed."""
        if self._is_ready is None:
            self._is_ready = self._check_readiness()
        return self._is_ready

    def _check_readiness(self) -> bool:
        entry = self.workload.entry
        if self.is_rolling or (
            not self.workload.is_job and configuration.record_of(entry.message).error
        ):
            return False
        diagnosis = self._diagnose(entry)
        return not diagnosis.progress and diagnosis.obstacle() is None

    @cached_property
    def is_held(self) -> bool:
        """Whether it waits for its dependencies."""
        return dependencies.is_waiting(self.workload.entry.message)

    @cached_property
    def failure(self) -> str:
        """Why a workload that is not ready never will be, or ""."""
        return self._workload_failure() or self._pod_failure()

    @cached_property
    def final_exit(self) -> str:
        """The failure of a pod that is not restarted. It is not counted during its release."""
        if self.workload.is_job or run_states.max_restarts(self.workload.entry.message) is None:
            return ""
        for pod in filter(run_states.is_uncounted, (each.message for each in self.workload.pods)):
            if failed := run_states.failed_container(pod):
                code = failed.state.terminated.exitCode
                return workloads.describe_final_exit(pod.metadata.name, failed.name, code)
        return ""

    @cached_property
    def reason(self) -> str:
        """The `ReleaseReason` that the supervisor reports for the present spec, or ""."""
        message = self.workload.entry.message
        if self.workload.is_job or message.status.observedGeneration < message.metadata.generation:
            return ""
        condition = rollouts.release_condition(message)
        return str(condition.reason) if condition else ""

    def _diagnose(self, entry: CacheEntry) -> Diagnosis:
        return self._context.once(self._context.rules.examine, entry)

    def _workload_failure(self) -> str:
        workload = self.workload
        diagnosis = self._diagnose(workload.entry)
        if diagnosis.is_stale:
            return ""
        for problem in diagnosis.problems:
            is_endless = problem.reason in _ENDLESS and problem.state is ProblemState.LASTING
            if is_endless and self._now >= self._since + GRACE_S:
                return problem.detail or problem.cause
            if problem.state is not ProblemState.FAILED or problem.is_muted or not problem.blocks:
                continue
            if problem.reason in workloads.REJECTIONS:
                rejection = workloads.rejection_reason(self._view, workload.entry)
                return f"its pods cannot be created: {rejection or problem.cause}"
            if problem.reason == "JobFailed":
                crash = problem.pod and status_problem(problem.pod.message)
                failed = conditions.condition(workload.entry.message.status.conditions, "Failed")
                is_crash = failed.reason == "BackoffLimitExceeded"
                if is_crash and _was_interrupted(workload):
                    return _INTERRUPTED
                return crash.cause if crash and is_crash else failed.message or failed.reason
            # A deadline may have passed before the release, which has yet to get its own time.
            is_late = problem.reason == "ProgressDeadlineExceeded"
            if not is_late or self._now >= self._since + _deadline_s(workload):
                return (problem.detail or problem.cause).removeprefix("rolled back: ")
        return ""

    def _pod_failure(self) -> str:
        """Return why a new pod will not become ready. A running Job has its own limits."""
        workload, deadline_s = self.workload, _deadline_s(self.workload)
        for entry in workload.pods:
            pod = entry.message
            is_running = workload.is_job and pod.status.phase != "Pending"
            if is_running or readiness.pod_ready(pod) or not readiness.pod_active(pod):
                continue
            placed = pod_checks.placed_pods(self._view, [pod])
            failure = ""
            if pod.spec.nodeName and not placed:
                continue
            if pod_states.is_stuck(self._context, entry, may_crash=True):
                problem = self._diagnose(entry).obstacle()
                if problem and all(origin.resource != "nodes" for origin in problem.origins):
                    failure = f"pod {entry.key.name}: {(status_problem(pod) or problem).cause}"
            elif placed:
                since = max(self._since, pod_checks.starting_since(placed[0], self._now))
                if self._now >= since + deadline_s:
                    failure = pod_checks.describe_late(pod, deadline_s)
                elif pod_checks.reported_cause(self._view, pod).endswith(
                    probe_failures.REDIRECT_LOOP
                ):
                    # The gateway may already speak to the old pods in the same, wrong way.
                    failure = f"pod {entry.key.name} cannot serve"
            if failure:
                return pod_checks.with_cause(failure, pod_checks.reported_cause(self._view, pod))
        return ""


def _was_interrupted(job: ReleasedWorkload) -> bool:
    """Return whether no pod of a failed Job has failed by itself. An evicted one may be gone."""
    if job.entry.message.spec.template.spec.restartPolicy != "Never":
        return False  # Such a Job deletes its own pods when they have crashed too often.
    return all(
        pod.is_deleting or conditions.is_true(pod.message.status.conditions, conditions.DISRUPTION)
        for pod in job.pods
        if pod.message.status.phase != "Succeeded"
    )


def _deadline_s(workload: ReleasedWorkload) -> float:
    if workload.is_job:
        return rollouts.DEFAULT_DEADLINE_S
    policy = rollouts.policy_of(workload.entry.message)
    return policy.deadline_s if policy else workload.entry.message.spec.progressDeadlineSeconds
