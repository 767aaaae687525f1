"""Word the rows of a project's containers as `docker compose ps` does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, NamedTuple, TypedDict

from holdfast.applications.model.reports import DockerState

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ReportedContainer, ReportedPort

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


def row_of(project: str, container: ReportedContainer, now: float) -> ContainerRow:
    """Return a container's entry."""
    return ContainerRow(
        ID=container.pod,
        Name=container.name,
        Names=container.name,
        Project=project,
        Service=container.service,
        Image=container.image,
        Command=shlex.join(container.command),
        CreatedAt=f"{datetime.fromtimestamp(container.created_at, UTC):%Y-%m-%d %H:%M:%S %z %Z}",
        RunningFor=f"{_age(now - container.created_at)} ago",
        State=container.state,
        Status=_status(container, now),
        Health=container.health,
        ExitCode=container.exit_code if container.HasField("exit_code") else None,
        Ports=", ".join(map(_port_text, container.ports)),
        Publishers=[*map(_publisher, container.ports)],
        Node=container.node,
    )


def for_table(row: ContainerRow, *, truncates: bool) -> ContainerRow:
    """Return an entry whose command is quoted, and on one line."""
    command = " ".join(row.Command.split())
    if truncates and len(command) > _COMMAND_SHOWN_MAX:
        command = command[: _COMMAND_SHOWN_MAX - 1] + "…"
    return row._replace(Command=f'"{command}"')


def _status(container: ReportedContainer, now: float) -> str:
    state, health, reason = container.state, container.health, container.waiting_reason
    if state == DockerState.RUNNING:
        note = {"": "", "starting": " (health: starting)"}.get(health, f" ({health})")
        return f"Up {_age(now - container.started_at)}{note}"
    if container.HasField("finished_at"):
        return f"{state.title()} ({container.exit_code}) {_age(now - container.finished_at)} ago"
    return f"{state.title()} ({reason})" if reason else state.title()


def _publisher(port: ReportedPort) -> PortPublisher:
    return PortPublisher(
        URL=port.address,
        TargetPort=port.target,
        PublishedPort=port.published,
        Protocol=port.protocol,
    )


def _port_text(port: ReportedPort) -> str:
    outside = f"{port.address}:{port.published}->" if port.published else ""
    return f"{outside}{port.target}/{port.protocol}"


def _age(seconds: float) -> str:
    for unit, length_s in _AGES:
        if seconds >= 2 * length_s:
            return f"{int(seconds // length_s)} {unit}s"
    return "1 second"
