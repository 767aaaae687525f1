"""Derive a Service's DNS records as CoreDNS does ("DNS-Based Service Discovery" 1.1.0).

`names_of` reduces a Service and its EndpointSlices to a compact `ServiceNames`, which builds
records when they are asked for. Stored records would take several hundred bytes per endpoint.

Names are in lower case without the final dot, and record data is in zone file syntax.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.discovery.v1 import discovery_pb2 as discovery
from holdfast.api.objects import dns_service
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.netproxy.forwarding import HEADLESS, ready
from holdfast.system.network.ip_families import parse_address

SRV_WEIGHT = 100
"""The total weight that the targets of one SRV name share, as in CoreDNS."""

NAME_MAX = 253
"""The longest DNS name, in characters."""

_NAME = re.compile(
    r"(_?[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)(\._?[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*"
)
DNS_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
_IPV6_REVERSE = re.compile(r"([0-9a-f]\.){32}ip6\.arpa")


class RecordType(StrEnum):
    """The record types in the cluster zone."""

    A = "A"
    AAAA = "AAAA"
    CNAME = "CNAME"
    NS = "NS"
    PTR = "PTR"
    SOA = "SOA"
    SRV = "SRV"
    TXT = "TXT"


ADDRESS_TYPES = (RecordType.A, RecordType.AAAA)


class DnsRecord(NamedTuple):
    """One DNS record, without its owner name."""

    type: RecordType
    data: str


Names = dict[str, list[DnsRecord]]
"""Records by their owner name."""


class SrvPort(NamedTuple):
    """A port of a Service or an EndpointSlice. The name and the protocol are in lower case."""

    name: str
    protocol: str
    number: int


class SliceHosts(NamedTuple):
    """The ready endpoints of one EndpointSlice."""

    ports: tuple[SrvPort, ...]
    lines: str
    """A line break, followed by one line "LABEL ADDRESS" per address.

    LABEL is the endpoint's DNS label: its hostname, or its address with dashes. In a multi-cluster
    Service, a dot and the source cluster follow. One string takes a quarter of the memory of a
    tuple, and is searched without a loop. IPv4 addresses are not validated yet.
    """

    def hosts(self, label: str = "") -> list[tuple[str, str]]:
        """Return the endpoints as (label, address): all of them, or those with this label."""
        if label:
            parts = self.lines.split(f"\n{label} ")[1:]
            return [(label, part.partition("\n")[0]) for part in parts]
        return [line.partition(" ")[::2] for line in self.lines.split("\n")[1:-1]]

    def labels(self, address: str) -> list[str]:
        """Return the labels of the endpoints that have this address."""
        return [part.rpartition("\n")[2] for part in self.lines.split(f" {address}\n")[:-1]]


class _Target(NamedTuple):
    """A host that a DNS name resolves to, with the ports that its SRV records list."""

    name: str
    address: str
    ports: tuple[SrvPort, ...]


@dataclass(frozen=True, slots=True)
class ServiceNames:
    """All that DNS needs to know about one Service."""

    name: str
    """The Service's full DNS name, as in SERVICE.NAMESPACE.svc.cluster.local."""
    alias: str = ""
    """The target of an ExternalName Service, which has no other data."""
    cluster_ips: tuple[str, ...] = ()
    """The cluster IPs in canonical form. A headless Service has its stable addresses, or none."""
    ports: tuple[SrvPort, ...] = ()
    slices: tuple[SliceHosts, ...] = ()
    has_tasks: bool = False
    """Whether it is a name of a project's service, so that "tasks" leads to all its endpoints."""

    def records(self, labels: list[str]) -> list[DnsRecord] | None:
        """Return the records of the name that has `labels` before the Service's name.

        `labels` is empty for the Service itself, or holds an endpoint's label, or "_PORT" and
        "_PROTOCOL". Each of these names has addresses and SRV records. "_PROTOCOL" alone exists
        without records. In a multi-cluster Service, an endpoint's label is followed by its cluster,
        which alone has no records either. None means that the name does not exist.
        """
        if self.alias:
            return None if labels else [DnsRecord(RecordType.CNAME, f"{self.alias}.")]
        match labels:
            case []:
                return _records(self._targets()) or None
            case [dns_service.TASKS_LABEL] if self.has_tasks:
                return _records(self._endpoint_targets("")) or None
            case ["_tcp" | "_udp" | "_sctp" as protocol]:
                return [] if any(self._port_targets("", protocol[1:])) else None
            case [label] if DNS_LABEL.fullmatch(label):
                if any(f".{label} " in slice_hosts.lines for slice_hosts in self.slices):
                    return []
                return _records(self._endpoint_targets(label)) or None
            case [label, cluster] if hosts := _records(
                self._endpoint_targets(f"{label}.{cluster}")
            ):
                return hosts
            case [port, protocol]:
                targets = self._port_targets(port.removeprefix("_"), protocol.removeprefix("_"))
                return _records(targets) or None
        return None

    def addresses(self) -> list[str]:
        """Return the cluster IPs and the addresses of the ready endpoints."""
        return [
            *self.cluster_ips,
            *(
                address
                for slice_hosts in self.slices
                for address in slice_hosts.lines.split()[1::2]
            ),
        ]

    def endpoint_names(self, address: str) -> list[str]:
        """Return the names of the endpoints that have this address."""
        names = [
            f"{label}.{self.name}"
            for slice_hosts in self.slices
            for label in slice_hosts.labels(address)
        ]
        return [name for name in names if len(name) <= NAME_MAX]

    def _targets(self) -> Iterable[_Target]:
        if self.cluster_ips:
            return [_Target(self.name, address, self.ports) for address in self.cluster_ips]
        return self._endpoint_targets("")

    def _endpoint_targets(self, wanted_label: str) -> Iterator[_Target]:
        for slice_hosts in self.slices:
            for label, text in slice_hosts.hosts(wanted_label):
                name = f"{label}.{self.name}"
                if len(name) <= NAME_MAX and (address := routable_address(text)):
                    yield _Target(name, address, slice_hosts.ports)

    def _port_targets(self, name: str, protocol: str) -> Iterator[_Target]:
        """Yield the targets that have a matching port, with only such ports. "" matches any."""
        for target in self._targets():
            ports = tuple(
                port
                for port in target.ports
                if name in ("", port.name) and protocol in ("", port.protocol)
            )
            if ports:
                yield target._replace(ports=ports)


