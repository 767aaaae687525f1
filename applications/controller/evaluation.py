"""Decides whether the objects of a release have done what it waits for, or have failed (I22).

The health rules of `holdfast why` say whether a workload is ready or stuck, and whether the gateway
refuses an Ingress. A release is stricter in what it adds: `crashes` examines the new pods, and
`site_watch` the site. The supervisor of rollouts measures each Deployment's requests, and only
reports them. The pods that a release has not started never fail it. `examinations` has the part
that concerns one workload, which is repeated only when that may have another result.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from operator import countOf
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.features.gateway.ingress.problems import IngressReason
from holdfast.api.objects import (
    dependencies,
    rollouts,
)
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.release_marks import RELEASE, is_being_released
from holdfast.api.objects.rollouts import ReleaseReason
from holdfast.applications.controller import answers, examinations, port_watch, site_watch
from holdfast.applications.controller.answers import AnswerHistory
from holdfast.applications.controller.crashes import CrashWatch
from holdfast.applications.controller.examinations import WorkloadExamination
from holdfast.applications.controller.released_workloads import ReleasedWorkload
from holdfast.applications.controller.site_watch import SiteWatch, UnchangedDeployment
from holdfast.applications.model import descriptions, kinds, ownership, records
from holdfast.applications.model.descriptions import START_S, is_served
from holdfast.applications.model.records import ReleasePhase
from holdfast.control.features.rollouts import pod_checks
from holdfast.control.planning.diagnosis.context import GRACE_S
from holdfast.control.planning.diagnosis.result import ProblemState

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationService,
        ApplicationSpec,
        ReleaseCrash,
    )
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.applications.model.names import ObjectName
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView, ReconcileKey
    from holdfast.control.sessions.request_metrics import FinishedRequests

SITES_MAX = 5000
"""The most Ingresses whose answers are remembered. Those that were visited longest ago go first."""
DIAGNOSES_PER_S = 10
"""How many of the Deployments that a release is rolling out are diagnosed in a second, in turns."""
_ABORTED = "aborted on request"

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
    services: dict[ObjectName, list[ApplicationService]]
    """Those of each workload."""
    examined: dict[ObjectName, WorkloadExamination] = field(default_factory=dict)
    """The last examination of each workload that it has written or awaits."""
    diagnosed_at: dict[ObjectName, int] = field(default_factory=dict)
    """The second in which each Deployment has last had its turn."""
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
            application = release.metadata.namespace, ownership.owner_of(status.spec)
            crashes = CrashWatch(since, _first_unproven(view, release))
            site = SiteWatch(release.metadata.namespace, status.spec, since)
            services = _services_by_workload(status.spec)
            memory = _ReleaseMemory(application, is_rollback, crashes, site, services)
            self._releases[uid] = self._by_application[application] = memory
        result = _Evaluation(view, release, memory, self._answers, since, now).run(awaited)
        is_watched = status.phase == ReleasePhase.WATCHING
        memory.looks_good = is_watched and not (result.failure or result.must_wait)
        return result


def _first_unproven(view: ClusterView, release: ApplicationRelease) -> int:
    """Return the store's revision at which the first release after the fallback was requested.

    A rollback that has ended before the next request has left only the fallback's pods.
    """
    key = f"{release.metadata.namespace}/{release.spec.application}"
    releases = view.by_index(kinds.RELEASES, kinds.APPLICATION_INDEX, key)
    later = [each for each in releases if each.message.status.number > release.status.fallback]
    later.sort(key=lambda each: each.message.status.number)
    first = later[:1]
    for earlier, following in pairwise(later):
        has_failed = earlier.message.status.phase == ReleasePhase.FAILED
        if has_failed and earlier.revision < following.created:
            first = [following]
    return first[0].created if first else 0


def _services_by_workload(spec: ApplicationSpec) -> dict[ObjectName, list[ApplicationService]]:
    services: dict[ObjectName, list[ApplicationService]] = {}
    for service in spec.services:
        services.setdefault(descriptions.workload_of(spec, service), []).append(service)
    return services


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
        self._release, self._since, self._now = release, since, now
        self._name, self._namespace = release.metadata.name, release.metadata.namespace
        self._status, self._spec = release.status, release.status.spec
        self._context = examinations.context_of(view, since, now)
        self._services = memory.services

    def run(self, awaited: Sequence[ObjectName]) -> StepResult:
        """Return the result of the step, in which the workloads of earlier steps can fail too."""
        examined, unchanged = self._load(awaited)
        released = {key: each.workload for key, each in examined.items()}
        states = {key: self._is_ready(key, examined.get(key)) for key in awaited}
        pending = [key for key in awaited if not states[key]]
        ready = (self._services.get(key, ()) for key in awaited if states[key])
        waiting = ", ".join(f"{kind.lower()}/{name}" for kind, name in pending)
        reasons = {each.reason for each in examined.values()}
        result = StepResult(
            is_ready=not pending,
            ready_services=frozenset(each.name for services in ready for each in services),
            waiting=waiting and f"waiting for {waiting}",
            is_promoted=ReleaseReason.PROMOTED in reasons,
        )
        self._memory.site.note_disturbances(released.values(), unchanged, self._now)
        watch = self._memory.crashes
        found = [(each.workload, each.crashes(watch, self._status)) for each in examined.values()]
        crashes = watch.examine(self._status, found, self._now)
        if crashes.failure is not None:
            workload, crash = crashes.failure
            cause = pod_checks.reported_cause(self._view, crash.pod)
            culprit = self._service_in(workload, crash.status.name)
            failed = _failed(result, workload, pod_checks.with_cause(crash.describe(), cause))
            culprit = culprit or failed.failed_service
            return failed._replace(failed_service=culprit, crash=crash.to_message())
        for each in examined.values():
            if cause := each.final_exit or self._reported_failure(each):
                return _failed(result, each.workload, cause)
        # Those that a superseded release has written are not this one's until its last step.
        for message, _ in unchanged:
            if self._is_aborted(message) and is_being_released(self._view, message):
                failure = f"deployment/{message.metadata.name} failed: {_ABORTED}"
                return result._replace(failure=failure)
        if failed_step := self._check_pending(result, pending, examined):
            return failed_step
        if self._status.phase == ReleasePhase.WATCHING and not result.is_promoted:
            result = self._check_ports(self._check_site(result, released), released)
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
    ) -> tuple[dict[ObjectName, WorkloadExamination], list[UnchangedDeployment]]:
        """Return the workloads that the release has written or awaits, and other Deployments."""
        examined, unchanged, keys = {}, [], dict.fromkeys(awaited)
        for key in {**keys, **self._services}:
            if key[0] not in ("Deployment", "Job") or (entry := self._get(key)) is None:
                continue
            if key in keys or entry.message.metadata.annotations.get(RELEASE) == self._name:
                examined[key] = self._examine(key, entry)
            elif key[0] == "Deployment":
                unchanged.append(UnchangedDeployment(entry.message, self._services[key]))
        self._memory.examined = examined
        return examined, unchanged

    def _examine(self, key: ObjectName, entry: CacheEntry) -> WorkloadExamination:
        last = self._memory.examined.get(key)
        if last is not None and last.holds(self._view, entry, self._since, self._now):
            return last
        return self._examine_anew(key, entry)

    def _examine_anew(self, key: ObjectName, entry: CacheEntry) -> WorkloadExamination:
        services = self._services.get(key, [])
        return WorkloadExamination(self._view, entry, services, self._since, self._now)

    def _service_in(self, workload: ReleasedWorkload, container: str) -> str:
        names = (each.name for each in workload.services)
        return next(
            (name for name in names if descriptions.container_name(self._spec, name) == container),
            "",
        )

    def _is_ready(self, key: ObjectName, examined: WorkloadExamination | None) -> bool:
        if key[0] == "Ingress":
            return (entry := self._get(key)) is not None and not self._rejection(entry)[0]
        return examined is not None and examined.is_ready

    def _rejection(self, ingress: CacheEntry) -> tuple[str, bool]:
        """Return why the gateway does not serve all of an Ingress, and whether that is final.

        A certificate, an address or the gateway itself may need DNS or an administrator, and no
        rollback brings them.
        """
        for problem in self._context.once(self._context.rules.examine, ingress).problems:
            is_own = problem.reason in [*IngressReason] and not problem.topic
            if is_own and problem.state is not ProblemState.NOTICE:
                return problem.cause, problem.state is ProblemState.FAILED
        return "", False

    def _is_aborted(self, deployment: Deployment) -> bool:
        is_requested = rollouts.action_of(deployment) is rollouts.RolloutAction.ABORT
        return is_requested and not self._memory.is_rollback

    def _reported_failure(self, examined: WorkloadExamination) -> str:
        """Return what a user or the rollouts' supervisor has against a Deployment."""
        message = examined.workload.entry.message
        if examined.workload.is_job or self._memory.is_rollback:
            return ""
        if self._is_aborted(message):
            return _ABORTED
        if examined.reason != ReleaseReason.REQUESTS_FAILED:
            return ""
        analysis = rollouts.release_condition(message)
        is_explained = analysis.lastTransitionTime.seconds < self._memory.site.calm_at + GRACE_S / 2
        return "" if is_explained else str(analysis.message)

    def _check_pending(
        self,
        result: StepResult,
        pending: Sequence[ObjectName],
        examined: dict[ObjectName, WorkloadExamination],
    ) -> StepResult | None:
        """Return the result if one of the objects that are not ready never will be."""
        rolling = [key for key in pending if key in examined and examined[key].is_rolling]
        turns = self._take_turns(rolling)
        for key in pending:
            subject, entry = f"{key[0].lower()}/{key[1]}", self._get(key)
            if entry is None:
                service = next((each.name for each in self._services.get(key, ())), "")
                failure = f"{subject} failed: it was deleted"
                return result._replace(failure=failure, failed_service=service)
            if key not in examined:
                cause, is_final = self._rejection(entry)
                if is_final:
                    return result._replace(failure=f"{subject} failed: {cause}")
            elif key in turns or not examined[key].is_rolling:
                fresh = self._examine_anew(key, entry) if key in turns else examined[key]
                if fresh.failure:
                    return _failed(result, fresh.workload, fresh.failure)
        held = [examined[key] for key in pending if key in examined]
        if not held or not all(each.is_held for each in held):
            self._memory.progressed_at = self._now
        elif self._now >= max(self._since, self._memory.progressed_at) + START_S:
            first = held[0].workload
            cause = f"it is still {dependencies.waiting_message(first.entry.message)}"
            return _failed(result, first, cause)
        return None

    def _take_turns(self, rolling: Sequence[ObjectName]) -> list[ObjectName]:
        """Return the Deployments to diagnose now: none twice in a second, and the oldest first."""
        last, second = self._memory.diagnosed_at, int(self._now)
        left = DIAGNOSES_PER_S - countOf(last.values(), second)
        due = (key for key in rolling if last.get(key) != second)
        turns = sorted(due, key=lambda key: last.get(key, 0))[:left]
        last.update(dict.fromkeys(turns, second))
        return turns

    def _check_ports(self, result: StepResult, released: Iterable[ObjectName]) -> StepResult:
        started = {each.name for key in released for each in self._services.get(key, ())}
        closed = port_watch.find(self._view, self._release, started, self._since, self._now)
        if closed is None or result.failure:
            return result
        if not closed.is_final:
            text = f"waiting for the ports of {closed.service}"
            return result._replace(must_wait=True, waiting=result.waiting or text)
        return result._replace(failure=f"{closed.service} failed: {closed.cause}")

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
