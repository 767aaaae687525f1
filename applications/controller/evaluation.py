"""Decides whether the objects of a release have done what it waits for, or have failed (I22).

The health rules of `holdfast why` say whether a workload is ready or stuck, and whether the gateway
refuses an Ingress. A release is stricter in what it adds: `crashes` examines the new pods, and
`site_watch` the site. The supervisor of rollouts measures each Deployment's requests, and only
reports them. The pods that a release has not started never fail it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.features.gateway.ingress.problems import IngressReason
from holdfast.api.objects import (
    completion,
    conditions,
    configuration,
    dependencies,
    readiness,
    rollouts,
)
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.release_marks import RELEASE, is_being_released
from holdfast.api.objects.rollouts import ReleaseReason
from holdfast.applications.controller import answers, released_workloads, site_watch
from holdfast.applications.controller.answers import AnswerHistory
from holdfast.applications.controller.crashes import CrashWatch
from holdfast.applications.controller.released_workloads import ReleasedWorkload, is_served
from holdfast.applications.controller.site_watch import SiteWatch, UnchangedDeployment
from holdfast.applications.model import descriptions, kinds, observation, records
from holdfast.applications.model.descriptions import START_S
from holdfast.applications.model.records import ReleasePhase
from holdfast.control.features.rollouts import pod_checks
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import pod_states
from holdfast.control.planning.diagnosis.context import GRACE_S, DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis, ProblemState
from holdfast.control.planning.pod_problems import status_problem

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationService,
        ReleaseCrash,
    )
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.applications.model.names import ObjectName
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
    from holdfast.control.sessions.request_metrics import FinishedRequests

SITES_MAX = 5000
"""The most Ingresses whose answers are remembered. Those that were visited longest ago go first."""
_ABORTED = "aborted on request"
_INTERRUPTED = (
    "it was interrupted, as by a drain, an eviction or the loss of its node, and may be half done"
)
_ENDLESS = ("ConfigurationRejected", "DependencyCycle", "WaitingForDependency")
"""The lasting problems that a release does not wait out."""

_Application = tuple[str, tuple[str, str]]
"""A namespace, and the result of `application_in`."""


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
    crash: ReleaseCrash | None = None
    waiting: str = ""
    """What the step waits for."""
    is_promoted: bool = False
    """Whether `holdfast rollout promote` has ended the watch."""


@dataclass(slots=True)
class _ReleaseMemory:
    """What the leader remembers about one release, or about its rollback."""

    application: _Application
    is_rollback: bool
    crashes: CrashWatch
    site: SiteWatch
    progressed_at: float = 0.0
    """When it last waited for something other than the dependencies of its workloads."""
    looks_good: bool = False


class ReleaseEvaluator:
    """The memory of the unfinished releases, and of the answers that sites gave before them."""

    def __init__(self) -> None:
        self._releases: dict[str, _ReleaseMemory] = {}  # by uid
        self._by_application: dict[_Application, _ReleaseMemory] = {}
        self._answers: dict[str, AnswerHistory] = {}  # by the Ingress's uid

    def observe_requests(
        self, view: ClusterView, finished: FinishedRequests
    ) -> Iterable[ReconcileKey]:
        """Count requests. An unfinished release is reconciled every second anyway."""
        labels = finished.labels
        is_ingress = labels.route_kind == "Ingress"
        ingress = view.get(INGRESSES, labels.namespace, labels.route) if is_ingress else None
        if ingress is None or (owner := application_in(ingress.labels)) is None:
            return ()
        uid = ingress.message.metadata.uid
        if memory := self._by_application.get((labels.namespace, owner)):
            history = memory.site.answers.setdefault(uid, AnswerHistory())
        else:
            history = self._history_of(uid)
        history.extend([answers.count_of(finished)])
        return ()

    def _history_of(self, uid: str) -> AnswerHistory:
        history = self._answers[uid] = self._answers.pop(uid, AnswerHistory())
        if len(self._answers) > SITES_MAX:
            del self._answers[next(iter(self._answers))]
        return history

    def forget(self, uid: str) -> None:
        """Drop the memory of a release that has ended or is gone.

        The errors of a failed release must not pass for what the site did before the next one.
        """
        if (memory := self._releases.pop(uid, None)) is None:
            return
        if self._by_application.get(memory.application) is memory:
            del self._by_application[memory.application]
        if memory.looks_good:
            for ingress, history in memory.site.answers.items():
                self._history_of(ingress).extend(history.counts)

    def evaluate(
        self,
        view: ClusterView,
        release: ApplicationRelease,
        awaited: Sequence[ObjectName],
        since: float,
        now: float,
    ) -> StepResult:
        """Examine the objects of a step, whose present phase has begun at the time `since`."""
        uid, status = release.metadata.uid, release.status
        is_rollback = status.phase == ReleasePhase.ROLLING_BACK
        memory = self._releases.get(uid)
        if memory is None or memory.is_rollback != is_rollback:
            application = release.metadata.namespace, observation.owner_of(status.spec)
            crashes = CrashWatch(since, _first_unproven(view, release))
            watches = crashes, SiteWatch(release.metadata.namespace, since)
            memory = _ReleaseMemory(application, is_rollback, *watches)
            self._releases[uid] = self._by_application[application] = memory
        result = _Evaluation(view, release, memory, self._answers, since, now).run(awaited)
        is_watched = status.phase == ReleasePhase.WATCHING
        memory.looks_good = is_watched and not (result.failure or result.must_wait)
        return result


def _first_unproven(view: ClusterView, release: ApplicationRelease) -> int:
    """Return the store's revision at which the first release after the fallback was requested."""
    key = f"{release.metadata.namespace}/{release.spec.application}"
    releases = view.by_index(kinds.RELEASES, kinds.APPLICATION_INDEX, key)
    later = (each for each in releases if each.message.status.number > release.status.fallback)
    return min((each.created for each in later), default=0)


