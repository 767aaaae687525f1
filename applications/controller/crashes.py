"""Finds the crashes that fail a release (I22).

An exit with 0 is a crash only if it follows the previous exit at once. The first crash of a new pod
fails its release, with one exception. Many programs exit while their database is not up yet, and
rely on being restarted. An exit is therefore excused if its run began before another service of the
same release was up. The release then stays open until the program has run for clearly longer than
it did before.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import ReleaseCrash
from holdfast.api.meta.v1.meta_pb2 import Time
from holdfast.api.objects import conditions, readiness, terminations
from holdfast.applications.controller.released_workloads import (
    ReleasedWorkload,
    ServiceNeed,
    need_of,
)
from holdfast.applications.model import descriptions
from holdfast.control.features.rollouts import pod_checks
from holdfast.control.planning.diagnosis.pod_states import STABLE_AFTER_RESTART_S, STABLE_S

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationReleaseStatus
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView

START_UP_S = {
    (ServiceNeed.POSSIBLE, True): 2.0,
    (ServiceNeed.POSSIBLE, False): 15.0,
    (ServiceNeed.LIKELY, True): 15.0,
    (ServiceNeed.LIKELY, False): 60.0,
}
"""How long a ready service may still be starting, by the need for it and whether it has a probe.

A database creates its files at its first start, and may pass its health check meanwhile.
"""
QUICK_EXIT_S = 5.0
"""The longest run whose end is put down to a service that the program only possibly needs."""
RERUN_S_MAX = 120.0
"""The longest that a program must run after an excused exit."""


class ContainerCrash(NamedTuple):
    """The end of one run of a container. Times are Unix seconds."""

    pod: core.Pod
    status: core.ContainerStatus
    started_at: float
    ended_at: float

    @property
    def run(self) -> tuple[str, str, float]:
        """What identifies the run."""
        return self.pod.metadata.uid, self.status.name, self.started_at

    def to_message(self) -> ReleaseCrash:
        """Return what a client needs in order to find the log of this run."""
        before = Time(seconds=int(self.ended_at) + 1)
        return ReleaseCrash(pod=self.pod.metadata.name, container=self.status.name, before=before)

    def describe(self) -> str:
        """Return a sentence without the container's own message, which may quote a secret."""
        ended = self.status.lastState.terminated
        verb = "crashed" if ended.exitCode else "ended"
        cause = f"{ended.reason or 'Error'}, exit code {ended.exitCode}"
        subject = f'container "{self.status.name}"'
        return f"pod {self.pod.metadata.name}: {subject} {verb} ({cause})"


class CrashResult(NamedTuple):
    """What the containers of a release's new pods have done."""

    failure: tuple[ReleasedWorkload, ContainerCrash] | None = None
    unproven: ReleasedWorkload | None = None
    """A workload that has not run for long enough since an excused exit."""


