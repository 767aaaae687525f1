"""What becomes of a service's published ports.

A confined namespace binds no TCP port on a node's loopback address, which only the node's own users
could reach. Its team forwards such a port instead, as `holdfast app forward` does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects.port_grants import HostPortKey

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ServicePort
    from holdfast.api.podsecurity.namespace_policy import NamespacePolicy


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