class _Evaluation:
    """One examination of a release."""

    def __init__(
        self,
        view: ClusterView,
        release: ApplicationRelease,
        memory: _ReleaseMemory,
        earlier: dict[str, AnswerHistory],
        since: float,
        now: float,
    ) -> None:
        self._view, self._memory, self._earlier = view, memory, earlier
        self._since, self._now = since, now
        self._name, self._namespace = release.metadata.name, release.metadata.namespace
        self._status, self._spec = release.status, release.status.spec
        self._context = DiagnosisContext(view, now)
        self._context.is_brief, self._context.waited_s = True, now - since
        self._services: dict[ObjectName, list[ApplicationService]] = {}
        for service in self._spec.services:
            key = descriptions.workload_of(self._spec, service)
            self._services.setdefault(key, []).append(service)

    def run(self, awaited: Sequence[ObjectName]) -> StepResult:
        """Return the result of the step, in which the workloads of earlier steps can fail too."""
        released, unchanged = self._load(awaited)
        pending = [key for key in awaited if not self._is_ready(key, released.get(key))]
        ready = (self._services.get(key, ()) for key in awaited if key not in pending)
        waiting = ", ".join(f"{kind.lower()}/{name}" for kind, name in pending)
        reasons = {_reason_of(each) for each in released.values()}
        result = StepResult(
            is_ready=not pending,
            ready_services=frozenset(each.name for services in ready for each in services),
            waiting=waiting and f"waiting for {waiting}",
            is_promoted=ReleaseReason.PROMOTED in reasons,
        )
        self._memory.site.note_disturbances(self._spec, released.values(), unchanged, self._now)
        crashes = self._memory.crashes.examine(
            self._view, self._status, [*released.values()], self._now
        )
        if crashes.failure is not None:
            workload, crash = crashes.failure
            cause = pod_checks.reported_cause(self._view, crash.pod)
            culprit = self._service_in(workload, crash.status.name)
            failed = _failed(result, workload, pod_checks.with_cause(crash.describe(), cause))
            culprit = culprit or failed.failed_service
            return failed._replace(failed_service=culprit, crash=crash.to_message())
        for workload in released.values():
            if cause := self._reported_failure(workload):
                return _failed(result, workload, cause)
        # Those that a superseded release has written are not this one's until its last step.
        for message, _ in unchanged:
            if self._is_aborted(message) and is_being_released(self._view, message):
                failure = f"deployment/{message.metadata.name} failed: {_ABORTED}"
                return result._replace(failure=failure)
        if failed_step := self._check_pending(result, pending, released):
            return failed_step
        if self._status.phase == ReleasePhase.WATCHING and not result.is_promoted:
            result = self._check_site(result, released)
            if ReleaseReason.ANALYZING in reasons:
                result = result._replace(must_wait=True)
        if crashes.unproven is not None and not self._memory.is_rollback:
            text = f"waiting for {crashes.unproven.subject} to keep running after its restart"
            result = result._replace(must_wait=True, waiting=result.waiting or text)
        return result

    def _get(self, key: ObjectName) -> CacheEntry | None:
        entry = self._view.get(records.resource_of(key[0]), self._namespace, key[1])
        return None if entry is None or entry.is_deleting else entry

    def _load(
        self, awaited: Sequence[ObjectName]
    ) -> tuple[dict[ObjectName, ReleasedWorkload], list[UnchangedDeployment]]:
        """Return the workloads that the release has written or awaits, and other Deployments."""
        released, unchanged = {}, []
        for key in dict.fromkeys([*awaited, *self._services]):
            if key[0] not in ("Deployment", "Job") or (entry := self._get(key)) is None:
                continue
            if key in awaited or entry.message.metadata.annotations.get(RELEASE) == self._name:
                services = self._services.get(key, [])
                released[key] = released_workloads.load(self._view, entry, services)
            elif key[0] == "Deployment":
                unchanged.append(UnchangedDeployment(entry.message, self._services[key]))
        return released, unchanged

    def _service_in(self, workload: ReleasedWorkload, container: str) -> str:
        names = (each.name for each in workload.services)
        return next(
            (name for name in names if descriptions.container_name(self._spec, name) == container),
            "",
        )

    def _diagnose(self, entry: CacheEntry) -> Diagnosis:
        return self._context.once(self._context.rules.examine, entry)

    def _is_ready(self, key: ObjectName, workload: ReleasedWorkload | None) -> bool:
        if key[0] == "Ingress":
            return (entry := self._get(key)) is not None and not self._rejection(entry)[0]
        if workload is None:
            return False
        message, lookup = workload.entry.message, partial(workloads.message_of, self._view)
        is_current = workload.is_job or (
            not configuration.record_of(message).error
            and configuration.is_current(message, partial(lookup, self._namespace))
        )
        diagnosis = self._diagnose(workload.entry)
        return is_current and not diagnosis.progress and diagnosis.obstacle() is None

    def _rejection(self, ingress: CacheEntry) -> tuple[str, bool]:
        """Return why the gateway does not serve all of an Ingress, and whether that is final.

        A certificate, an address or the gateway itself may need DNS or an administrator, and no
        rollback brings them.
        """
        for problem in self._diagnose(ingress).problems:
            is_own = problem.reason in [*IngressReason] and not problem.topic
            if is_own and problem.state is not ProblemState.NOTICE:
                return problem.cause, problem.state is ProblemState.FAILED
        return "", False

    def _is_aborted(self, deployment: Deployment) -> bool:
        is_requested = rollouts.action_of(deployment) is rollouts.RolloutAction.ABORT
        return is_requested and not self._memory.is_rollback

    def _reported_failure(self, workload: ReleasedWorkload) -> str:
        """Return what a node, a user or the rollouts' supervisor has against a Deployment."""
        message = workload.entry.message
        if not workload.is_job and (cause := _final_exit(workload)):
            return cause
        if workload.is_job or self._memory.is_rollback:
            return ""
        if self._is_aborted(message):
            return _ABORTED
        if _reason_of(workload) != ReleaseReason.REQUESTS_FAILED:
            return ""
        analysis = rollouts.release_condition(message)
        is_explained = analysis.lastTransitionTime.seconds < self._memory.site.calm_at + GRACE_S / 2
        return "" if is_explained else str(analysis.message)

    def _check_pending(
        self,
        result: StepResult,
        pending: Sequence[ObjectName],
        released: dict[ObjectName, ReleasedWorkload],
    ) -> StepResult | None:
        """Return the result if one of the objects that are not ready never will be."""
        for key in pending:
            subject, entry = f"{key[0].lower()}/{key[1]}", self._get(key)
            if entry is None:
                service = next((each.name for each in self._services.get(key, ())), "")
                failure = f"{subject} failed: it was deleted"
                return result._replace(failure=failure, failed_service=service)
            if key not in released:
                cause, is_final = self._rejection(entry)
                if is_final:
                    return result._replace(failure=f"{subject} failed: {cause}")
            elif cause := self._workload_failure(released[key]) or self._pod_failure(released[key]):
                return _failed(result, released[key], cause)
        held = [released[key] for key in pending if key in released]
        if not held or not all(dependencies.is_waiting(each.entry.message) for each in held):
            self._memory.progressed_at = self._now
        elif self._now >= max(self._since, self._memory.progressed_at) + START_S:
            cause = f"it is still {dependencies.waiting_message(held[0].entry.message)}"
            return _failed(result, held[0], cause)
        return None

    def _workload_failure(self, workload: ReleasedWorkload) -> str:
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

    def _pod_failure(self, workload: ReleasedWorkload) -> str:
        """Return why a new pod will not become ready. A running Job has its own limits."""
        deadline_s = _deadline_s(workload)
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
            if failure:
                return pod_checks.with_cause(failure, pod_checks.reported_cause(self._view, pod))
        return ""

    def _check_site(
        self, result: StepResult, released: dict[ObjectName, ReleasedWorkload]
    ) -> StepResult:
        site, since = self._memory.site, self._since
        ingress, cause = site.compare(self._view, self._earlier, since, self._now)
        if cause:
            return self._site_failed(result, ingress, cause, released)
        if ingress:
            text = f"waiting for a good answer from ingress/{ingress}"
            result = result._replace(must_wait=True, waiting=result.waiting or text)
        if site.has_good_answer(since):
            return result
        for workload in released.values():
            if cause := site_watch.lost_first_page(workload):
                if self._now >= since + site_watch.FIRST_ANSWER_S:
                    return _failed(result, workload, cause)
                result = result._replace(must_wait=True)
        return result

    def _site_failed(
        self,
        result: StepResult,
        ingress: str,
        cause: str,
        released: dict[ObjectName, ReleasedWorkload],
    ) -> StepResult:
        """Blame the service that answers, because a database that has failed loses its image."""
        deployments = (each for each in released.values() if not each.is_job)
        ranked = sorted(deployments, key=lambda each: not any(map(is_served, each.services)))
        served = (each.name for each in self._spec.services if is_served(each))
        return result._replace(
            failure=f"ingress/{ingress} failed: {cause}",
            failed_service=next(served, ""),
            failed_pods=ranked[0].selector if ranked else "",
        )


