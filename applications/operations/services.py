"""Find the workloads and the pods of an application by the names of its services.

Only labels decide, so this works with the role `view`, and before an upgrade has given the
application its Application. Every function raises ApiError.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple, Protocol

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import conditions, owners, readiness, run_states
from holdfast.applications.model import inventory, names, shared_pods
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import Application, ApplicationService
    from holdfast.api.core.v1.core_pb2 import Container, ContainerStatus, Pod
    from holdfast.api.messages import UnknownObject
    from holdfast.api.objects import dependencies
    from holdfast.applications.model.inventory import ApplicationObject
    from holdfast.applications.model.layouts import ApplicationLayout
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.operations.client import ApplicationClient

_NAMED_MAX = 20


class KnownApplication(Protocol):
    """An application as a client or a control node has found it."""

    @property
    def layout(self) -> ApplicationLayout: ...

    @property
    def stored(self) -> Application | None: ...


class DeployedService(NamedTuple):
    """A service of a project, or a process type of a site."""

    name: str
    """Its name in the Compose file or the Procfile."""
    workload: ApplicationObject
    """What runs it. Services that share a network share their workload."""
    container: Container
    """Its container in the workload's template."""
    described: ApplicationService | None = None
    """What the Application says about it, if anything."""

    @property
    def described_replicas(self) -> int:
        """The number of pods that its description asks for."""
        is_counted = self.described is not None and self.described.HasField("replicas")
        return self.described.replicas if self.described and is_counted else 1

    @property
    def key(self) -> ObjectName:
        """The kind and the name of its workload."""
        return self.workload.kind, self.workload.name

    @property
    def is_lasting(self) -> bool:
        """Whether it runs all the time, unlike a scheduled task and a job."""
        return self.workload.kind == "Deployment"

    @property
    def is_idle(self) -> bool:
        """Whether it gets no more pods, because it was stopped or has ended."""
        kind, message = self.workload
        if self.is_lasting:
            return not message.spec.replicas
        ends = ("Complete", "Failed") if kind == "Job" else ()
        return message.spec.suspend or any(
            conditions.is_true(message.status.conditions, end) for end in ends
        )

    @property
    def is_dormant(self) -> bool:
        """Whether its workload exists only so that `compose run` can make pods of it."""
        state = run_states.workload_state(self.workload.message.metadata.annotations)
        return self.is_idle and state.demand is run_states.RunDemand.CREATED and not state.replicas

    @property
    def needs(self) -> dict[str, dependencies.AwaitedState]:
        """What its pods wait for, by the reference of each other workload."""
        from holdfast.api.objects import dependencies

        text = self.workload.message.metadata.annotations.get(dependencies.DEPENDS_ON)
        return {str(each.node): each.condition for each in dependencies.parse(text)} if text else {}

    @property
    def awaits(self) -> set[str]:
        """The references of the workloads for whose health, or end, its pods wait."""
        from holdfast.api.objects import dependencies

        started = dependencies.AwaitedState.STARTED
        return {reference for reference, state in self.needs.items() if state is not started}

    @property
    def label(self) -> tuple[str, str]:
        """The label that tells its pods from the other pods of the application."""
        if self.workload.service:
            return names.SERVICE_LABEL, self.workload.service
        return names.SITE_LABEL, self.workload.name

    @property
    def claims(self) -> set[str]:
        """The names of the claims that its container mounts."""
        mounts = {mount.name for mount in self.container.volumeMounts}
        volumes = (each for each in self.workload.template.spec.volumes if each.name in mounts)
        return {each.volumeSource.persistentVolumeClaim.claimName for each in volumes} - {""}

    def pods_among(self, pods: Iterable[Pod]) -> list[Pod]:
        """Return its own among an application's pods, without those of `run` and of releases."""
        (key, value), kind = self.label, "ReplicaSet" if self.is_lasting else "Job"
        return [
            pod
            for pod in pods
            if pod.metadata.labels.get(key) == value
            if (owner := owners.controller_of(pod.metadata)) and owner.kind == kind
        ]

    def status_in(self, pod: Pod) -> ContainerStatus | None:
        """Return the status of its container in one of its pods, if there is one yet."""
        statuses = (*pod.status.containerStatuses, *pod.status.initContainerStatuses)
        return next((each for each in statuses if each.name == self.container.name), None)