class CrashWatch:
    """The memory of one release. A new leader starts without it, and examines the last exits."""

    def __init__(self, started_at: float, proven_before: int) -> None:
        """`proven_before` is the store's revision of the first request after the last good one."""
        self._started_at, self._proven_before = started_at, proven_before
        # Each of these has at most one run of each container, by the pod's uid and its name.
        self._excused: dict[tuple[str, str], float] = {}
        self._healthy: dict[tuple[str, str], float] = {}
        self._ready: dict[str, tuple[frozenset[str], float | None]] = {}  # by workload

    def examine(
        self,
        release: ApplicationReleaseStatus,
        crashes: Sequence[tuple[ReleasedWorkload, Sequence[ContainerCrash]]],
        now: float,
    ) -> CrashResult:
        """Examine all the workloads that the release has written, each with its `crashes_of`."""
        unproven = None
        for workload, crash in ((each, crash) for each, found in crashes for crash in found):
            container, ran_s = crash.run[:2], crash.ended_at - crash.started_at
            if self._excused.get(container) != crash.started_at:
                others = ((other, bool(found)) for other, found in crashes if other is not workload)
                if not self._is_excused(release, workload, crash, others):
                    return CrashResult((workload, crash))
                self._excused[container] = crash.started_at
            resumed_at = crash.status.state.running.startedAt.seconds or now
            if now < resumed_at + min(RERUN_S_MAX, STABLE_AFTER_RESTART_S + 2 * ran_s):
                unproven = workload
        for workload, _ in crashes:
            self._note_healthy(workload, now)
        return CrashResult(unproven=unproven)

    def crashes_of(
        self,
        view: ClusterView,
        release: ApplicationReleaseStatus,
        workload: ReleasedWorkload,
        now: float,
    ) -> Iterator[ContainerCrash]:
        """Yield the last crash of each new container. A Job has its own retries."""
        if workload.is_job:
            return
        finite = {
            descriptions.container_name(release.spec, service.name)
            for service in workload.services
            if service.mode == descriptions.ServiceMode.FINITE
        }
        # Until a release has served, even the pods that were there before are unproven.
        pods = (
            each.message
            for each in workload.pods
            if not (release.fallback and self._is_proven(workload, each))
        )
        for pod, node_ready_at in pod_checks.placed_pods(view, pods):
            for status in terminations.statuses_to_blame(pod):
                ended = status.lastState.terminated
                ended_at = ended.finishedAt.seconds or now
                if (
                    status.lastState.HasField("terminated")
                    and ended_at >= max(self._started_at, node_ready_at)
                    and not terminations.restarted_without_fault(pod, status)
                    and (ended.exitCode or (status.name not in finite and _has_repeated(status)))
                ):
                    yield ContainerCrash(pod, status, ended.startedAt.seconds or ended_at, ended_at)

    def _is_proven(self, workload: ReleasedWorkload, pod: CacheEntry[core.Pod]) -> bool:
        """Return whether a good release has left a pod. `compose up` records no stable revision."""
        is_older = pod.message.metadata.creationTimestamp.seconds < self._started_at
        is_stable = workload.revision is workload.stable
        return pod.created < self._proven_before or (is_older and is_stable)

    def _note_healthy(self, workload: ReleasedWorkload, now: float) -> None:
        if not workload.is_probed:
            return
        for entry in workload.pods:
            if readiness.pod_available(pod := entry.message, int(STABLE_S), now):
                for status in pod.status.containerStatuses:
                    started_at = status.state.running.startedAt.seconds
                    self._healthy[pod.metadata.uid, status.name] = started_at

    def _is_excused(
        self,
        release: ApplicationReleaseStatus,
        workload: ReleasedWorkload,
        crash: ContainerCrash,
        others: Iterator[tuple[ReleasedWorkload, bool]],
    ) -> bool:
        """Return whether something other than the release explains a crash.

        `others` has the release's other workloads, and whether each has crashed itself.
        """
        if crash.status.lastState.terminated.reason in ("OOMKilled", "StartError"):
            return False
        least = ServiceNeed.POSSIBLE
        if self._healthy.get(crash.run[:2]) == crash.started_at:
            least = ServiceNeed.DECLARED
        elif crash.ended_at - crash.started_at > QUICK_EXIT_S:
            least = ServiceNeed.LIKELY
        is_early = crash.started_at < crash.pod.status.startTime.seconds + pod_checks.EARLY_S
        if len(workload.services) > 1 and is_early and least is not ServiceNeed.DECLARED:
            return True  # The services of one pod start together.
        for other, has_crashed in others:
            need = need_of(release.spec, workload.services, other.services)
            # Two crashing services must not excuse each other. Declared needs form no cycle.
            is_plausible = need >= (ServiceNeed.DECLARED if has_crashed else least)
            if is_plausible and crash.started_at < self._up_at(other, need):
                return True
        return False

    def _first_ready_at(self, provider: ReleasedWorkload) -> float | None:
        """Return when a workload's pods first became ready, ignoring later container restarts."""
        pods = frozenset(pod.message.metadata.uid for pod in provider.pods)
        known_pods, ready_at = self._ready.get(provider.subject, (pods, None))
        if ready_at is None or known_pods != pods:
            ready_at = provider.ready_at()
            self._ready[provider.subject] = pods, ready_at
        return ready_at

    def _up_at(self, provider: ReleasedWorkload, need: ServiceNeed) -> float:
        """Return from when others can rely on a workload, which is infinity while it starts."""
        message = provider.entry.message
        if provider.is_job:
            return message.status.completionTime.seconds or math.inf
        available = conditions.condition(message.status.conditions, "Available")
        has_served = (
            available is not None
            and available.status == "True"
            and available.lastTransitionTime.seconds < self._started_at
        )
        is_seamless = has_served and provider.is_probed and need is ServiceNeed.POSSIBLE
        if is_seamless or not message.spec.replicas:
            return 0.0
        if (ready_at := self._first_ready_at(provider)) is None:
            return math.inf
        if ready_at < self._started_at and all(
            pod.created < self._proven_before for pod in provider.pods
        ):
            return 0.0  # A good release has started it, and this one has left its pods alone.
        if provider.is_code and provider.stable and not provider.may_warm_up:
            return ready_at + START_UP_S[ServiceNeed.POSSIBLE, True]  # It has no files to create.
        return ready_at + START_UP_S[min(need, ServiceNeed.LIKELY), provider.is_probed]


def _has_repeated(status: core.ContainerStatus) -> bool:
    """Return whether a container's last exit was not its first. Only a start counts an exit."""
    return status.restartCount + (not status.state.HasField("running")) > 1
