"""The configuration of netproxy and its validation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.api.values.network_defaults import CLUSTER_DNS_IP, POD_CIDR, SERVICE_CIDR
from holdfast.netproxy.forwarding import ProxySite, is_within
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import canonical_address

_PREFIX_LENGTHS = {4: range(8, 31), 6: range(8, 127)}
"""The valid prefix lengths of a pod or Service range, by IP version."""


class ProxyMode(StrEnum):
    """The packet filter that implements Services."""

    AUTO = "auto"  # The mode that this host used before. On a new host, nftables if it works.
    IPTABLES = "iptables"
    NFTABLES = "nftables"


class PodRouting(StrEnum):
    """How unencrypted pod traffic reaches other nodes."""

    AUTO = "auto"  # By a direct route where that is measured to work, and otherwise by the tunnel.
    DIRECT = "direct"
    TUNNEL = "tunnel"


@dataclass(frozen=True, slots=True)
class NetproxyConfig:
    """The settings of one proxy."""

    name: str
    """The name of this host's node.

    It is "" if the host is not a node, but only the gateway for nodes that run in its network
    namespaces.
    """
    directory: Path
    """The directory for this proxy's files, such as the snapshot of the last known state."""
    credentials: Path
    """The credentials directory, which the node agent maintains."""
    node_ip: str = ""
    """The node's address. For an IP family that it lacks, the Node's InternalIP is used.

    Like `cluster_cidr` and `service_cidr`, it may list one value of each family, separated by a
    comma.
    """
    cluster_cidr: str = POD_CIDR
    """The range of all pods. If it lists two ranges, the first decides the primary IP family."""
    service_cidr: str = SERVICE_CIDR
    dns_address: str = CLUSTER_DNS_IP
    """The address of the cluster DNS, or "" to serve none."""
    dns_port: int = 53
    zone: str = "cluster.local"
    """The cluster's DNS domain."""
    upstreams: tuple[str, ...] = ()
    """The DNS servers for other names. If there are none, those in resolv.conf are used."""
    proxy_mode: ProxyMode = ProxyMode.AUTO
    pod_routing: PodRouting = PodRouting.AUTO
    host_addresses: tuple[str, ...] = ()
    """The addresses of the machine in whose network namespace this node runs."""

    @property
    def families(self) -> tuple[str, ...]:
        """The cluster's IP families, the primary one first."""
        return tuple(map(ip_families.family_of, self.cluster_cidr.split(",")))

    @property
    def service_ranges(self) -> tuple[str, ...]:
        """The Service range of each family."""
        return tuple(self.service_cidr.split(","))

    @property
    def ranges(self) -> tuple[str, ...]:
        """All pod and Service ranges."""
        return *self.cluster_cidr.split(","), *self.service_ranges

    @property
    def site(self) -> ProxySite:
        """The host's network settings, as far as they do not depend on the cluster's state."""
        primary, *others = (
            ProxySite(pods, services, dns_address=of_family(family, [self.dns_address]))
            for family, pods, services in zip(
                self.families, self.cluster_cidr.split(","), self.service_ranges, strict=True
            )
        )
        return replace(primary, secondary=others[0]) if others else primary

    @property
    def snapshot(self) -> Path:
        """The file that holds the last known cluster state."""
        return self.directory / "netproxy.snapshot"

    @property
    def mode_file(self) -> Path:
        """The file that records the proxy mode in use."""
        return self.directory / "netproxy.mode"

    @property
    def localhost_marker(self) -> Path:
        """A file that exists if this proxy enabled the route_localnet sysctl.

        The sysctl makes NodePorts work on localhost. The file tells cleanup to disable it again.
        """
        return self.directory / "netproxy.localhost"


def of_family(family: str, texts: Iterable[str]) -> str:
    """Return the first address or range of an IP family, or "" if there is none."""
    return next((text for text in texts if text and ip_families.family_of(text) == family), "")


def validate(config: NetproxyConfig) -> NetproxyConfig:
    """Return the config, with its ranges and addresses in canonical form, if it is valid.

    Otherwise raise a BadRequest ApiError that names the flag.
    """
    try:
        pods = _ranges("--cluster-cidr", config.cluster_cidr)
        services = _ranges("--service-cidr", config.service_cidr)
        node_ips = (
            ip_families.parse_addresses("--node-ip", config.node_ip) if config.node_ip else ()
        )
    except ValueError as error:
        raise ApiError(Reason.BAD_REQUEST, str(error)) from None
    _require(
        [cidr.version for cidr in pods] == [cidr.version for cidr in services],
        "--cluster-cidr and --service-cidr must have the same IP families in the same order",
    )
    for service_range, pod_range in zip(services, pods, strict=True):
        _require(
            not service_range.overlaps(pod_range),
            f"--service-cidr {service_range} and --cluster-cidr {pod_range} overlap",
        )
    _require(
        not node_ips or any(of_family(family, node_ips) for family in config.families),
        f'--node-ip "{config.node_ip}" is not {config.families[0]}, unlike --cluster-cidr',
    )
    dns_address = canonical_address(config.dns_address)
    _require(
        not config.dns_address
        or (dns_address != "" and is_within(dns_address, ip_families.join(services))),
        f'--dns "{config.dns_address}" is not an address of --service-cidr',
    )
    for upstream in config.upstreams:
        _require(
            # A link-local server has its interface after "%".
            canonical_address(upstream.partition("%")[0] if ":" in upstream else upstream)
            not in ("", dns_address),
            f'--upstream "{upstream}" is not the address of another DNS server',
        )
    for address in config.host_addresses:
        _require(ip_families.is_routable(address), f'--host-address "{address}" is not an address')
    return replace(
        config,
        host_addresses=tuple(map(canonical_address, config.host_addresses)),
        cluster_cidr=ip_families.join(pods),
        service_cidr=ip_families.join(services),
        node_ip=ip_families.join(node_ips),
        dns_address=dns_address,
    )


def _require(condition: bool, message: str) -> None:
    if not condition:
        raise ApiError(Reason.BAD_REQUEST, message)


def _ranges(flag: str, text: str) -> tuple[ip_families.IpRange, ...]:
    ranges = ip_families.parse_ranges(flag, text)
    for cidr in ranges:
        lengths = _PREFIX_LENGTHS[cidr.version]
        _require(
            cidr.prefixlen in lengths,
            f"{flag} {cidr} must have a prefix length from {lengths[0]} to {lengths[-1]}",
        )
    return ranges