def services_in(
    application: KnownApplication, live: Mapping[ObjectName, UnknownObject]
) -> list[DeployedService]:
    """Return the services that some live objects run, by name."""
    described = application.stored.spec.services if application.stored else ()
    by_label = {names.label_value(each.name): each for each in described}
    found = []
    for item in (each for each in inventory.listed(live) if each.is_workload):
        if application.layout.has_processes:
            process = item.template.metadata.annotations.get(names.PROCESS_ANNOTATION, item.name)
            containers = item.template.spec.containers
            main = next((each for each in containers if each.name == item.name), containers[0])
            found.append(DeployedService(process, item, main))
            continue
        for label, container in shared_pods.containers_of(item.template).items():
            own = by_label.get(label)
            found.append(DeployedService(own.name if own else label, item, container, own))
    return sorted(found, key=lambda each: each.name)


def select(
    application: KnownApplication, deployed: Sequence[DeployedService], wanted: Sequence[str]
) -> list[DeployedService]:
    """Return the services with these names, or all if there are no names."""
    title = application.layout.title
    if not deployed:
        raise ApiError(Reason.NOT_FOUND, f"the {title} has no services: deploy it")
    by_name = {each.container.name: each for each in deployed}
    by_name |= {names.label_value(each.name): each for each in deployed}
    for name in wanted:
        if names.label_value(name) not in by_name:
            listed = phrases.join_first([each.name for each in deployed], _NAMED_MAX)
            message = f'the {title} has no service "{name}", only {listed}'
            raise ApiError(Reason.NOT_FOUND, message)
    chosen = {by_name[names.label_value(name)].name for name in wanted}
    return [each for each in deployed if each.name in chosen or not wanted]


async def list_all(application: ApplicationClient) -> list[DeployedService]:
    """Return the services of an application, by name."""
    return services_in(application, await application.objects(names.WORKLOADS))


async def find(application: ApplicationClient, name: str) -> DeployedService:
    """Return the service of that name."""
    return select(application, await list_all(application), [name])[0]


async def list_pods(application: ApplicationClient) -> list[Pod]:
    """Return pods among which are all of the application's. See `DeployedService.pods_among`."""
    selector = application.layout.pod_selector
    return (await application.client.list("pods", application.namespace, labels=selector)).objects


def follow_pods(application: ApplicationClient) -> AsyncGenerator[list[Pod]]:
    """Yield the result of `list_pods` at once, and after each change."""
    from holdfast.applications.operations.client import follow_list

    selector = application.layout.pod_selector
    return follow_list(application.client, "pods", application.namespace, labels=selector)


async def running_pod(application: ApplicationClient, service: DeployedService) -> Pod:
    """Return a pod in which a service runs: if possible a ready one that is not stopping."""
    running = [
        pod
        for pod in service.pods_among(await list_pods(application))
        if (status := service.status_in(pod)) and status.state.HasField("running")
    ]
    if running:
        return min(running, key=_preference)
    name, flags = service.name, application.flags
    if not service.is_lasting:
        advice = f"To get a new container: holdfast app run --service {name} {flags}"
    elif service.workload.message.spec.replicas:
        advice = f"To see why: holdfast app status {flags}"
    else:
        advice = f"To start it: holdfast app start {name} {flags}"
    raise ApiError(Reason.NOT_READY, f"{name} is not running. {advice}")


def _preference(pod: Pod) -> tuple[bool, bool, str]:
    is_stopping = pod.metadata.HasField("deletionTimestamp")
    return is_stopping, not readiness.pod_ready(pod), pod.metadata.name
