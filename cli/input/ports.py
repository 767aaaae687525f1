"""Parse and resolve the ports of `holdfast port-forward`: `8080:80`, `:http`, `5432`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any, NamedTuple

import click

from holdfast.api.errors import ApiError, Reason

PORT_MAX = 65535


class PortPair(NamedTuple):
    """A local port and the remote port that it forwards to."""

    local: int
    """0 means any free port."""
    remote: str
    """A port number or name."""


def parse(text: str) -> PortPair:
    """Parse `[LOCAL:]REMOTE`. Raises click.UsageError."""
    local, colon, remote = text.rpartition(":")
    if not remote or ":" in local:
        raise click.UsageError(f'"{text}" is not a valid port: write [LOCAL:]REMOTE, as 8080:80')
    number = _parse_port(remote, 1, text) if remote.isdecimal() else 0
    return PortPair(_parse_port(local or "0", 0, text) if colon else number, remote)


def _parse_port(digits: str, minimum: int, text: str) -> int:
    if not digits.isdecimal() or not minimum <= int(digits) <= PORT_MAX:
        raise click.UsageError(f'"{text}": a port is a number from 1 to {PORT_MAX}')
    return int(digits)


def resolve_port(remote: str, pod: Any, service: Any | None) -> int:
    """Resolve a remote port to the pod's port number, through the Service if one is given.

    Raises ApiError if the port does not exist or is not TCP.
    """
    if service is None:
        return int(remote) if remote.isdecimal() else _port_by_name(pod, remote)
    name = service.metadata.name
    for port in service.spec.ports:
        if remote not in (str(port.port), port.name):
            continue
        if (port.protocol or "TCP") != "TCP":
            raise ApiError(Reason.BAD_REQUEST, f"port {remote} of service {name} is not TCP")
        if service.spec.clusterIP == "None":
            return int(port.port)
        if port.targetPort.strVal:
            return _port_by_name(pod, port.targetPort.strVal)
        return int(port.targetPort.intVal or port.port)
    if service.spec.clusterIP == "None" and remote.isdecimal():
        return int(remote)  # Every port of a headless Service leads to the same port of its pods.
    available = ", ".join(str(port.port) for port in service.spec.ports) or "no named ports"
    raise ApiError(Reason.BAD_REQUEST, f"service {name} has no port {remote}; it has {available}")


def _port_by_name(pod: Any, name: str) -> int:
    for container in (*pod.spec.containers, *pod.spec.initContainers):
        for port in container.ports:
            if port.name == name and (port.protocol or "TCP") == "TCP":
                return int(port.containerPort)
    message = f'no container of pod {pod.metadata.name} has a TCP port named "{name}"'
    raise ApiError(Reason.BAD_REQUEST, message)
