"""Where clients find an application's published ports, according to its live objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import machine_ports, readiness
from holdfast.api.objects.machine_ports import PortReason
from holdfast.applications.model import names
from holdfast.system.network import ip_families
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod, Service
    from holdfast.api.rpc.v1.applications_pb2 import ReportedAddress

_NAMED_MAX = 5


class PortReach(StrEnum):
    """What decides the machines of a port."""

    FIXED = "Fixed"
    """They stay until the port is moved, wherever the pods run."""
    WITH_PODS = "WithPods"
    """Each pod has the port of its own machine."""
    EVERYWHERE = "Everywhere"


class PortAddress(NamedTuple):
    """A machine that has a port."""

    node: str
    ip: str
    """It is "" until the machine has reported one."""

    def describe(self, number: int) -> str:
        """Return a text such as "192.0.2.7:8080 (node-1)"."""
        return f"{ip_families.host_port(self.ip, number)} ({self.node})" if self.ip else self.node


class PublishedPort(NamedTuple):
    """A port of the machines that leads to a service."""

    service: str
    """The value of the service's label."""
    number: int
    protocol: str
    target: int
    """The port in the container."""
    reach: PortReach
    addresses: tuple[PortAddress, ...] = ()
    """A node port has none, nor has a port whose service has had no pod yet."""
    problem: str = ""
    """Why clients do not reach it, soon may not, or reach it only through another machine."""
    needs_move: bool = False
    """Whether a move to another machine ends the problem."""

    @property
    def key(self) -> str:
        """The port as in "8080/tcp"."""
        return f"{self.number}/{self.protocol.lower()}"

    @property
    def nodes(self) -> tuple[str, ...]:
        """The names of its machines."""
        return tuple(each.node for each in self.addresses)


def published(services: Iterable[Service], pods: Iterable[Pod]) -> list[PublishedPort]:
    """Return the ports of an application's Services and pods, by service and number."""
    found = [port for service in services for port in ports_of(service)]
    bound: dict[PublishedPort, set[PortAddress]] = {}
    running: dict[str, set[str]] = {}
    for pod in (each for each in pods if each.spec.nodeName and readiness.pod_active(each)):
        label = pod.metadata.labels.get(names.SERVICE_LABEL, "")
        running.setdefault(label, set()).add(pod.spec.nodeName)
        containers = *pod.spec.initContainers, *pod.spec.containers
        for each in (port for container in containers for port in container.ports):
            if each.hostPort:
                numbers = each.hostPort, each.protocol or "TCP", each.containerPort
                address = PortAddress(pod.spec.nodeName, each.hostIP or pod.status.hostIP)
                port = PublishedPort(label, *numbers, PortReach.WITH_PODS)
                bound.setdefault(port, set()).add(address)
    found = [_with_distance(port, running.get(port.service, set())) for port in found]
    forwarded = {port[:3] for port in found}
    found += (
        port._replace(addresses=tuple(sorted(addresses)))
        for port, addresses in bound.items()
        if port[:3] not in forwarded
    )
    return sorted(found)


def _with_distance(port: PublishedPort, running: set[str]) -> PublishedPort:
    """Give a port its problem if all pods have left its machine, as they do in a reboot."""
    is_apart = port.reach is PortReach.FIXED and running.isdisjoint(port.nodes)
    if port.problem or not (is_apart and running and port.nodes):
        return port
    return port._replace(
        problem="it runs elsewhere, so it needs both machines and does not see its clients'"
        " addresses. Its next pod starts there, if it fits"
    )


def ports_of(service: Service) -> Iterator[PublishedPort]:
    """Yield the ports of the machines that one Service has."""
    label, spec = service.metadata.labels.get(names.SERVICE_LABEL, ""), service.spec
    if not machine_ports.is_published(service):
        for port in (each for each in spec.ports if each.nodePort):
            numbers = port.nodePort, port.protocol, port.targetPort.intVal or port.port
            yield PublishedPort(label, *numbers, PortReach.EVERYWHERE)
        return
    is_fixed = spec.loadBalancerClass == machine_ports.ONE_MACHINE
    reach = PortReach.FIXED if is_fixed else PortReach.EVERYWHERE
    machines = service.status.loadBalancer.ingress
    addresses = tuple(PortAddress(each.hostname, each.ip) for each in machines)
    state = machine_ports.state_of(service)
    problem = "" if state is None or state.reason == PortReason.NO_PODS else state.message
    needs_move = state is not None and state.reason in (PortReason.DOWN, PortReason.DRAINED)
    for port in spec.ports:
        numbers = port.port, port.protocol or "TCP", port.targetPort.intVal or port.port
        yield PublishedPort(label, *numbers, reach, addresses, problem, needs_move)


def describe(number: int, reach: str, addresses: Sequence[PortAddress]) -> str:
    """Return where a port is, in words that follow "is published"."""
    if reach == PortReach.EVERYWHERE:
        return "on every machine"
    listed = phrases.join_first([each.describe(number) for each in addresses], _NAMED_MAX)
    return f"at {listed}" if listed else "on the machine of its first pod"


def describe_row(port: ReportedAddress) -> str:
    """Like `describe`, for the row of a report."""
    machines = [PortAddress(each.node, each.ip) for each in port.machines]
    return describe(port.published, port.reach, machines)
