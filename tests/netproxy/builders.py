"""Builders for the Services, EndpointSlices and Nodes in netproxy's tests."""

from __future__ import annotations

from collections.abc import Iterable

from holdfast.api.clusternetworks.v1.clusternetworks_pb2 import ClusterNetwork
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects import connection_holds, stable_addresses
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.netproxy.forwarding import SERVICE_LABEL, ProxySite

SITE = ProxySite(
    cluster_cidr="10.244.0.0/16",
    service_cidr="10.96.0.0/16",
    pod_cidr="10.244.1.0/24",
    dns_address="10.96.0.10",
)
"""The address ranges and the DNS address that the proxy on the test node is configured with."""


def service(
    name: str,
    address: str = "",
    *,
    ports: Iterable[tuple[str, int]] = (("", 80),),
    protocol: str = "TCP",
    node_port: int = 0,
    namespace: str = "default",
) -> core.Service:
    """Return a Service with the cluster IP `address`. `ports` holds (name, number) pairs."""
    message = core.Service()
    message.metadata.name, message.metadata.namespace = name, namespace
    message.spec.clusterIP = address
    message.spec.type = "NodePort" if node_port else "ClusterIP"
    for port_name, number in ports:
        port = message.spec.ports.add(port=number, protocol=protocol)
        if port_name:
            port.name = port_name
        if node_port:
            port.nodePort = node_port
    return message


def stable_service(name: str, *addresses: str) -> core.Service:
    """Return a headless Service that publishes all pods, and has these stable addresses."""
    message = service(name, "None", ports=())
    message.spec.publishNotReadyAddresses = True
    message.metadata.annotations[stable_addresses.ANNOTATION] = "true"
    message.metadata.annotations[stable_addresses.ALLOCATED_ANNOTATION] = ",".join(addresses)
    return message


def endpoints(
    name: str,
    *addresses: str,
    ports: Iterable[tuple[str, int]] = (("", 8080),),
    protocol: str = "TCP",
    ready: bool = True,
    namespace: str = "default",
    suffix: str = "1",
) -> discovery.EndpointSlice:
    """Return an EndpointSlice of the Service `name`, with one endpoint per address."""
    endpoint_slice = discovery.EndpointSlice(addressType="IPv4")
    endpoint_slice.metadata.name, endpoint_slice.metadata.namespace = f"{name}-{suffix}", namespace
    endpoint_slice.metadata.labels[SERVICE_LABEL] = name
    for port_name, number in ports:
        endpoint_slice.ports.add(name=port_name, port=number, protocol=protocol)
    for address in addresses:
        endpoint = endpoint_slice.endpoints.add(addresses=[address])
        endpoint.conditions.ready = ready
    return endpoint_slice


def cluster_network(access: str, *allowed: str) -> ClusterNetwork:
    return ClusterNetwork(
        metadata={"name": "default"}, spec={"access": access, "allowedSources": allowed}
    )


def node(name: str, pod_cidr: str, address: str) -> core.Node:
    message = core.Node()
    message.metadata.name = name
    message.spec.podCIDR = pod_cidr
    message.status.addresses.add(type="Hostname", address=name)
    message.status.addresses.add(type="InternalIP", address=address)
    return message


def of_application(message: core.Service) -> core.Service:
    """Label a Service as one of a Compose project."""
    message.metadata.labels[COMPOSE_PROJECT] = "shop"
    return message


def being_replaced(item: discovery.EndpointSlice, since_ms: int = 1) -> discovery.EndpointSlice:
    """Make a slice's endpoints terminate while they still serve, and add the mark of a hold."""
    item.metadata.annotations[connection_holds.HELD_SINCE] = str(since_ms)
    for endpoint in item.endpoints:
        conditions = endpoint.conditions
        conditions.ready, conditions.serving, conditions.terminating = False, True, True
    return item
