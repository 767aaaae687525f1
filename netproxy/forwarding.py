"""Compute the Service ports and endpoints that this host must forward, as plain values.

`ports_of` reads one Service and its EndpointSlices, and a packet filter turns the resulting
`Forwarding` into rules. Everything that ends up in a rule is validated here: addresses are
canonical and of the port's IP family, ports are in range, and names contain no characters that
could break a rule's text.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import math
import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects import (
    backend_weights,
    connection_holds,
    machine_ports,
    stable_addresses,
    topology,
)
from holdfast.api.objects.external_ips import is_externally_accessible
from holdfast.api.objects.network_access import has_private_node_ports
from holdfast.api.objects.port_grants import HostPortKey
from holdfast.api.objects.service_proxy import HEADLESS_LABEL, PROXY_NAME_LABEL
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import parse_address

if TYPE_CHECKING:
    from holdfast.netproxy.sources import AllowedSources

SERVICE_LABEL = "kubernetes.io/service-name"
"""The label of an EndpointSlice that names its Service."""

HEADLESS = "None"
"""The value of `spec.clusterIP` in a headless Service."""
ANY_SOURCE = "0.0.0.0/0"
"""The source range that allows every client, of either IP family."""
IPV4_ONLY = (ip_families.IPV4,)
"""The IP families of a cluster with the default ranges."""
AFFINITY_S = 10800
"""The default timeout for ClientIP session affinity."""
WEIGHT_SLOTS = 1000
"""Into how many equal shares the traffic of a port with weighted backends is divided."""

_NAME = re.compile(r"[a-z0-9]([a-z0-9.-]*[a-z0-9])?")


class PortProtocol(StrEnum):
    """The protocols that are forwarded. Ports with any other protocol are ignored."""

    TCP = "tcp"
    UDP = "udp"
    SCTP = "sctp"


_PROTOCOLS = {"": PortProtocol.TCP} | {protocol.name: protocol for protocol in PortProtocol}


class ConnectionHold(StrEnum):
    """Whether new TCP connections to a port wait while its service is being replaced.

    They do if their SYN is neither translated nor rejected. A dropped packet leaves no conntrack
    entry, so the rules are evaluated again for each retransmission.
    """

    OFF = "off"
    ARMED = "armed"
    """The port has ready endpoints, and the rule that drops untranslated connections is in place.

    A packet meets the nat and the filter rules one after the other, and iptables also changes them
    one after the other. Without this state, a packet could be rejected when a hold begins or ends.
    """
    HOLDING = "holding"
    """No TCP connection is translated. A stable address keeps its targets for other protocols."""


class ServiceEndpoint(NamedTuple):
    """The address and port of one endpoint of a Service port."""

    address: str
    port: int
    """0 behind a stable address, where a packet keeps its port."""


_Endpoints = Mapping[ServiceEndpoint, discovery.Endpoint]
"""Endpoints of a Service port, each with its entry in an EndpointSlice."""
_Backends = dict[backend_weights.BackendWeight, list[discovery.EndpointSlice]]


@dataclass(frozen=True, slots=True)
class ServicePort:
    """One port of one Service in one IP family, to which all of its addresses belong.

    The stable address of a headless Service is a port without a protocol and a number. It gets all
    traffic to its address, and has only `targets`, `terminating`, `distant` and `hold`.
    """

    name: str
    """The text namespace/service:port, as shown in rule comments."""
    protocol: PortProtocol | None
    address: str
    """The cluster IP or the stable address."""
    port: int
    node_port: int = 0
    """The NodePort, or the port itself where `machine_ports` opens it, or else 0."""
    targets: tuple[ServiceEndpoint, ...] = ()
    """The endpoints that this host uses, sorted and unique. Without any, connections are rejected.

    Topology hints can narrow them to those of this node or its zone, so they need not include
    `local_targets` and `internal_targets`. A multi-cluster Service uses those of other clusters
    only if this cluster has none. As an exception, the endpoints of weighted backends are repeated
    in proportion to their shares.
    """
    load_balancer_ips: tuple[str, ...] = ()
    """The addresses of its load balancer."""
    source_ranges: tuple[str, ...] = (ANY_SOURCE,)
    """The networks that may connect to the load balancer."""
    local_targets: tuple[ServiceEndpoint, ...] | None = None
    """With externalTrafficPolicy Local, the endpoints on this host, which see the client's own
    address. None means that external traffic can go to any endpoint.
    """
    terminating: tuple[ServiceEndpoint, ...] = ()
    """Terminating endpoints that keep their existing UDP flows."""
    affinity_s: int = 0
    """The session affinity timeout, or 0 for no affinity."""
    external_ips: tuple[str, ...] = ()
    """Its `spec.externalIPs`. They work like `load_balancer_ips`, but accept every source."""
    internal_targets: tuple[ServiceEndpoint, ...] | None = None
    """With internalTrafficPolicy Local, the endpoints on this host, which alone get the traffic to
    the cluster IP. If there are none although `targets` has some, that traffic is dropped. None
    means that it goes to `targets`.
    """
    distant: tuple[ServiceEndpoint, ...] = ()
    """Ready endpoints that closer ones exclude from `targets`. They keep their existing UDP
    flows, and packet filters ignore this field.
    """
    has_private_node_port: bool = False
    """Whether a closed network keeps outsiders from the node port, as from the cluster IP."""
    hold: ConnectionHold = ConnectionHold.OFF


def ports_in(family: str, ports: Iterable[ServicePort]) -> tuple[ServicePort, ...]:
    """Return the ports of one IP family."""
    return tuple(port for port in ports if ip_families.family_of(port.address) == family)


def addresses_outside(service_cidr: str, ports: Iterable[ServicePort]) -> list[str]:
    """Return the cluster IPs that come from other ServiceCIDRs.

    Each is forwarded individually, so proxies need not know those ranges.
    """
    return sorted({port.address for port in ports if not is_within(port.address, service_cidr)})


@lru_cache(maxsize=65536)
def is_within(address: str, cidr: str) -> bool:
    """Return whether an address is in a range, or in one of a comma-separated list."""
    parsed = ipaddress.ip_address(address)
    return any(parsed in ipaddress.ip_network(part) for part in cidr.split(","))


@dataclass(frozen=True, slots=True)
class ProxySite:
    """The network settings of this host within the cluster, for one IP family."""

    cluster_cidr: str
    """The range of all pods."""
    service_cidr: str
    """The configured Service range."""
    pod_cidr: str = ""
    """The range of this host's pods, or "" if it runs none."""
    dns_address: str = ""
    """The address of this host's DNS server, or "" if it has none."""
    gateway_for: tuple[str, ...] = ()
    """The addresses of nodes that run in network namespaces on this host and use it as their
    gateway.
    """
    pooled: tuple[str, ...] = ()
    """The addresses that Services were allocated from the cluster's load balancer address pool.

    They only front Services, so traffic to a port that no Service declares is rejected.
    """
    tunnel_peers: tuple[str, ...] = ()
    """The addresses of the nodes that may send through the vxlan tunnel. Empty without a tunnel.

    They may be of the other family, because one tunnel carries the packets of both.
    """
    secondary: ProxySite | None = None
    """The settings for the second family of a dual-stack cluster."""
    health_check_ports: tuple[int, ...] = ()
    """The health check node ports on which this host listens, in ascending order."""
    peer_ranges: tuple[str, ...] = ()
    """The disjoint pod ranges of other federated clusters. Pods keep their address there too."""
    has_wireguard: bool = False
    resolvers: tuple[str, ...] = ()
    """The addresses of this host's DNS servers. A pod's host port 53 does not apply to them."""
    allowed: AllowedSources | None = None
    """Who besides pods may connect to what is not published. None means that everybody may."""

    @property
    def family(self) -> str:
        """The IP family of these settings."""
        return ip_families.family_of(self.cluster_cidr)

    def by_family(self) -> list[ProxySite]:
        """Return the settings of each family on their own, the primary family first."""
        return [replace(self, secondary=None), self.secondary] if self.secondary else [self]


