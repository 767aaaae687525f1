"""What this machine must forward: service ports with their ready endpoints, as plain values.

`ports_of` reads one Service and its EndpointSlices; a packet filter turns the `Forwarding` into
rules. Everything that ends up in a rule is checked here: an address is an IPv4 address, a port a
number, a name has no character that a rule's text could trip over. Pure module.
"""

from __future__ import annotations

import ipaddress
import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery

SERVICE_LABEL = "kubernetes.io/service-name"
"""The label of an EndpointSlice that names its Service."""

HEADLESS = "None"
EVERYBODY = "0.0.0.0/0"
AFFINITY_S = 10800
"""How long a service keeps its clients that does not say it."""

_NAME = re.compile(r"[a-z0-9]([a-z0-9.-]*[a-z0-9])?")


class Protocol(StrEnum):
    """What is forwarded; a port of another protocol is not."""

    TCP = "tcp"
    UDP = "udp"


_PROTOCOLS = {"": Protocol.TCP, "TCP": Protocol.TCP, "UDP": Protocol.UDP}


class Target(NamedTuple):
    """Where a connection may end: one ready endpoint of a service port."""

    address: str
    port: int


@dataclass(frozen=True, slots=True)
class ServicePort:
    """One port of one service.

    name: "namespace/service:port", for people. address: the cluster IP. node_port: 0 = none.
    targets: ordered, without repetition; empty = connections are refused. outside: addresses of
    its load balancer. allowed: the networks that may connect to those. near: where clients from
    outside end, of those on this machine alone, whose addresses they keep (externalTrafficPolicy
    Local); None = at any target. finishing: where UDP flows that are there may go on, though it is
    being stopped. affinity_s: so long a client's next connection ends where its last did; 0 = any
    target will do.
    """

    name: str
    protocol: Protocol
    address: str
    port: int
    node_port: int = 0
    targets: tuple[Target, ...] = ()
    outside: tuple[str, ...] = ()
    allowed: tuple[str, ...] = (EVERYBODY,)
    near: tuple[Target, ...] | None = None
    finishing: tuple[Target, ...] = ()
    affinity_s: int = 0


def beyond(service_cidr: str, ports: Iterable[ServicePort]) -> list[str]:
    """The addresses that Services have from other ServiceCIDRs. Each is forwarded by itself, so
    proxies need not know those ranges."""
    return sorted({port.address for port in ports if not is_within(port.address, service_cidr)})


@lru_cache(maxsize=65536)
def is_within(address: str, cidr: str) -> bool:
    """Whether an address is of a range."""
    return ipaddress.ip_address(address) in ipaddress.ip_network(cidr)


@dataclass(frozen=True, slots=True)
class Site:
    """This machine's place in the cluster.

    cluster_cidr: all pods. service_cidr: the configured range. pod_cidr: the pods of this
    machine, "" when it runs none. dns_address: where this machine's own DNS answers, "" = none.
    gateway_for: addresses of machines whose traffic passes through this one (several nodes in
    namespaces of one machine). pooled: addresses of load balancers that are nobody's own, so what
    no service serves there is refused.
    """

    cluster_cidr: str
    service_cidr: str
    pod_cidr: str = ""
    dns_address: str = ""
    gateway_for: tuple[str, ...] = ()
    pooled: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Forwarding:
    """The whole of what a packet filter has to do on this machine."""

    site: Site
    ports: tuple[ServicePort, ...] = ()


def service_of(endpoints: discovery.EndpointSlice) -> tuple[str, str]:
    """(namespace, name) of the Service a slice belongs to; the name is "" when it says none."""
    meta = endpoints.metadata
    return meta.namespace, meta.labels.get(SERVICE_LABEL, "")


def ready(endpoint: discovery.Endpoint, service: core.Service) -> bool:
    """Whether new connections may go there: ready, or unknown, or the service takes all.

    discovery/v1: a missing condition means ready. A terminating endpoint is never ready.
    """
    conditions = endpoint.conditions
    answers = conditions.ready if conditions.HasField("ready") else True
    return answers or service.spec.publishNotReadyAddresses


def ports_of(
    service: core.Service, slices: Iterable[discovery.EndpointSlice], node: str = ""
) -> tuple[ServicePort, ...]:
    """The ports of one service that this machine forwards.

    slices: those of this service, any order. node: this machine's, "" when it is none. Headless
    services, ExternalName and services whose address is not allocated have none.
    """
    if not ipv4(service.spec.clusterIP) or service.spec.type == "ExternalName":
        return ()
    found = list(slices)
    return tuple(
        _service_port(service, port, found, node)
        for port in service.spec.ports
        if port.protocol in _PROTOCOLS and 0 < port.port < 65536
    )


