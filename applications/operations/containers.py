"""A project's pods as Compose's containers, with names such as `shop-web-1`.

Pods have no numbers, so the replicas of a service are numbered by age. If a stopped service
has no pods, its workload stands for the containers that it gets when it starts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import readiness, run_states
from holdfast.applications.model import names, shared_pods
from holdfast.applications.model.reports import DockerState
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Container, ContainerStatus, Pod
    from holdfast.applications.operations.services import DeployedService

REPLICAS_SHOWN_MAX = 1000
"""The most containers that are listed for a service that has no pods."""


class ProjectContainer(NamedTuple):
    """One replica of a service, or one container of `run`."""

    name: str
    """Such as "shop-web-1", "shop-web-run-x7k2p", or the service's `container_name`."""
    service: str
    """Its service's name in the Compose file."""
    number: int
    """Its number among the replicas, from 1, or 0 if `run` has made it."""
    state: DockerState
    spec: Container
    pod: Pod | None
    """Its pod, without the containers of other services. A stopped service has none."""

    @property
    def status(self) -> ContainerStatus | None:
        """What its node has reported, if anything."""
        return next(iter(self.pod.status.containerStatuses), None) if self.pod else None

    @property
    def exit_code(self) -> int | None:
        """The code of its last exit. None if it runs, or if no pod has a record of one."""
        if (status := self.status) is None or status.state.HasField("running"):
            return None
        ended = status.state if status.state.HasField("terminated") else status.lastState
        return ended.terminated.exitCode if ended.HasField("terminated") else None

    def as_in(self, pods: Iterable[Pod]) -> ProjectContainer | None:
        """Return it with the state that its pod has among `pods`, or None if that is not there."""
        uid = self.pod.metadata.uid if self.pod else ""
        candidates = (pod for pod in pods if pod.metadata.uid == uid.partition("/")[0])
        parts = (part for pod in candidates for part in shared_pods.split(pod))
        pod = next((part for part in parts if part.metadata.uid == uid), None)
        return None if pod is None else self._replace(state=_state_of(pod), pod=pod)


def name_of(project: str, service: DeployedService, number: int = 1) -> str:
    """Return the name of a replica, whether or not it exists."""
    given = service.described.containerName if service.described and number == 1 else ""
    return given or f"{project}-{service.name}-{number}"


def containers_in(
    project: str, deployed: Sequence[DeployedService], pods: Iterable[Pod]
) -> list[ProjectContainer]:
    """Return the containers of the `deployed` services and of `run`, by service and number."""
    parts = [part for pod in without_superseded(pods) for part in shared_pods.split(pod)]
    by_service = multimaps.grouped(parts, lambda pod: pod.metadata.labels.get(names.SERVICE_LABEL))
    found = [
        container
        for service in deployed
        for container in _replicas(
            project, service, by_service.get(names.label_value(service.name), ())
        )
    ]
    found += (_one_off(project, deployed, pod) for pod in parts if _is_one_off(pod))
    return sorted(found, key=lambda each: (each.service, not each.number, each.number, each.name))


def without_superseded(pods: Iterable[Pod]) -> list[Pod]:
    """Leave out the stopped pods whose containers have started again, in other pods."""
    superseded = run_states.superseded(listed := [*pods])
    return [pod for pod in listed if pod.metadata.uid not in superseded]


def without_leftovers(
    deployed: Sequence[DeployedService], found: Iterable[ProjectContainer]
) -> list[ProjectContainer]:
    """Leave out what a change or a smaller scale has stopped, whose pod is about to vanish."""
    counts = {
        each.name: max(each.workload.message.spec.replicas, without_pods(each)[0])
        for each in deployed
        if each.is_lasting
    }
    return [
        each
        for each in found
        if each.state is not DockerState.EXITED
        or each.number <= counts.get(each.service, each.number)
        or not (each.pod and each.pod.metadata.HasField("deletionTimestamp"))
    ]


def _replicas(
    project: str, service: DeployedService, parts: Sequence[Pod]
) -> Iterator[ProjectContainer]:
    own = [pod for pod in parts if not _is_one_off(pod)]
    newest_s = max((pod.metadata.creationTimestamp.seconds for pod in own), default=0)
    present = sorted((pod for pod in own if not _is_replaced(pod, newest_s)), key=_seniority)
    for number, pod in enumerate(present, 1):
        name = name_of(project, service, number)
        yield ProjectContainer(
            name, service.name, number, _state_of(pod), pod.spec.containers[0], pod
        )
    count, state = without_pods(service)
    for number in range(len(present) + 1, count + 1):
        name = name_of(project, service, number)
        yield ProjectContainer(name, service.name, number, state, service.container, None)


def _is_one_off(pod: Pod) -> bool:
    is_bare = not (pod.metadata.ownerReferences or run_states.is_of_earlier_run(pod))
    return is_bare or names.ONE_OFF_ANNOTATION in pod.metadata.annotations


def _one_off(project: str, deployed: Sequence[DeployedService], pod: Pod) -> ProjectContainer:
    container = pod.spec.containers[0]
    label = pod.metadata.labels.get(names.SERVICE_LABEL, "").removesuffix("-run")
    service = next((each.name for each in deployed if each.container.name == container.name), label)
    name = f"{project}-{service}-run-{pod.metadata.name.rpartition('-')[2]}"
    name = pod.metadata.annotations.get(names.ONE_OFF_ANNOTATION) or name
    return ProjectContainer(name, service, 0, _state_of(pod), container, pod)


def _is_replaced(pod: Pod, newest_s: int) -> bool:
    """Return whether a pod had ended when the newest one of its service was created."""
    ends = (status.state.terminated.finishedAt.seconds for status in pod.status.containerStatuses)
    is_older = pod.metadata.creationTimestamp.seconds < newest_s
    return is_older and readiness.pod_finished(pod) and max(ends, default=0) <= newest_s


def _seniority(pod: Pod) -> tuple[bool | int | str, ...]:
    return pod.metadata.HasField("deletionTimestamp"), *run_states.seniority(pod)


def _state_of(pod: Pod) -> DockerState:
    status = next(iter(pod.status.containerStatuses), None)
    if status is not None and status.state.HasField("running"):
        return DockerState.RUNNING
    if status is None or not (status.state.HasField("terminated") or status.restartCount):
        has_run = status is not None and status.lastState.HasField("terminated")
        return DockerState.RESTARTING if has_run else DockerState.CREATED
    is_over = not readiness.pod_active(pod) or run_states.is_halted(pod)
    return DockerState.EXITED if is_over else DockerState.RESTARTING


def without_pods(service: DeployedService) -> tuple[int, DockerState]:
    """Return how many containers a service has even if it has no pods, and their state."""
    message = service.workload.message
    is_idle = not message.spec.replicas if service.is_lasting else message.spec.suspend
    if not is_idle or service.workload.kind == "CronJob":
        return 0, DockerState.CREATED
    state = run_states.workload_state(message.metadata.annotations)
    count = state.replicas or int(service.is_lasting and run_states.has_completed(message))
    has_run = state.demand is not run_states.RunDemand.CREATED
    return min(count, REPLICAS_SHOWN_MAX), DockerState.EXITED if has_run else DockerState.CREATED
