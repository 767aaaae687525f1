"""The load balancer classes that open a Service's ports on machines, as host ports are.

The leader chooses the machines, and lists each in `status.loadBalancer.ingress` with its name, its
address and the ports that the Service may have there. A machine's netproxy forwards only those, on
all of its addresses. So whoever writes the spec takes no port that the leader has not allowed. The
addresses have `ipMode: Proxy`, which makes all other machines ignore them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.objects.application_labels import SERVICE_LABEL
from holdfast.api.objects.conditions import condition
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.objects.port_grants import HostPortKey

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.api.meta.v1.meta_pb2 import Condition

ONE_MACHINE = "holdfast.dev/machine"
"""The class whose ports stay on the machine of the first pod, until they are moved."""
ALL_MACHINES = "holdfast.dev/all-machines"
FEATURE = "MachinePorts"
"""What a node declares if its netproxy knows these classes."""
MOVE = "holdfast.dev/move-ports"
"""Asks for the ports to move to the named node, or with "" to leave those that are cordoned or
down for one that has a pod. The leader removes the annotation once it has dealt with it."""
MOVE_ERROR = "holdfast.dev/move-ports-error"
"""Why the leader has not carried out the last such request."""
OPEN = "holdfast.dev/PortsOpen"
"""The type of the condition that says whether clients reach the ports."""
INDEX = "machine-port"
"""The cache index that has these Services under `ANY`, and under each of their ports."""
ANY = "*"
MACHINES_MAX = 100


class PortReason(StrEnum):
    """The reasons of the condition `OPEN`."""

    OPEN = "Open"
    DRAINED = "MachineDrained"
    """The ports are still open, but their machine has probably been emptied in order to stop."""
    NO_PODS = "WaitingForPods"
    DOWN = "MachineDown"
    UNAVAILABLE = "PortUnavailable"
    """Someone else has a port, or the namespace has no grant for it."""


def is_published(service: Service) -> bool:
    """Return whether a Service has one of the two classes."""
    return service.spec.loadBalancerClass in (ONE_MACHINE, ALL_MACHINES)


def wanted(service: Service) -> frozenset[HostPortKey]:
    """Return the ports that a Service asks for."""
    return frozenset(HostPortKey(port.protocol or "TCP", port.port) for port in service.spec.ports)


def allowed(service: Service) -> dict[str, frozenset[HostPortKey]]:
    """Return the ports that a Service has on each of its machines."""
    machines = service.status.loadBalancer.ingress if is_published(service) else ()
    ports = wanted(service) if machines else frozenset()
    return {
        each.hostname: ports & {HostPortKey(port.protocol, port.port) for port in each.ports}
        for each in machines
    }


def lasting_nodes(service: Service) -> list[str]:
    """Return the nodes on which a Service's ports stay until they are moved."""
    return [*allowed(service)] if service.spec.loadBalancerClass == ONE_MACHINE else []


def state_of(service: Service) -> Condition | None:
    """Return the condition `OPEN`, or None if the leader has not seen the Service yet."""
    found: Condition | None = condition(service.status.conditions, OPEN)
    return found


def move_command(service: Service) -> str:
    """Return the command that takes a Service's ports off machines that are cordoned or down."""
    meta = service.metadata
    if (project := meta.labels.get(COMPOSE_PROJECT)) and (name := meta.labels.get(SERVICE_LABEL)):
        return f"holdfast app move-ports {name} -a {project} -n {meta.namespace}"
    return f"holdfast annotate service/{meta.name} -n {meta.namespace} {MOVE}="


def index_values(service: Service) -> list[str]:
    """Return a Service's values in `INDEX`."""
    return [ANY, *sorted(map(str, wanted(service)))] if is_published(service) else []
