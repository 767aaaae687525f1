"""Stop, start and restart services as Compose does, through the operations of `holdfast app`."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Collection, Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import readiness, run_states
from holdfast.applications.commands.app.lifecycle import LifecycleProgress
from holdfast.applications.commands.images import progress
from holdfast.applications.model import objects, stops
from holdfast.applications.operations import containers, lifecycle, pod_states, services
from holdfast.applications.operations.lifecycle import LifecycleEvent, LifecycleOptions
from holdfast.cli.progress import StatusLine
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.applications.commands.compose.service_selection import ServiceSelection
    from holdfast.applications.operations.services import DeployedService

WAIT_S = 300.0
"""How long a command waits for a release that is in its way, and for each group of services."""
_KILL_WORDS = {LifecycleEvent.STOPPING: "Killing", LifecycleEvent.STOPPED: "Killed"}


class _Start(NamedTuple):
    """What the start of one service is to bring about."""

    numbers: range
    """The numbers of its new containers, which end with that of its last."""
    earlier: Collection[str]
    """The UIDs of the pods that do not count, because they are being replaced."""


class ContainerProgress(LifecycleProgress):
    """The `LifecycleObserver` of `holdfast compose`.

    As Compose does, it waits until a service has started, and for more only if another needs that.
    """

    def __init__(self, selection: ServiceSelection, line: StatusLine, timeout_s: float) -> None:
        super().__init__(selection.cluster, line, timeout_s)
        self.kills = False
        self.needed: Sequence[DeployedService] = ()
        """The services that must become healthy, or complete."""
        self._selection = selection
        self._starting: dict[str, _Start] = {}

    def report(self, event: LifecycleEvent, service: DeployedService, replicas: int) -> None:
        """Print a line for each container that changes."""
        pods = service.pods_among(self._selection.pods)
        active = [pod for pod in pods if readiness.pod_active(pod)]
        if event in (LifecycleEvent.STOPPING, LifecycleEvent.STOPPED):
            word = _KILL_WORDS[event] if self.kills else event
            self._print(service, word, range(1, (replicas or len(active)) + 1))
        elif event in (LifecycleEvent.STARTING, LifecycleEvent.RESTARTING):
            running = [pod for pod in active if not run_states.is_halted(pod)]
            staying = running if event is LifecycleEvent.STARTING else []
            numbers = range(len(staying) + 1, replicas + 1)
            earlier = {pod.metadata.uid for pod in pods if pod not in staying}
            self._starting[service.name] = _Start(numbers, earlier)
            self._print(service, event, numbers)
        elif event is LifecycleEvent.STARTED and service.name in self._starting:
            self._report_start(service)

    async def until_ready(self, changed: Sequence[DeployedService]) -> None:
        """Raise ApiError unless the services start, and the needed ones become healthy."""
        await self._until_started(changed)
        needed = [each for each in changed if each in self.needed]
        for service in needed:
            self._print(service, "Waiting")
        await super().until_ready(needed)
        for service in needed:
            self._print(service, "Healthy" if service.is_lasting else "Exited")

    def _print(self, service: DeployedService, word: str, numbers: Iterable[int] = (1,)) -> None:
        for number in numbers:
            name = containers.name_of(self._application.name, service, number)
            progress.report("Container", name, word, above=self._line)

    def _report_start(self, service: DeployedService) -> None:
        self._print(service, LifecycleEvent.STARTED, self._starting.pop(service.name).numbers)

    async def _until_started(self, changed: Sequence[DeployedService]) -> None:
        pending = [each for each in changed if each.name in self._starting]
        changes = services.follow_pods(self._application)
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(self.timeout_s), contextlib.aclosing(changes):
                async for pods in changes:
                    for service in [each for each in pending if self._has_started(each, pods)]:
                        self._report_start(service)
                        pending.remove(service)
                    if not pending:
                        return
                    self.waiting(f"starting {', '.join(each.name for each in pending)}")
        raise self._not_started(pending[0], f"has not started after {self.timeout_s:g} s")

    def _has_started(self, service: DeployedService, pods: Sequence[Pod]) -> bool:
        """Return whether a service's new pods have taken over. Raises ApiError if they cannot."""
        numbers, earlier = self._starting[service.name]
        own = service.pods_among(pods)
        new = [pod for pod in own if pod.metadata.uid not in earlier]
        if failure := next(filter(None, map(pod_states.start_failure, new)), ""):
            raise self._not_started(service, f"cannot start: {failure}")
        if all(readiness.pod_finished(pod) for pod in own if pod not in new):
            return sum(map(pod_states.has_started, new)) >= numbers.stop - 1
        states = (each.state for pod in new for each in pod.status.containerStatuses)
        if any(state.waiting.reason == "CrashLoopBackOff" for state in states):
            raise self._not_started(service, "keeps exiting, so its earlier container still runs")
        return False

    def _not_started(self, service: DeployedService, problem: str) -> ApiError:
        advice = f"holdfast why {service.workload.reference} {self._application.namespace_flags}"
        return ApiError(Reason.NOT_READY, f"{service.name} {problem}. To see why: {advice}")


