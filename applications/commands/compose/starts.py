"""Tell how far the services of `compose up` have started, and which containers have exited.

Only the pods of a workload's present revision count, so that a change is never reported as started
because of the pods that it replaces.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import application_helpers, conditions, owners, readiness, run_states
from holdfast.applications.model import inventory, names, shared_pods
from holdfast.applications.model.reports import DockerHealth, DockerState
from holdfast.applications.operations import containers, pod_states
from holdfast.applications.operations.containers import ProjectContainer
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.applications.commands.compose.snapshots import ProjectSnapshot
    from holdfast.applications.operations.services import DeployedService

STOP_MARGIN_S = 10
"""How long after its grace period a replaced pod is waited for. Its node may be down."""
STEADY_S = 0.5
"""How long --wait watches a new container that has no health check, in case it exits at once."""
_REVISION = "deployment.kubernetes.io/revision"


class StartProgress(NamedTuple):
    """The result of `StartTracker.advance`."""

    events: Sequence[tuple[str, str]]
    """What is new: the name of a container, and Compose's word, such as "Started"."""
    unstarted: Sequence[DeployedService]
    unhealthy: Sequence[DeployedService]
    """The services that have started, and whose health or end is still awaited."""
    doubtful: Sequence[ProjectContainer]
    """The awaited containers that have had the time to pass their health check, and have not."""
    error: str
    """Why the start has failed, or ""."""
    steady_at: float
    """When the awaited containers will all have run for `STEADY_S`."""


class StartTracker:
    """Follows the start of some services, from the project as it was `before` the release."""

    def __init__(
        self, before: ProjectSnapshot, services: Collection[str], *, awaits_health: bool
    ) -> None:
        self._before = {each.name: each for each in before.containers if each.number}
        self._before_by_service = multimaps.grouped(self._before.values(), attrgetter("service"))
        self._earlier_uids = {each.pod.metadata.uid for each in self._before.values() if each.pod}
        self._labels = set(map(names.label_value, services))
        self._awaits_health = awaits_health
        self._reported: set[tuple[str, str]] = set()
        self._running_since: dict[tuple[str, int], float] = {}  # by pod and restart

    def advance(
        self, snapshot: ProjectSnapshot, now: float, unhealthy: Collection[str] = ()
    ) -> StartProgress:
        """Evaluate a snapshot. `unhealthy` names the doubtful containers that have failed."""
        services = _in_start_order(snapshot, self._labels)
        current = {each.name: current_containers(snapshot, each) for each in services}
        unstarted = [s for s in services if not _has_started(snapshot, s, current[s.name], now)]
        waiting = {each.name for each in unstarted}
        needed = {reference for each in services for reference in each.awaits}
        blocking = {reference for each in unstarted for reference in each.awaits}
        events: list[tuple[str, str]] = []
        doubtful: list[ProjectContainer] = []
        pending, errors = [], list[str]()
        for service in services:
            own, reference = current[service.name], service.workload.reference
            is_awaited = self._awaits_health or reference in needed
            happened = [*self._events(snapshot, service, own, is_awaited=is_awaited)]
            if service.name in waiting:  # It is not yet certain which of its containers stay.
                events += (each for each in happened if each[1] != "Running")
            else:
                events += (*happened, *self._removals(service, own))
            errors += filter(None, map(_start_error, own))
            if not (self._awaits_health or reference in blocking):
                continue
            is_needed = reference in blocking
            errors += _health_errors(service, own, unhealthy, is_needed=is_needed)
            doubtful += (each for each in own if self._is_doubtful(each, service, now))
            if self._awaits_health and service.name not in waiting and not _is_well(service, own):
                pending.append(service)
        runs = (each for own in current.values() for each in own if self._awaits_health)
        steady_at = max((self._steady_at(each, now) for each in runs), default=0.0)
        new = [each for each in dict.fromkeys(events) if each not in self._reported]
        self._reported.update(new)
        return StartProgress(new, unstarted, pending, doubtful, next(iter(errors), ""), steady_at)

    def _events(
        self,
        snapshot: ProjectSnapshot,
        service: DeployedService,
        own: Sequence[ProjectContainer],
        *,
        is_awaited: bool,
    ) -> Iterator[tuple[str, str]]:
        if not own and service.is_idle:  # It was only created.
            listed = (each.name for each in snapshot.containers if each.service == service.name)
            yield from ((name, "Created") for name in listed if name not in self._before)
        for container in own:
            assert container.pod is not None
            name, earlier = container.name, self._before.get(container.name)
            is_kept = container.pod.metadata.uid in self._earlier_uids
            if earlier is None:
                yield name, "Created"
            elif not is_kept and earlier.pod is not None and earlier.state != DockerState.EXITED:
                yield name, "Recreated"
            if is_kept and earlier is not None and earlier.state is not DockerState.CREATED:
                if container.state is DockerState.RUNNING:
                    yield name, "Running"
            elif pod_states.has_started(container.pod):
                yield name, "Started"
            if is_awaited and _is_well(service, [container]):
                yield name, "Exited" if container.state is DockerState.EXITED else "Healthy"

    def _removals(
        self, service: DeployedService, own: Sequence[ProjectContainer]
    ) -> Iterator[tuple[str, str]]:
        wanted = max(len(own), service.described_replicas)
        for each in self._before_by_service.get(service.name, ()):
            if each.number > wanted and each.state is DockerState.RUNNING:
                yield each.name, "Removed"

    def _is_doubtful(
        self, container: ProjectContainer, service: DeployedService, now: float
    ) -> bool:
        if (since := self._first_seen(container, now)) is None:
            return False
        return pod_states.health_of(container, service, now - since) is DockerHealth.UNHEALTHY

    def _steady_at(self, container: ProjectContainer, now: float) -> float:
        is_kept = container.pod is not None and container.pod.metadata.uid in self._earlier_uids
        if is_kept or container.spec.HasField("readinessProbe"):
            return 0.0
        return 0.0 if (since := self._first_seen(container, now)) is None else since + STEADY_S

    def _first_seen(self, container: ProjectContainer, now: float) -> float | None:
        """Return since when a container is known to run. Its node's clock may differ from this."""
        if not (container.pod and container.status and container.state is DockerState.RUNNING):
            return None
        key = container.pod.metadata.uid, container.status.restartCount
        return self._running_since.setdefault(key, now)


