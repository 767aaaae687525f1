"""Choose what a node probes on itself, and on the two nodes before it in the order of names.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.labels import GATEWAY_NODE_LABEL
from holdfast.api.objects.network_probes import FailedProbe, NetworkProbeKind, ProbedPod
from holdfast.netproxy.forwarding import (
    ANY_SOURCE,
    PortProtocol,
    ServiceEndpoint,
    ServicePort,
    unicast_address,
)
from holdfast.netproxy.routes.desired import internal_ip
from holdfast.system.network import ip_families

OBSERVERS = 2
"""The nodes that probe each node. With two, a fault of one is not blamed on the probed node."""


class DependencyTarget(NamedTuple):
    """Where a probe goes. `FailedProbe` describes the fields that both have."""

    kind: NetworkProbeKind
    endpoint: ServiceEndpoint
    """Its port is 0 if the probe has none."""
    node_port: int = 0
    peer: str = ""
    observers: int = 0
    backend: ServiceEndpoint | None = None
    """The pod's port behind a host port."""

    @property
    def failure(self) -> FailedProbe:
        """How a report names it."""
        address, port = self.endpoint
        text = ip_families.host_port(address, port) if port else address
        return FailedProbe(self.kind, text, self.node_port, self.peer, self.observers)


def predecessors(name: str, others: Sequence[str]) -> list[str]:
    """Return the nodes that come before one in a ring of sorted names."""
    position = bisect_left(others, name)
    return [others[position - 1 - step] for step in range(min(OBSERVERS, len(others)))]


def pod_targets(pods: Iterable[ProbedPod], node_ip: str) -> Iterator[DependencyTarget]:
    """Yield the pods of the node's IP family, and their host ports that other machines can use."""
    family = ip_families.family_of(node_ip)
    for pod in (pod for pod in pods if unicast_address(pod.address, family)):
        yield DependencyTarget(NetworkProbeKind.PODS, ServiceEndpoint(pod.address, 0))
        for host_ip, host_port, port in pod.host_ports:
            is_any = host_ip in ("", "::" if family == ip_families.IPV6 else "0.0.0.0")  # noqa: S104
            if address := unicast_address(node_ip if is_any else host_ip, family):
                yield DependencyTarget(
                    NetworkProbeKind.HOST_PORTS,
                    ServiceEndpoint(address, host_port),
                    backend=ServiceEndpoint(pod.address, port),
                )


def gateway_targets(
    node: core.Node, family: str, ports: Iterable[ServicePort]
) -> Iterator[DependencyTarget]:
    """Yield the ports at which clients are sent to a node's gateway."""
    if node.metadata.labels.get(GATEWAY_NODE_LABEL) != "true":
        return
    address = internal_ip(node, family)
    for port in ports:
        # Only the gateway's Services have their own node ports as endpoints.
        is_gateway = bool(port.targets) and port.targets[0].port == port.node_port
        if not is_gateway or port.protocol is not PortProtocol.TCP:
            continue
        endpoint = ServiceEndpoint(address, port.node_port)
        if address in port.load_balancer_ips and ANY_SOURCE in port.source_ranges:
            endpoint = ServiceEndpoint(address, port.port)
        elif endpoint not in port.targets:
            continue
        yield DependencyTarget(NetworkProbeKind.GATEWAY, endpoint, port.node_port)


def api_targets(
    node: core.Node, family: str, ports: Iterable[ServicePort]
) -> Iterator[DependencyTarget]:
    """Yield a node's endpoints among the ports of the Service `kubernetes`."""
    address = unicast_address(internal_ip(node, family), family)
    for endpoint in (target for port in ports for target in port.targets):
        if endpoint.address == address:
            yield DependencyTarget(NetworkProbeKind.API, endpoint)