@dataclass(frozen=True, slots=True)
class Forwarding:
    """The complete desired state of this host's packet filter."""

    site: ProxySite
    ports: tuple[ServicePort, ...] = ()


def service_of(endpoints: discovery.EndpointSlice) -> tuple[str, str]:
    """Return the namespace and name of the Service that owns the EndpointSlice `endpoints`.

    The name is "" if the slice has no label.
    """
    meta = endpoints.metadata
    return meta.namespace, meta.labels.get(SERVICE_LABEL, "")


def source_cluster(endpoints: discovery.EndpointSlice) -> str:
    """Return the member of the federation that an EndpointSlice was imported from, or ""."""
    return endpoints.metadata.labels.get(topology.SOURCE_CLUSTER_LABEL, "")


def ready(endpoint: discovery.Endpoint, service: core.Service) -> bool:
    """Return whether an endpoint may get new connections.

    With publishNotReadyAddresses, every endpoint may. In discovery/v1 a missing condition means
    ready, and a terminating endpoint is never ready.
    """
    conditions = endpoint.conditions
    is_ready = conditions.ready if conditions.HasField("ready") else True
    return is_ready or service.spec.publishNotReadyAddresses


def ports_of(
    service: core.Service,
    slices: Iterable[discovery.EndpointSlice],
    node: str = "",
    zone: str = "",
    families: Collection[str] = IPV4_ONLY,
    *,
    is_held: bool = False,
    opened: Collection[HostPortKey] = (),
) -> tuple[ServicePort, ...]:
    """Return the ports that this host forwards for a Service, for each of its IP `families`.

    `slices` are the Service's, in any order. `node` is this host's node, or "", and `zone` is that
    node's zone, or "". A host that is not a node uses all endpoints, whatever the traffic policies
    are. ExternalName Services have no ports, nor do those without an allocated address and those
    that are labelled for another proxy. `is_held` says that the slices have the mark of a hold
    whose time is not up. `opened` are the ports of this host that the Service has.
    """
    spec = service.spec
    if spec.type == "ExternalName" or PROXY_NAME_LABEL in service.metadata.labels:
        return ()
    if stable := stable_addresses.allocated(service):
        endpoints = [endpoint for item in slices for endpoint in item.endpoints]
        return tuple(
            _all_ports(service, address, endpoints, node, zone, is_held=is_held)
            for family in families
            for address in _addresses(stable, family)
        )
    all_slices = _proxied(slices)
    return tuple(
        _machine_port(service, cluster_ip, port, all_slices, node, is_held=is_held)
        if HostPortKey(port.protocol or "TCP", port.port) in opened
        else _service_port(service, cluster_ip, port, all_slices, node, zone, is_held=is_held)
        for family in families
        for cluster_ip in _addresses(spec.clusterIPs or [spec.clusterIP], family)
        for port in spec.ports
        if port.protocol in _PROTOCOLS and 0 < port.port < 65536
    )


