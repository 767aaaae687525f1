"""Describe a project's containers with the fields of `docker compose ps`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple, TypedDict

from holdfast.applications.compose.short_forms import ALL_ADDRESSES
from holdfast.applications.model import names
from holdfast.applications.model.reports import DockerState
from holdfast.applications.operations import pod_states
from holdfast.applications.operations.containers import ProjectContainer
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service, ServicePort
    from holdfast.applications.operations.services import DeployedService

    NodePorts = Mapping[str, Sequence[ServicePort]]
    """The ports that have a node port, by the label value of their Compose service."""

COLUMNS = ("Name", "Image", "Command", "Service", "RunningFor", "Status", "Ports")
_COMMAND_SHOWN_MAX = 20
_AGES = (("day", 86400), ("hour", 3600), ("minute", 60), ("second", 1))


class PortPublisher(TypedDict):
    """A port of a container. One that is not published has no URL, and 0 as its PublishedPort."""

    URL: str
    TargetPort: int
    PublishedPort: int
    Protocol: str


class ContainerRow(NamedTuple):
    """One entry of `ps`. The names of the fields are Compose's, apart from Node."""

    ID: str
    """The name of the pod, or "" if the service is stopped."""
    Name: str
    Names: str
    Project: str
    Service: str
    Image: str
    Command: str
    CreatedAt: str
    RunningFor: str
    State: str
    Status: str
    Health: str
    ExitCode: int | None
    """It is None for a service that was stopped, because the code has gone with its pod."""
    Ports: str
    Publishers: Sequence[PortPublisher]
    Node: str


def node_ports(objects: Iterable[Service]) -> NodePorts:
    """Return the ports with a node port among a project's Services."""
    return {
        label: [port for each in own for port in each.spec.ports if port.nodePort]
        for label, own in multimaps.grouped(objects, pod_states.service_of).items()
    }


def row_of(
    project: str,
    container: ProjectContainer,
    service: DeployedService | None,
    published: NodePorts,
    now: float,
) -> ContainerRow:
    """Return a container's entry."""
    pod, spec = container.pod, container.spec
    holder = pod or (service.workload.message if service else None)
    created_s = holder.metadata.creationTimestamp.seconds if holder else 0
    up_s = now - container.status.state.running.startedAt.seconds if container.status else 0
    health = pod_states.health_of(container, service, up_s)
    ports = [*publishers(container, service, published)]
    is_stopped = pod is None and container.state is DockerState.EXITED
    return ContainerRow(
        ID=pod.metadata.name if pod else "",
        Name=container.name,
        Names=container.name,
        Project=project,
        Service=container.service,
        Image=_image_name(container, service),
        Command=shlex.join([*spec.command, *spec.args]),
        CreatedAt=f"{datetime.fromtimestamp(created_s, UTC):%Y-%m-%d %H:%M:%S %z %Z}",
        RunningFor=f"{_age(now - created_s)} ago",
        State=container.state,
        Status=_status(container, health, now),
        Health=health,
        ExitCode=None if is_stopped else container.exit_code or 0,
        Ports=", ".join(map(_port_text, ports)),
        Publishers=ports,
        Node=pod.spec.nodeName if pod else "",
    )


def for_table(row: ContainerRow, *, truncates: bool) -> ContainerRow:
    """Return an entry whose command is quoted, and on one line."""
    command = " ".join(row.Command.split())
    if truncates and len(command) > _COMMAND_SHOWN_MAX:
        command = command[: _COMMAND_SHOWN_MAX - 1] + "…"
    return row._replace(Command=f'"{command}"')


def _image_name(container: ProjectContainer, service: DeployedService | None) -> str:
    """Return the file's name for the image, unless the container has another by now."""
    image = container.spec.image
    if service is None or service.described is None or image != service.container.image:
        return image
    described = service.described
    is_described = image == described.image or image.endswith(f"@{described.resolvedImage.digest}")
    return (described.build.name or described.image) if is_described else image


def _status(container: ProjectContainer, health: str, now: float) -> str:
    reported = container.status
    if container.state is DockerState.CREATED:
        reason = pod_states.waiting_reason(container.pod) if container.pod else ""
        return f"Created ({reason})" if reason else "Created"
    if reported is None:
        return container.state.title()
    if container.state is DockerState.RUNNING:
        note = {"": "", "starting": " (health: starting)"}.get(health, f" ({health})")
        return f"Up {_age(now - reported.state.running.startedAt.seconds)}{note}"
    ended = reported.state if reported.state.HasField("terminated") else reported.lastState
    age = _age(now - ended.terminated.finishedAt.seconds)
    return f"{container.state.title()} ({ended.terminated.exitCode}) {age} ago"


def publishers(
    container: ProjectContainer, service: DeployedService | None, published: NodePorts
) -> Iterator[PortPublisher]:
    """Yield the ports of a running container."""
    if container.state is not DockerState.RUNNING:
        return
    ports = [
        (port.containerPort, port.protocol, port.hostIP or ALL_ADDRESSES, port.hostPort)
        for port in container.spec.ports
        if port.hostPort
    ]
    if service is not None and container.number:
        ports += [
            (port.port, port.protocol, ALL_ADDRESSES, port.nodePort)
            for port in published.get(names.label_value(service.name), ())
        ]
        exposed = service.workload.message.metadata.annotations.get(names.PORTS_ANNOTATION, "")
        numbers = {int(text) for text in exposed.split(",") if text.isdecimal()}
        ports += [(number, "TCP", "", 0) for number in numbers - {port[0] for port in ports}]
    for target, protocol, address, number in sorted(ports):
        yield PortPublisher(
            URL=address, TargetPort=target, PublishedPort=number, Protocol=protocol.lower()
        )


def _port_text(port: PortPublisher) -> str:
    outside = f"{port['URL']}:{port['PublishedPort']}->" if port["PublishedPort"] else ""
    return f"{outside}{port['TargetPort']}/{port['Protocol']}"


def _age(seconds: float) -> str:
    for unit, length_s in _AGES:
        if seconds >= 2 * length_s:
            return f"{int(seconds // length_s)} {unit}s"
    return "1 second"