@contextlib.asynccontextmanager
async def observing(
    selection: ServiceSelection, timeout_s: float = WAIT_S
) -> AsyncIterator[ContainerProgress]:
    """Yield the observer of one operation."""
    async with StatusLine("waiting") as line:
        yield ContainerProgress(selection, line, timeout_s)


async def stop(selection: ServiceSelection, grace_s: int | None, *, kills: bool = False) -> None:
    """Stop the chosen services that run. Raises ApiError."""
    running = [each for each in selection.chosen if not each.is_idle]
    async with observing(selection) as observer:
        observer.kills = kills
        for service in (each for each in selection.chosen if not (kills or each in running)):
            observer.report(LifecycleEvent.STOPPED, service, len(selection.replicas(service)))
        if running:
            options = LifecycleOptions(like_docker=True, grace_s=grace_s)
            await lifecycle.stop(selection.cluster, _names(running), observer, options)


async def start(
    selection: ServiceSelection, *, wait: bool = False, timeout_s: float = WAIT_S
) -> None:
    """Start the chosen services and all that they depend on. Raises ApiError."""
    starting = with_dependencies(selection, selection.chosen)
    async with observing(selection, timeout_s) as observer:
        observer.needed = starting if wait else needed_by(selection, starting)
        options = LifecycleOptions(like_docker=True)
        await lifecycle.start(selection.cluster, _names(starting), observer, options)


async def start_dependencies(
    selection: ServiceSelection, dependents: Sequence[DeployedService]
) -> None:
    """Start what some services need and is stopped, and wait as they would. Raises ApiError."""
    own = {each.key for each in dependents}
    others = [each for each in with_dependencies(selection, dependents) if each.key not in own]
    if stopped := [each for each in others if stopped_replicas(each)]:
        await start(selection._replace(chosen=stopped))
    async with observing(selection) as observer:
        observer.needed = [each for each in needed_by(selection, dependents) if each in others]
        await observer.until_ready(observer.needed)


async def restart(
    selection: ServiceSelection, grace_s: int | None, *, no_deps: bool, discards_files: bool = False
) -> None:
    """Restart the chosen services, also those that do not run. Raises ApiError."""
    present = {each.key for each in selection.deployed}
    for service in (each for each in selection.chosen if not each.is_idle):
        for key in stops.dependencies_of(objects.tree_of(service.workload.message)):
            if key not in present:  # The new pods would wait for it in vain.
                message = f"{service.name} needs {key[1]}, which has been removed: use `compose up`"
                raise ApiError(Reason.BAD_REQUEST, message)
    options = LifecycleOptions(
        like_docker=True,
        grace_s=grace_s,
        with_dependents=not no_deps,
        discards_files=discards_files,
    )
    async with observing(selection, WAIT_S + (grace_s or 0)) as observer:
        observer.needed = needed_by(selection, selection.chosen if no_deps else selection.deployed)
        await lifecycle.restart(selection.cluster, _names(selection.chosen), observer, options)


def is_created(selection: ServiceSelection, service: DeployedService) -> bool:
    """Return whether a service has what Docker calls a container, which `start` can start."""
    return bool(stopped_replicas(service) or not service.is_idle or selection.replicas(service))


def stopped_replicas(service: DeployedService) -> int | None:
    """Return how many pods `start` gives a service, or None unless it was stopped."""
    return stops.remembered(objects.tree_of(service.workload.message))


def with_dependencies(
    selection: ServiceSelection, chosen: Sequence[DeployedService]
) -> list[DeployedService]:
    """Return some services, those in the same pods, and all that these depend on."""
    found = [*chosen]
    for service in found:  # It grows.
        needs = service.needs
        found += [
            each
            for each in selection.deployed
            if each.key == service.key or each.workload.reference in needs
            if each not in found
        ]
    return found


def needed_by(
    selection: ServiceSelection, dependents: Iterable[DeployedService]
) -> list[DeployedService]:
    """Return the services for whose health, or end, one of `dependents` waits."""
    awaited = {reference for each in dependents for reference in each.awaits}
    return [each for each in selection.deployed if each.workload.reference in awaited]


def _names(chosen: Iterable[DeployedService]) -> list[str]:
    return [each.name for each in chosen]