def _proxied(slices: Iterable[discovery.EndpointSlice]) -> list[discovery.EndpointSlice]:
    """Return the slices without those that are labelled as headless."""
    return [item for item in slices if HEADLESS_LABEL not in item.metadata.labels]


def _all_ports(
    service: core.Service,
    address: str,
    endpoints: list[discovery.Endpoint],
    node: str,
    zone: str,
    *,
    is_held: bool,
) -> ServicePort:
    """Return the port that stands for a stable address."""
    family = ip_families.family_of(address)
    serving, terminating, unready = _by_state(service, ((each, 0) for each in endpoints), family)
    preferred = _preferred(serving, node, zone)
    return ServicePort(
        _port_name(service, ""),
        None,
        address,
        0,
        targets=tuple(sorted(preferred or terminating or unready)),
        terminating=tuple(sorted(terminating)),
        distant=tuple(sorted(serving.keys() - preferred)),
        hold=_hold(service, has_ready=bool(serving), is_held=is_held),
    )


def _by_state(
    service: core.Service, endpoints: Iterable[tuple[discovery.Endpoint, int]], family: str
) -> tuple[_Endpoints, _Endpoints, _Endpoints]:
    """Group endpoints, each with its port, in the order in which they get new connections.

    As with a cluster IP, those go to ready endpoints, or else to terminating ones that still
    serve. With publishNotReadyAddresses, the other endpoints get them if there are none of those.
    """
    serving, terminating, unready = (dict[ServiceEndpoint, discovery.Endpoint]() for _ in range(3))
    for endpoint, number in endpoints:
        if not (endpoint.addresses and (text := unicast_address(endpoint.addresses[0], family))):
            continue
        target, conditions = ServiceEndpoint(text, number), endpoint.conditions
        # publishNotReadyAddresses makes `ready` true for every pod, but leaves `serving` alone.
        is_serving = conditions.serving or not conditions.HasField("serving")
        if conditions.terminating:
            if is_serving:
                terminating[target] = endpoint
        elif ready(endpoint, service):
            (serving if is_serving else unready)[target] = endpoint
    return serving, terminating, unready


