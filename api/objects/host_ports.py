"""The ports of the nodes that the gateway may take, and which Service has them.

A Service takes host ports by having the gateway nodes' addresses in its status. Netproxy then
forwards all of the Service's ports on those addresses, so all of them must be allowed, and no other
Service may have any of them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects.conditions import is_true
from holdfast.api.objects.load_balancer_pool import NAMESPACE

if TYPE_CHECKING:
    from collections.abc import Container, Iterable

    from holdfast.api.core.v1 import core_pb2 as core

FROM_HOST_PORTS = "holdfast.dev/AddressFromHostPorts"
"""The type of the Service condition that says whether its addresses are those of the nodes."""
INDEX = "host-port"
"""The cache index of Services by the host ports that they have."""
HOST_PORTS_ANNOTATION = "holdfast.dev/gateway-host-ports"
"""The ports of the nodes that the gateway may take, such as "80,443"."""


def parse(text: str) -> frozenset[int]:
    """Parse a list such as "80,443". Raises ValueError that names the bad part."""
    parts = [part.strip() for part in text.split(",") if part.strip()]
    for part in parts:
        if not (part.isascii() and part.isdigit() and len(part) <= 5 and 0 < int(part) < 65536):
            raise ValueError(f'"{part}" is not a port from 1 to 65535, in a list like 80,443')
    return frozenset(map(int, parts))


def allowed(settings: core.Namespace | None) -> frozenset[int]:
    """Return the ports that the kube-system namespace allows."""
    text = "" if settings is None else settings.metadata.annotations.get(HOST_PORTS_ANNOTATION, "")
    try:
        return parse(text)
    except ValueError:
        return frozenset()  # stored by a control node that did not validate the annotation


def uses_host_ports(service: core.Service) -> bool:
    """Return whether a Service has been given the nodes' addresses."""
    return is_true(service.status.conditions, FROM_HOST_PORTS)


def index_values(service: core.Service) -> list[str]:
    """Return a Service's values in `INDEX`."""
    ports = service.spec.ports if uses_host_ports(service) else ()
    return sorted({str(port.port) for port in ports})


def obstacle(
    ports: Iterable[core.ServicePort],
    allowed_ports: frozenset[int],
    taken: Container[int],
) -> str:
    """Return why a Service cannot take all of these ports on the nodes, or "" if it can."""
    numbers = set()
    for port in ports:
        if port.protocol != "TCP":
            return f"port {port.port} is not a TCP port"
        if port.port in taken:
            return f"another gateway Service uses port {port.port} of the nodes"
        numbers.add(port.port)
    if numbers <= allowed_ports:
        return ""
    missing, needed = (
        ",".join(map(str, sorted(group)))
        for group in (numbers - allowed_ports, numbers | allowed_ports)
    )
    return (
        f"all of the Service's ports must be allowed on the nodes, including {missing};"
        " an administrator can allow them with: holdfast annotate --overwrite namespace"
        f" {NAMESPACE} {HOST_PORTS_ANNOTATION}={needed}"
    )