def _records(targets: Iterable[_Target]) -> list[DnsRecord]:
    """Return the address records of the targets, followed by their SRV records."""
    addresses: dict[str, None] = {}
    servers: dict[tuple[int, str], None] = {}
    for target in targets:
        addresses[target.address] = None
        servers.update({(port.number, target.name): None for port in target.ports})
    weight = max(1, SRV_WEIGHT // max(1, len(servers)))
    return [
        *map(address_record, addresses),
        *(DnsRecord(RecordType.SRV, f"0 {weight} {number} {name}.") for number, name in servers),
    ]


def names_of(
    service: core.Service,
    slices: Iterable[discovery.EndpointSlice],
    zone: str,
    stable: tuple[str, ...] = (),
) -> ServiceNames | None:
    """Return a Service's DNS data, or None if it has no valid name, address or alias.

    `slices` are the Service's EndpointSlices, and `zone` is a domain such as "cluster.local".
    `stable` are the stable addresses that this host forwards for a headless Service.
    """
    meta, spec = service.metadata, service.spec
    name = f"{meta.name}.{meta.namespace}.svc.{zone}".lower()
    if not _is_valid(name):
        return None
    if spec.type == "ExternalName":
        target = spec.externalName.rstrip(".").lower()
        return ServiceNames(name, alias=target) if _is_valid(target) else None
    hosts = tuple(filter(None, (slice_hosts(service, endpoint_slice) for endpoint_slice in slices)))
    has_tasks = COMPOSE_PROJECT in meta.labels
    if stable:
        return ServiceNames(name, "", stable, _ports(spec.ports), hosts, has_tasks)
    if spec.clusterIP == HEADLESS:
        return ServiceNames(name, slices=hosts, has_tasks=has_tasks)
    cluster_ips = tuple(filter(None, map(routable_address, spec.clusterIPs or [spec.clusterIP])))
    return ServiceNames(name, "", cluster_ips, _ports(spec.ports), hosts) if cluster_ips else None


def _is_valid(name: str) -> bool:
    return len(name) <= NAME_MAX and _NAME.fullmatch(name) is not None


def slice_hosts(
    service: core.Service, endpoint_slice: discovery.EndpointSlice, suffix: str = ""
) -> SliceHosts | None:
    """Return a slice's ready endpoints with `suffix` after each label, or None if it has none."""
    if endpoint_slice.addressType == "FQDN":
        return None
    lines = [
        f"{_label(endpoint.hostname, address)}{suffix} {address}\n"
        for endpoint in endpoint_slice.endpoints
        if ready(endpoint, service)
        for text in endpoint.addresses
        # Parsing is slow, and only IPv6 has several spellings of one address.
        if (address := routable_address(text) if ":" in text else text)
    ]
    return SliceHosts(_ports(endpoint_slice.ports), "\n" + "".join(lines)) if lines else None


def _ports(ports: Iterable[core.ServicePort | discovery.EndpointPort]) -> tuple[SrvPort, ...]:
    return tuple(
        _port(port.name, port.protocol, port.port) for port in ports if 0 < port.port < 65536
    )


@lru_cache(maxsize=1024)
def _port(name: str, protocol: str, number: int) -> SrvPort:
    """Return a port. The cache lets the many Services with an equal port share one object."""
    return SrvPort(name.lower(), (protocol or "TCP").lower(), number)


def _label(hostname: str, address: str) -> str:
    """Return an endpoint's DNS label: its hostname, or its address with dashes."""
    if hostname and DNS_LABEL.fullmatch(hostname):
        return hostname
    label = address.replace(".", "-").replace(":", "-")
    return f"{label}0" if label.endswith("-") else label


def address_record(address: str) -> DnsRecord:
    """Return the A or AAAA record of an address."""
    return DnsRecord(RecordType.AAAA if ":" in address else RecordType.A, address)


def reverse_name(address: str) -> str:
    """Return the in-addr.arpa or ip6.arpa name of an address."""
    return ipaddress.ip_address(address).reverse_pointer


def address_of(reverse: str) -> str:
    """Return the routable address of a complete reverse name, or "" for any other name."""
    if reverse.endswith(".in-addr.arpa") and ":" not in reverse:
        return routable_address(".".join(reverse.split(".")[-3::-1]))
    if _IPV6_REVERSE.fullmatch(reverse):
        digits = "".join(reverse.split(".")[-3::-1])
        return routable_address(str(ipaddress.IPv6Address(int(digits, 16))))
    return ""


def address_of_label(label: str) -> str:
    """Return the routable address that a label such as "10-244-1-5" or "fd00--5" spells, or ""."""
    is_ipv4 = label.count("-") == 3 and "--" not in label
    return routable_address(label.replace("-", "." if is_ipv4 else ":"))


@lru_cache(maxsize=4096)
def routable_address(text: str) -> str:
    """Return an address in canonical form, or "" if it is not a routable unicast address."""
    if (address := parse_address(text)) is None:
        return ""
    is_local = address.is_loopback or address.is_link_local or "%" in text
    return "" if is_local or address.is_multicast or address.is_unspecified else str(address)