def _machine_port(
    service: core.Service,
    cluster_ip: str,
    port: core.ServicePort,
    slices: list[discovery.EndpointSlice],
    node: str,
    *,
    is_held: bool,
) -> ServicePort:
    """Return a port that is also open on this host's addresses, like a node port.

    Only a connection that stays on the host keeps its client's address. All do if each endpoint is
    on one of the port's lasting machines, because then none needs another machine's clients.
    """
    protocol = _PROTOCOLS[port.protocol]
    numbered = (
        (endpoint, number)
        for item in slices
        for number in _port_numbers(item, port)
        for endpoint in item.endpoints
    )
    serving, terminating, unready = _by_state(service, numbered, ip_families.family_of(cluster_ip))
    hold = ConnectionHold.OFF
    if protocol is PortProtocol.TCP:
        hold = _hold(service, has_ready=bool(serving), is_held=is_held)
    usable = {} if hold is ConnectionHold.HOLDING else serving or terminating or unready
    machines = {node, *machine_ports.lasting_nodes(service)}
    stays = all(endpoint.nodeName in machines for endpoint in usable.values())
    return ServicePort(
        _port_name(service, port.name),
        protocol,
        cluster_ip,
        port.port,
        port.port,
        targets=tuple(sorted(usable)),
        local_targets=(_on_node(usable, node) or None) if stays else None,
        terminating=tuple(sorted(terminating)) if protocol is PortProtocol.UDP else (),
        affinity_s=_affinity_s(service.spec),
        hold=hold,
    )


def _hold(service: core.Service, *, has_ready: bool, is_held: bool) -> ConnectionHold:
    if not (has_ready or is_held) or not connection_holds.applies_to(service):
        return ConnectionHold.OFF
    return ConnectionHold.ARMED if has_ready else ConnectionHold.HOLDING


def _service_port(
    service: core.Service,
    cluster_ip: str,
    port: core.ServicePort,
    slices: list[discovery.EndpointSlice],
    node: str,
    zone: str,
    *,
    is_held: bool,
) -> ServicePort:
    spec, protocol = service.spec, _PROTOCOLS[port.protocol]
    family = ip_families.family_of(cluster_ip)
    ready_endpoints, terminating = _endpoints(service, port, slices, family)
    hold = ConnectionHold.OFF
    if protocol is PortProtocol.TCP:
        hold = _hold(service, has_ready=bool(ready_endpoints), is_held=is_held)
    if hold is ConnectionHold.HOLDING:
        terminating = {}
    in_cluster = _in_local_cluster(service, port, slices, family)
    preferred = _preferred(in_cluster or ready_endpoints, node, zone)
    external_local = bool(node) and has_local_traffic_policy(service)
    internal_local = bool(node) and spec.internalTrafficPolicy == "Local"
    local: tuple[ServiceEndpoint, ...] = ()
    if external_local or internal_local:
        local = _on_node(ready_endpoints, node) or _on_node(terminating, node)
    is_udp = protocol is PortProtocol.UDP
    result = ServicePort(
        _port_name(service, port.name),
        protocol,
        cluster_ip,
        port.port,
        port.nodePort if spec.type in ("NodePort", "LoadBalancer") else 0,
        targets=tuple(sorted(preferred or terminating)),
        load_balancer_ips=_load_balancer_ips(service, family),
        source_ranges=_source_ranges(spec.loadBalancerSourceRanges, family),
        local_targets=local if external_local else None,
        terminating=tuple(sorted(terminating)) if is_udp else (),
        affinity_s=_affinity_s(spec),
        external_ips=_addresses(spec.externalIPs, family),
        internal_targets=local if internal_local else None,
        distant=tuple(sorted(ready_endpoints.keys() - preferred)) if is_udp else (),
        has_private_node_port=bool(port.nodePort) and has_private_node_ports(service),
        hold=hold,
    )
    if is_udp and (backends := _weighted_backends(port, slices)):
        # The weights hold only if each node uses all endpoints, whatever the traffic policies are.
        targets = _weighted_targets(service, cluster_ip, port, backends)
        return replace(result, targets=targets, local_targets=None, internal_targets=None)
    return result


def _weighted_backends(port: core.ServicePort, slices: list[discovery.EndpointSlice]) -> _Backends:
    backends: _Backends = {}
    for item in slices:
        backend = backend_weights.weight_of(item)
        if backend and any(candidate.name == port.name for candidate in item.ports):
            backends.setdefault(backend, []).append(item)
    return backends