def _failed(result: StepResult, workload: ReleasedWorkload, cause: str) -> StepResult:
    return result._replace(
        failure=f"{workload.subject} failed: {cause}",
        failed_service=next((each.name for each in workload.services), ""),
        failed_pods=workload.selector,
    )


def _was_interrupted(job: ReleasedWorkload) -> bool:
    """Return whether no pod of a failed Job has failed by itself. An evicted one may be gone."""
    if job.entry.message.spec.template.spec.restartPolicy != "Never":
        return False  # Such a Job deletes its own pods when they have crashed too often.
    return all(
        pod.is_deleting or conditions.is_true(pod.message.status.conditions, conditions.DISRUPTION)
        for pod in job.pods
        if pod.message.status.phase != "Succeeded"
    )


def _final_exit(workload: ReleasedWorkload) -> str:
    """Return the failure of a pod that is not restarted. It is not counted during its release."""
    if completion.max_restarts(workload.entry.message) is None:
        return ""
    for pod in filter(completion.is_uncounted, (each.message for each in workload.pods)):
        if failed := completion.failed_container(pod):
            code = failed.state.terminated.exitCode
            return workloads.describe_final_exit(pod.metadata.name, failed.name, code)
    return ""


def _reason_of(workload: ReleasedWorkload) -> str:
    """Return the `ReleaseReason` that the supervisor reports for the present spec, or ""."""
    message = workload.entry.message
    if workload.is_job or message.status.observedGeneration < message.metadata.generation:
        return ""
    condition = rollouts.release_condition(message)
    return str(condition.reason) if condition else ""


def _deadline_s(workload: ReleasedWorkload) -> float:
    if workload.is_job:
        return rollouts.DEFAULT_DEADLINE_S
    policy = rollouts.policy_of(workload.entry.message)
    return policy.deadline_s if policy else workload.entry.message.spec.progressDeadlineSeconds