class ServiceExit(NamedTuple):
    """One exit of a container."""

    service: str
    pod: str
    code: int
    restarts: bool


class ExitTracker:
    """Finds the exits of some services' containers that are newer than the project `before`."""

    def __init__(self, before: ProjectSnapshot, services: Collection[str]) -> None:
        self._labels = set(map(names.label_value, services))
        self._followed: dict[str, str] = {}  # the service of each pod that has been current
        parts = (part for pod in before.pods for part in shared_pods.split(pod))
        self._counts = {pod.metadata.uid: _last_exit(pod)[0] for pod in parts}

    def advance(self, snapshot: ProjectSnapshot, deleted: Iterable[Pod]) -> list[ServiceExit]:
        """Return the new exits, oldest first. `deleted` has the last states of deleted pods."""
        for service in _in_start_order(snapshot, self._labels):
            for pod in _current_pods(snapshot, service):
                self._followed[pod.metadata.uid] = service.name
        found = []
        for pod in (
            part for each in (*snapshot.pods, *deleted) for part in shared_pods.split(each)
        ):
            uid, (count, code, finished_s) = pod.metadata.uid, _last_exit(pod)
            if uid in self._followed and count > self._counts.get(uid, 0):
                self._counts[uid] = count
                is_over = not readiness.pod_active(pod) or run_states.is_halted(pod)
                ended = ServiceExit(self._followed[uid], pod.metadata.name, code, not is_over)
                found.append((finished_s, ended))
        return [ended for _, ended in sorted(found, key=lambda each: each[0])]


def have_ended(snapshot: ProjectSnapshot, services: Collection[str]) -> bool:
    """Return whether none of some services runs or is going to."""
    labels = set(map(names.label_value, services))
    return all(each.is_idle for each in _in_start_order(snapshot, labels)) and all(
        readiness.pod_finished(part)
        for pod in snapshot.pods
        for part in shared_pods.split(pod)
        if pod_states.service_of(part) in labels
    )


def current_containers(
    snapshot: ProjectSnapshot, service: DeployedService
) -> list[ProjectContainer]:
    """Return the containers of a service's present revision, numbered as they will be."""
    found = containers.containers_in(snapshot.name, [service], _current_pods(snapshot, service))
    return [each for each in found if each.pod is not None]


def _current_pods(snapshot: ProjectSnapshot, service: DeployedService) -> list[Pod]:
    message = service.workload.message
    uids = {message.metadata.uid}
    if service.is_lasting:
        revision = message.metadata.annotations.get(_REVISION) if _is_observed(service) else None
        uids = {
            each.metadata.uid
            for each in snapshot.replica_sets_of(service)
            if each.metadata.annotations.get(_REVISION, "") == revision
        }
    return [
        pod
        for pod in _pods_of(snapshot, service)
        if (owner := owners.controller_of(pod.metadata)) and owner.uid in uids
        if readiness.pod_active(pod) or run_states.has_ended(pod)
        if not (pod.metadata.HasField("deletionTimestamp") or run_states.is_halted(pod))
    ]


