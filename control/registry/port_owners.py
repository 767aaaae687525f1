"""Finds out who has a port of the nodes, so that a granted port has only one owner.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.objects import (
    external_ips,
    host_ports,
    load_balancer_pool,
    machine_ports,
    port_grants,
    readiness,
)
from holdfast.api.objects.port_grants import HostPortKey
from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace, PodSpec, Service
    from holdfast.control.registry.drafts import RegistryView

WORKLOADS_MAX = 3000
"""The most objects of each kind that are read. No node runs two pods with one port in any case."""
_CONTROL_PORTS = 5
"""How many ports a control node has, from that of its REST API on."""

PortOwners = Iterator[tuple[str, Collection[HostPortKey]]]
"""Who has ports, as a message names them, and which ones."""


def first_owned(ports: frozenset[HostPortKey], owners: PortOwners) -> str:
    """Return a sentence about one of some ports that has an owner, or else ""."""
    if not ports:
        return ""
    for owner, owned in owners:
        if taken := ports.intersection(owned):
            return f"port {min(taken)} belongs to {owner}"
    return ""


def grantees(view: RegistryView, *, but: str) -> PortOwners:
    """Yield the other namespaces that have grants."""
    for entry in view.by_index("namespaces", port_grants.INDEX, port_grants.HAS_GRANTS):
        if entry.key.name != but:
            yield f'the namespace "{entry.key.name}"', port_grants.granted(entry.message)


def everyone(view: RegistryView, *, but: str) -> PortOwners:
    """Yield all who use ports in this cluster, except for one namespace."""
    settings = view.get("namespaces", "", load_balancer_pool.NAMESPACE)
    yield port_grants.GATEWAY, gateway_ports(settings.message if settings else None)
    yield from grantees(view, but=but)
    if api_slice := view.get("endpointslices.discovery.k8s.io", "default", "kubernetes"):
        for port in api_slice.message.ports:
            numbers = range(port.port, port.port + _CONTROL_PORTS)
            yield "the control nodes", [HostPortKey("TCP", number) for number in numbers]
    agents = {
        node.message.status.daemonEndpoints.kubeletEndpoint.Port for node in view.list("nodes")
    }
    yield "the node agents", [HostPortKey("TCP", number) for number in agents]
    for address in node_addresses(view):
        for service in view.by_index("services", external_ips.INDEX, address):
            if (namespace := service.key.namespace) != but:
                yield f'a Service of the namespace "{namespace}"', ports_of(service.message)
    for service in view.by_index("services", machine_ports.INDEX, machine_ports.ANY):
        home = view.get("namespaces", "", namespace := service.key.namespace)
        # A confined namespace gets only the ports of its grants, whatever its Services ask for.
        if namespace != but and home and not NamespacePolicy.of(home.message).is_confined:
            yield f'a Service of the namespace "{namespace}"', ports_of(service.message)
    for namespace, spec in _pod_specs(view):
        if namespace != but and (used := port_grants.used_by(spec)):
            yield f'a workload of the namespace "{namespace}"', used


def _pod_specs(view: RegistryView) -> Iterator[tuple[str, PodSpec]]:
    """Yield the pods that run, and those that a namespace without restrictions may start.

    Anyone can write a template with any port, so one in a confined namespace holds none.
    """
    for entry in islice(view.list("pods"), WORKLOADS_MAX):
        if readiness.pod_active(entry.message):
            yield entry.key.namespace, entry.message.spec
    namespaces = view.list("namespaces")
    free = {
        each.key.name for each in namespaces if not NamespacePolicy.of(each.message).is_confined
    }
    for resource in ("daemonsets.apps", "deployments.apps", "statefulsets.apps"):
        workloads = (each for each in view.list(resource) if each.key.namespace in free)
        for entry in islice(workloads, WORKLOADS_MAX):
            yield entry.key.namespace, entry.message.spec.template.spec


def gateway_ports(settings: Namespace | None) -> frozenset[HostPortKey]:
    """Return the ports that the kube-system namespace allows the gateway."""
    return frozenset(
        HostPortKey(protocol, number)
        for protocol in ("TCP", "UDP")
        for number in host_ports.allowed(settings, protocol)
    )


def node_addresses(view: RegistryView) -> set[str]:
    """Return the IP addresses of all nodes, in their canonical form."""
    addresses = (each for node in view.list("nodes") for each in node.message.status.addresses)
    return {ip_families.canonical_address(each.address) for each in addresses} - {""}


def ports_of(service: Service) -> frozenset[HostPortKey]:
    """Return the ports that a Service has on each of its addresses."""
    return frozenset(HostPortKey(port.protocol, port.port) for port in service.spec.ports)
