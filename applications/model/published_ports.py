"""What becomes of a service's published ports.

A pod binds a port of its node, as a container does in Docker. A deploy leaves the port to a Service
instead where it can (`api.objects.machine_ports`), so that any number of pods can be behind it.

A confined namespace binds no TCP port on a node's loopback address, which only the node's own users
could reach. Its team forwards such a port instead, as `holdfast app forward` does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.objects import machine_ports, port_grants
from holdfast.api.objects.port_grants import HostPortKey

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ServicePort
    from holdfast.api.podsecurity.namespace_policy import NamespacePolicy

BALANCED_MAX = 64
"""The most ports of one service that Services take over. One with more binds them all."""


class PortMode(StrEnum):
    """The values of a port's `mode`."""

    HOST = "Host"
    INGRESS = "Ingress"


def reason_to_bind(service: ApplicationService, port: ServicePort) -> str:
    """Return why each pod binds a published port even in a deploy, or ""."""
    if port.hostIP:
        return f"it is only for {port.hostIP}"
    if port.mode == PortMode.HOST:
        return "it has `mode: host`"
    if service.placement.everyNode and not port.mode:
        return "the service is global"
    if port.protocol == "SCTP":
        return "it is for SCTP"
    if (user := port_grants.reserved_for(key_of(port))) not in ("", port_grants.GATEWAY):
        return f"{user} has that number too"
    if sum(bool(each.hostPort) for each in service.ports) > BALANCED_MAX:
        return f"the service publishes more than {BALANCED_MAX} ports"
    return ""


def class_of(port: ServicePort) -> str:
    """Return the load balancer class of a port that no pod binds."""
    is_everywhere = port.mode == PortMode.INGRESS
    return machine_ports.ALL_MACHINES if is_everywhere else machine_ports.ONE_MACHINE


def is_loopback(address: str) -> bool:
    """Return whether only a machine itself can reach one of its addresses."""
    return address.startswith("127.") or address == "::1"


def is_forwardable(port: ServicePort) -> bool:
    """Return whether forwarding can stand in for a port of the node."""
    return port.protocol in ("", "TCP") and is_loopback(port.hostIP)


def lacks_grant(port: ServicePort, policy: NamespacePolicy) -> bool:
    """Return whether a port would be bound on a node, which its namespace does not allow."""
    is_bound = bool(port.hostPort) and not is_forwardable(port)
    return policy.is_confined and is_bound and key_of(port) not in policy.granted_ports


def key_of(port: ServicePort) -> HostPortKey:
    """Return the node's port under which one is published."""
    return HostPortKey(port.protocol or "TCP", port.hostPort)


def text_of(port: ServicePort) -> str:
    """Return a published port as a Compose file writes it."""
    address = f"[{port.hostIP}]" if ":" in port.hostIP else port.hostIP
    suffix = "" if port.protocol in ("", "TCP") else f"/{port.protocol.lower()}"
    return ":".join(filter(None, (address, str(port.hostPort), f"{port.port}{suffix}")))


def tcp_ports(service: ApplicationService) -> list[int]:
    """Return the TCP ports that a service lists."""
    return [*dict.fromkeys(port.port for port in service.ports if port.protocol == "TCP")]