def _pods_of(snapshot: ProjectSnapshot, service: DeployedService) -> Iterator[Pod]:
    """Yield the service's part of each of its pods."""
    label = names.label_value(service.name)
    own = containers.without_superseded(snapshot.pods_of(service))
    parts = (part for pod in own for part in shared_pods.split(pod))
    return (part for part in parts if pod_states.service_of(part) == label)


def _is_observed(service: DeployedService) -> bool:
    """Return whether a Deployment's revision is that of its template.

    It is observed before its new ReplicaSet exists, and has the earlier revision until then.
    """
    from holdfast.api.objects import configuration

    message = service.workload.message
    has_set = message.status.updatedReplicas or not message.spec.replicas
    if not has_set or configuration.record_of(message).pending:
        return False
    return bool(message.status.observedGeneration >= message.metadata.generation)


def _in_start_order(snapshot: ProjectSnapshot, labels: Collection[str]) -> list[DeployedService]:
    chosen = [each for each in snapshot.services if names.label_value(each.name) in labels]
    groups = inventory.stop_order([each.workload for each in chosen])
    ranks = {item.reference: rank for rank, group in enumerate(groups) for item in group}
    return sorted(chosen, key=lambda each: -ranks[each.workload.reference])


def _has_started(
    snapshot: ProjectSnapshot, service: DeployedService, own: Sequence[ProjectContainer], now: float
) -> bool:
    """Return whether the new containers have started, and those that they replace have gone.

    A container that is not ready holds a rolling update up, which is no concern of `up -d`.
    """
    started = [each for each in own if each.pod is not None and pod_states.has_started(each.pod)]
    if service.workload.kind == "CronJob":
        return True
    if not service.is_lasting:
        return service.is_idle or 0 < len(started) == len(own)
    uids = {each.pod.metadata.uid for each in own if each.pod is not None}
    others = [
        pod
        for pod in _pods_of(snapshot, service)
        if pod.metadata.uid not in uids and not readiness.pod_finished(pod)
    ]
    alive = [each for each in started if each.state is not DockerState.EXITED]
    if any(map(readiness.pod_active, others)):
        return any(each.status is not None and not each.status.ready for each in alive)
    is_gone = all(now > pod.metadata.deletionTimestamp.seconds + STOP_MARGIN_S for pod in others)
    is_complete = len(alive) == service.workload.message.spec.replicas and len(started) == len(own)
    return _is_observed(service) and is_complete and is_gone


def _is_well(service: DeployedService, own: Sequence[ProjectContainer]) -> bool:
    """Return whether each container is healthy, or has ended with 0."""
    return all(
        each.exit_code == 0
        if each.state is DockerState.EXITED
        else service.is_lasting and each.status is not None and each.status.ready
        for each in own
    )


def _start_error(container: ProjectContainer) -> str:
    assert container.pod is not None
    for each in container.pod.status.initContainerStatuses:
        ended = each.state if each.state.HasField("terminated") else each.lastState
        if application_helpers.is_hook(each.name) and (code := ended.terminated.exitCode):
            hook = f"pre_start[{each.name.split('-')[2]}]"
            advice = f"see `holdfast compose logs {container.service}`"
            return f"{container.service} {hook} exited with status {code}: {advice}"
    failure = pod_states.start_failure(container.pod)
    return failure and f"services.{container.service}: it cannot start: {failure}"


def _health_errors(
    service: DeployedService,
    own: Sequence[ProjectContainer],
    unhealthy: Collection[str],
    *,
    is_needed: bool,
) -> Iterator[str]:
    cause = "dependency failed to start: " if is_needed else ""
    message = service.workload.message
    if service.workload.kind == "Job" and conditions.is_true(message.status.conditions, "Failed"):
        code = next((f": exit {each.exit_code}" for each in own if each.exit_code), "")
        yield f'service "{service.name}" didn\'t complete successfully{code}'
    if not service.is_lasting:
        return
    for each in own:
        if each.state is DockerState.EXITED and (each.exit_code or is_needed):
            yield f"{cause}container {each.name} exited ({each.exit_code})"
        elif each.name in unhealthy:
            yield f"{cause}container {each.name} is unhealthy"


def _last_exit(pod: Pod) -> tuple[int, int, int]:
    """Return how often a pod's container has exited, with the last code and its Unix time."""
    for each in pod.status.containerStatuses:
        is_ended = each.state.HasField("terminated")
        ended = (each.state if is_ended else each.lastState).terminated
        if is_ended or each.lastState.HasField("terminated"):
            count = each.restartCount + (not each.state.HasField("running"))
            return count, ended.exitCode, ended.finishedAt.seconds
    return 0, 0, 0
