"""Make the rows of a report that describe services, containers and pods.

A control node makes them from its cache. A command that follows a project makes them from its
watch, because it needs them as soon as a pod appears.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import owners
from holdfast.api.rpc.v1.applications_pb2 import (
    ReportedContainer,
    ReportedPod,
    ReportedPort,
    ReportedService,
)
from holdfast.applications.model import names, port_addresses
from holdfast.applications.model.kinds import RELEASE_KIND
from holdfast.applications.model.reports import DockerState, PodPurpose
from holdfast.applications.operations import containers, pod_states
from holdfast.system.network.ip_families import ALL_ADDRESSES
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.batch.v1.batch_pb2 import Job
    from holdfast.api.core.v1.core_pb2 import Pod, Service
    from holdfast.applications.model.port_addresses import PublishedPort
    from holdfast.applications.operations.containers import ProjectContainer
    from holdfast.applications.operations.services import DeployedService

    NodePorts = Mapping[str, Sequence[PublishedPort]]
    """The ports that Services publish, by the label value of their Compose service."""


def service_row(service: DeployedService, *, is_chosen: bool = True) -> ReportedService:
    """Return the row of a service, without its status."""
    kind, message = service.workload
    return ReportedService(
        name=service.name,
        workload_kind=kind,
        workload_name=service.workload.name,
        container=service.container.name,
        label=service.label[1],
        is_chosen=is_chosen,
        image=service.container.image,
        schedule=message.spec.schedule if kind == "CronJob" else "",
    )


def container_rows(
    deployed: Sequence[DeployedService],
    found: Sequence[ProjectContainer],
    published: NodePorts,
    now: float,
) -> Iterator[ReportedContainer]:
    """Yield the row of each of a project's containers."""
    by_name = {each.name: each for each in deployed}
    staying = {*map(id, containers.without_leftovers(deployed, found))}
    for container in found:
        row = _container_row(container, by_name.get(container.service), published, now)
        row.is_leftover = id(container) not in staying
        yield row


def pod_rows(
    deployed: Sequence[DeployedService], pods: Iterable[Pod], jobs: Iterable[Job]
) -> Iterator[ReportedPod]:
    """Yield the service and the purpose of each pod, unless its Job is not among `jobs`."""
    hosts = [each for each in deployed if each.container.name == each.workload.name]
    by_label = {(each.label[0], names.one_off_label(each.label[1])): each.name for each in hosts}
    by_label |= {each.label: each.name for each in hosts}
    purposes = {job.metadata.uid: purpose_of(job) for job in jobs}
    for pod in pods:
        metadata, owner = pod.metadata, owners.controller_of(pod.metadata)
        purpose: PodPurpose | None = PodPurpose.SERVICE
        if names.ONE_OFF_ANNOTATION in metadata.annotations:
            purpose = PodPurpose.RUN
        elif owner is not None and owner.kind == "Job":
            purpose = purposes.get(owner.uid)
        if purpose is not None:
            found = (by_label[label] for label in metadata.labels.items() if label in by_label)
            yield ReportedPod(name=metadata.name, service=next(found, ""), purpose=purpose)


def purpose_of(job: Job) -> PodPurpose:
    """Return what a Job runs. A workload owns that of a one-off command, but is no controller."""
    if (owner := owners.controller_of(job.metadata)) is None:
        return PodPurpose.RUN if job.metadata.ownerReferences else PodPurpose.SERVICE
    return PodPurpose.RELEASE if owner.kind == RELEASE_KIND else PodPurpose.SERVICE


def node_ports(objects: Iterable[Service]) -> NodePorts:
    """Return the ports of the nodes that a project's Services have."""
    return multimaps.grouped(port_addresses.published(objects, ()), lambda port: port.service)


def _addresses_of(port: PublishedPort) -> list[str]:
    if port.reach is port_addresses.PortReach.EVERYWHERE:
        return [ALL_ADDRESSES]
    return [each.ip or ALL_ADDRESSES for each in port.addresses]


def ports_of(
    container: ProjectContainer, service: DeployedService | None, published: NodePorts
) -> list[ReportedPort]:
    """Return the ports of a container, which has none unless it runs."""
    if container.state is not DockerState.RUNNING:
        return []
    ports = [
        (port.containerPort, port.protocol, port.hostIP or ALL_ADDRESSES, port.hostPort)
        for port in container.spec.ports
        if port.hostPort
    ]
    if service is not None and container.number:
        ports += [
            (port.target, port.protocol, address, port.number)
            for port in published.get(names.label_value(service.name), ())
            for address in _addresses_of(port)
        ]
        exposed = service.workload.message.metadata.annotations.get(names.PORTS_ANNOTATION, "")
        numbers = {int(text) for text in exposed.split(",") if text.isdecimal() and len(text) <= 5}
        ports += [(number, "TCP", "", 0) for number in numbers - {port[0] for port in ports}]
    return [
        ReportedPort(target=target, protocol=protocol.lower(), address=address, published=number)
        for target, protocol, address, number in sorted(ports)
    ]


def _container_row(
    container: ProjectContainer, service: DeployedService | None, published: NodePorts, now: float
) -> ReportedContainer:
    pod, spec, status, state = container.pod, container.spec, container.status, container.state
    holder = pod or (service.workload.message if service else None)
    started_at = status.state.running.startedAt.seconds if status else 0
    row = ReportedContainer(
        name=container.name,
        service=container.service,
        number=container.number,
        state=state,
        health=pod_states.health_of(container, service, now - started_at),
        container=spec.name,
        image=_image_name(container, service),
        command=[*spec.command, *spec.args],
        created_at=holder.metadata.creationTimestamp.seconds if holder else 0,
        started_at=started_at,
        ports=ports_of(container, service, published),
    )
    if pod is not None:
        row.pod, row.node = pod.metadata.name, pod.spec.nodeName
        row.is_deleting = pod.metadata.HasField("deletionTimestamp")
        row.waiting_reason = pod_states.waiting_reason(pod) if state is DockerState.CREATED else ""
    if pod is not None or state is not DockerState.EXITED:
        row.exit_code = container.exit_code or 0
    if status is not None and state in (DockerState.RESTARTING, DockerState.EXITED):
        ended = status.state if status.state.HasField("terminated") else status.lastState
        row.finished_at = ended.terminated.finishedAt.seconds
    return row


def _image_name(container: ProjectContainer, service: DeployedService | None) -> str:
    """Return the file's name for the image, unless the container has another by now."""
    image = container.spec.image
    if service is None or service.described is None or image != service.container.image:
        return image
    described = service.described
    is_described = image == described.image or image.endswith(f"@{described.resolvedImage.digest}")
    return (described.build.name or described.image) if is_described else image