def _weighted_targets(
    service: core.Service, cluster_ip: str, port: core.ServicePort, backends: _Backends
) -> tuple[ServiceEndpoint, ...]:
    """Return each endpoint as often as its share requires, and at least once.

    The share of a backend without endpoints goes to the cluster IP. A packet is translated only
    once, so the packet filter then rejects it, like all that remain addressed to a Service.
    """
    family, rejected = ip_families.family_of(cluster_ip), ServiceEndpoint(cluster_ip, port.port)
    total = sum(backend.weight for backend in backends)
    slots: Counter[ServiceEndpoint] = Counter()
    for backend, slices in backends.items():
        ready_endpoints, terminating = _endpoints(service, port, slices, family)
        targets = list(ready_endpoints or terminating) or [rejected]
        count = round(WEIGHT_SLOTS * backend.weight / total / len(targets))
        slots.update(dict.fromkeys(targets, max(count, 1)))
    if slots.keys() == {rejected}:
        return ()
    divisor = math.gcd(*slots.values())
    return tuple(target for target in sorted(slots) for _ in range(slots[target] // divisor))


def _in_local_cluster(
    service: core.Service,
    port: core.ServicePort,
    slices: list[discovery.EndpointSlice],
    family: str,
) -> _Endpoints:
    """Return this cluster's ready endpoints of a multi-cluster Service. Others have none."""
    cluster = service.metadata.annotations.get(topology.LOCAL_CLUSTER_ANNOTATION)
    if not cluster:
        return {}
    local_slices = [item for item in slices if source_cluster(item) == cluster]
    return _endpoints(service, port, local_slices, family)[0]


def _on_node(endpoints: _Endpoints, node: str) -> tuple[ServiceEndpoint, ...]:
    return tuple(
        sorted(target for target, endpoint in endpoints.items() if endpoint.nodeName == node)
    )


def _preferred(endpoints: _Endpoints, node: str, zone: str) -> list[ServiceEndpoint]:
    """Return the ready endpoints that are hinted for this node, or else for its zone, or else all.

    As in kube-proxy's topologyModeFromHints, a kind of hint counts only if every ready endpoint has
    one, so that half-written hints cannot overload a few endpoints.
    """
    for field, name in (("forNodes", node), ("forZones", zone)):
        if name and all(getattr(endpoint.hints, field) for endpoint in endpoints.values()):
            hinted = [
                target
                for target, endpoint in endpoints.items()
                if any(hint.name == name for hint in getattr(endpoint.hints, field))
            ]
            if hinted:
                return hinted
    return list(endpoints)


def _affinity_s(spec: core.ServiceSpec) -> int:
    if spec.sessionAffinity != "ClientIP":
        return 0
    return spec.sessionAffinityConfig.clientIP.timeoutSeconds or AFFINITY_S


def has_local_traffic_policy(service: core.Service) -> bool:
    """Return whether external traffic goes only to endpoints on the node that received it."""
    return is_externally_accessible(service) and service.spec.externalTrafficPolicy == "Local"


def endpoints_per_node(
    service: core.Service, slices: Iterable[discovery.EndpointSlice]
) -> dict[str, int]:
    """Return the number of ready endpoints on each node that has any.

    An address counts once, even if several slices list it. A dual-stack pod has an address in each
    IP family, so a node's count is that of the family in which it has more.
    """
    addresses: dict[tuple[str, str], set[str]] = {}
    for endpoint_slice in _proxied(slices):
        for endpoint in endpoint_slice.endpoints:
            if ready(endpoint, service):
                key = endpoint.nodeName, endpoint_slice.addressType
                addresses.setdefault(key, set()).update(endpoint.addresses[:1])
    counts: dict[str, int] = {}
    for (node, _), on_node in addresses.items():
        counts[node] = max(counts.get(node, 0), len(on_node))
    return counts


def _load_balancer_ips(service: core.Service, family: str) -> tuple[str, ...]:
    """Return the load balancer addresses that packets still carry when they reach a node."""
    if service.spec.type != "LoadBalancer":
        return ()
    ingress = service.status.loadBalancer.ingress
    return _addresses((item.ip for item in ingress if item.ipMode != "Proxy"), family)


def _addresses(texts: Iterable[str], family: str) -> tuple[str, ...]:
    """Return the routable addresses of one family, sorted and unique."""
    return tuple(sorted({unicast_address(text, family) for text in texts} - {""}))


def _source_ranges(ranges: Iterable[str], family: str) -> tuple[str, ...]:
    """Return the canonical source ranges of one family.

    An empty list allows every client. A list with only ranges of the other family allows none.
    """
    texts = [text.strip() for text in ranges]
    if not texts or any(_covers_family(text, family) for text in texts):
        return (ANY_SOURCE,)
    return tuple(sorted({canonical_cidr(text, family) for text in texts} - {""}))


def _covers_family(text: str, family: str) -> bool:
    """Return whether a range holds every address of the family, however it is spelled."""
    try:
        return _may_belong_to(text, family) and ipaddress.ip_network(text).prefixlen == 0
    except ValueError:
        return False


def _endpoints(
    service: core.Service,
    port: core.ServicePort,
    slices: list[discovery.EndpointSlice],
    family: str,
) -> tuple[_Endpoints, _Endpoints]:
    """Return the ready endpoints, and the terminating ones that still serve.

    As in kube-proxy, new connections go to terminating endpoints only if there is no ready one, so
    that clients are not rejected before a replacement is ready.
    """
    ready_endpoints: dict[ServiceEndpoint, discovery.Endpoint] = {}
    terminating: dict[ServiceEndpoint, discovery.Endpoint] = {}
    for endpoint_slice in slices:
        for number in _port_numbers(endpoint_slice, port):
            for endpoint in endpoint_slice.endpoints:
                text = endpoint.addresses[0] if endpoint.addresses else ""
                address = unicast_address(text, family)
                if not address and _is_api(service):
                    address = _loopback(text, family)
                if address and ready(endpoint, service):
                    ready_endpoints[ServiceEndpoint(address, number)] = endpoint
                elif address and endpoint.conditions.serving and endpoint.conditions.terminating:
                    terminating[ServiceEndpoint(address, number)] = endpoint
    return ready_endpoints, terminating


def _is_api(service: core.Service) -> bool:
    """Return whether this is the `kubernetes` Service, whose endpoints the control nodes write."""
    return (service.metadata.namespace, service.metadata.name) == ("default", "kubernetes")


def _loopback(text: str, family: str) -> str:
    """Return the address if it is loopback, as for a control node on this host, or else ""."""
    address = _parse_address(text, family)
    return str(address) if address and address.is_loopback else ""


def _port_numbers(endpoint_slice: discovery.EndpointSlice, port: core.ServicePort) -> list[int]:
    """Return the slice's port numbers that match a Service port by name and protocol."""
    return [
        candidate.port
        for candidate in endpoint_slice.ports
        if candidate.name == port.name
        and (candidate.protocol or "TCP") == (port.protocol or "TCP")
        and 0 < candidate.port < 65536
    ]


def _port_name(service: core.Service, port: str) -> str:
    meta = service.metadata
    parts = (meta.namespace, meta.name, *((port,) if port else ()))
    if not all(_NAME.fullmatch(part) for part in parts):
        return "unnamed"
    title = f"{meta.namespace}/{meta.name}"
    return f"{title}:{port}" if port else title


def canonical_cidr(text: str, family: str = ip_families.IPV4) -> str:
    """Return a range in canonical form, or "" if it is invalid, of another family or a /0."""
    if not _may_belong_to(text, family):
        return ""
    try:
        parsed = ipaddress.ip_network(text)
    except ValueError:
        return ""
    return str(parsed) if parsed.prefixlen else ""


def canonical_ipv4(text: str) -> str:
    """Return an address in canonical form, or "" if it is not a routable unicast IPv4 address."""
    return unicast_address(text, ip_families.IPV4)


@lru_cache(maxsize=65536)
def unicast_address(text: str, family: str) -> str:
    """Return an address in canonical form, or "" if it is not a routable one of this family."""
    address = _parse_address(text, family)
    if address is None or address.is_loopback or address.is_link_local:
        return ""
    return "" if address.is_multicast or address.is_unspecified else str(address)


def _parse_address(text: str, family: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    if not _may_belong_to(text, family):
        return None
    if (address := parse_address(text)) is None:
        return None
    return None if address.version == 6 and address.ipv4_mapped else address


def _may_belong_to(text: str, family: str) -> bool:
    # Python accepts any text after "%" as the zone of an IPv6 address.
    return ip_families.family_of(text) == family and "%" not in text