def _service_port(
    service: core.Service,
    port: core.ServicePort,
    slices: list[discovery.EndpointSlice],
    node: str,
) -> ServicePort:
    spec, protocol = service.spec, _PROTOCOLS[port.protocol]
    ready_ones, leaving = _targets(service, port, slices)
    near = None
    if node and stays_near(service):
        ready_here, leaving_here = _targets(service, port, slices, node)
        near = ready_here or leaving_here
    return ServicePort(
        _title(service, port.name),
        protocol,
        ipv4(spec.clusterIP),
        port.port,
        port.nodePort if spec.type in ("NodePort", "LoadBalancer") else 0,
        targets=ready_ones or leaving,
        outside=_outside(service),
        allowed=_allowed(spec.loadBalancerSourceRanges),
        near=near,
        finishing=leaving if protocol is Protocol.UDP else (),
        affinity_s=_affinity_s(spec),
    )


def _affinity_s(spec: core.ServiceSpec) -> int:
    if spec.sessionAffinity != "ClientIP":
        return 0
    return spec.sessionAffinityConfig.clientIP.timeoutSeconds or AFFINITY_S


def stays_near(service: core.Service) -> bool:
    """Whether clients from outside are served only by the machine they came to."""
    spec = service.spec
    return spec.type in ("NodePort", "LoadBalancer") and spec.externalTrafficPolicy == "Local"


def homes(service: core.Service, slices: Iterable[discovery.EndpointSlice]) -> dict[str, int]:
    """The nodes with ready endpoints, and how many each has."""
    return Counter(
        endpoint.nodeName
        for part in slices
        for endpoint in part.endpoints
        if ready(endpoint, service)
    )


def _outside(service: core.Service) -> tuple[str, ...]:
    """The load balancer's addresses that packets still have when they come to a node."""
    if service.spec.type != "LoadBalancer":
        return ()
    ingress = service.status.loadBalancer.ingress
    found = {ipv4(item.ip) for item in ingress if item.ipMode != "Proxy"}
    return tuple(sorted(found - {""}))


def _allowed(ranges: Iterable[str]) -> tuple[str, ...]:
    """IPv4 ranges in canonical form; nothing said means everybody, only others means nobody."""
    texts = [text.strip() for text in ranges]
    if not texts or EVERYBODY in texts:
        return (EVERYBODY,)
    return tuple(sorted({network(text) for text in texts} - {""}))


def _targets(
    service: core.Service,
    port: core.ServicePort,
    slices: list[discovery.EndpointSlice],
    node: str = "",
) -> tuple[tuple[Target, ...], tuple[Target, ...]]:
    """The ready endpoints, and those that are being stopped and still serve; node: only there.

    New connections go to the first. When there is none they go to the second, so that nobody is
    refused before a successor is ready (as kube-proxy).
    """
    answering: set[Target] = set()
    leaving: set[Target] = set()
    for part in slices:
        for number in _numbers(part, port):
            for endpoint in part.endpoints:
                if node and endpoint.nodeName != node:
                    continue
                address = ipv4(endpoint.addresses[0]) if endpoint.addresses else ""
                if not address and endpoint.addresses and _is_api(service):
                    address = _loopback(endpoint.addresses[0])
                if address and ready(endpoint, service):
                    answering.add(Target(address, number))
                elif address and endpoint.conditions.serving and endpoint.conditions.terminating:
                    leaving.add(Target(address, number))
    return tuple(sorted(answering)), tuple(sorted(leaving))


def _is_api(service: core.Service) -> bool:
    """Whether it is the cluster's own API, which the control nodes write the endpoints of."""
    return (service.metadata.namespace, service.metadata.name) == ("default", "kubernetes")


def _loopback(text: str) -> str:
    """The address of a control node that only this machine reaches, "" when it is another one."""
    try:
        address = ipaddress.IPv4Address(text)
    except ValueError:
        return ""
    return str(address) if address.is_loopback else ""


def _numbers(part: discovery.EndpointSlice, port: core.ServicePort) -> list[int]:
    """The port numbers of a slice that stand for a service port: equal name and protocol."""
    return [
        candidate.port
        for candidate in part.ports
        if candidate.name == port.name
        and (candidate.protocol or "TCP") == (port.protocol or "TCP")
        and 0 < candidate.port < 65536
    ]


def _title(service: core.Service, port: str) -> str:
    meta = service.metadata
    parts = (meta.namespace, meta.name, *((port,) if port else ()))
    if not all(_NAME.fullmatch(part) for part in parts):
        return "unnamed"
    title = f"{meta.namespace}/{meta.name}"
    return f"{title}:{port}" if port else title


def network(text: str) -> str:
    """The IPv4 range in canonical form; "" when it is none, or is everything."""
    try:
        found = ipaddress.IPv4Network(text)
    except ValueError:
        return ""
    return str(found) if found.prefixlen else ""


@lru_cache(maxsize=65536)
def ipv4(text: str) -> str:
    """The address in canonical form; "" when it is no IPv4 address that packets can be sent to."""
    try:
        address = ipaddress.IPv4Address(text)
    except ValueError:
        return ""
    bad = address.is_loopback or address.is_multicast or address.is_unspecified
    return "" if bad or address.is_link_local else str(address)
