"""The cluster's configured address and port ranges, and calculations on them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import IPv4Network

from holdfast.api.values.network_defaults import CLUSTER_DNS_IP, POD_CIDR, SERVICE_CIDR
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import IpRange, parse_address

PREFIX_MAX = 28
"""The longest prefix that an IPv4 Service range may have."""
_NODE_BITS = 8
"""An IPv6 pod range must have at least 2 ** 8 blocks, each of at least 2 ** 8 addresses."""
_SERVICES = IPv4Network(SERVICE_CIDR)
_PODS = IPv4Network(POD_CIDR)


def prefix_max(network: IpRange) -> int:
    """Return the longest prefix of a Service range in this network's family: 28 or 124."""
    return network.max_prefixlen - (32 - PREFIX_MAX)


def host_count(network: IpRange) -> int:
    """Return the number of addresses, without the first and without IPv4's broadcast address."""
    return network.num_addresses - (2 if network.version == 4 else 1)


def is_host_address(network: IpRange, text: str) -> bool:
    """Return whether `text` is one of the addresses that `host_count` counts."""
    if (address := parse_address(text)) is None:
        return False
    offset = int(address) - int(network.network_address)
    return address.version == network.version and 0 < offset <= host_count(network)


def is_within(network: IpRange, ranges: tuple[IpRange, ...]) -> bool:
    """Return whether a range is part of one of `ranges`, which may be of either family."""
    return any(
        network.network_address in other and network.prefixlen >= other.prefixlen
        for other in ranges
    )


def static_addresses(network: IpRange) -> int:
    """Return how many IPs at a Service range's start are kept for static assignment (KEP-3070)."""
    size = network.num_addresses
    return 0 if size <= 16 else min(max(16, size // 16), 256)


@dataclass(frozen=True, slots=True)
class AddressRanges:
    """The ranges from which the cluster allocates addresses and ports."""

    services: IpRange = _SERVICES
    """The Service range of the primary IP family."""
    pods: IpRange = _PODS
    """The pod range of the primary IP family, which is divided into one block for each node."""
    node_prefix: int = 24
    """The prefix length of a node's IPv4 block."""
    node_ports: tuple[int, int] = (30000, 32767)
    """The first and the last node port."""
    dns_ip: str = CLUSTER_DNS_IP
    """The address of the cluster DNS, or "" for none. Only the Service "kube-dns" may have it."""
    secondary_services: IpRange | None = None
    secondary_pods: IpRange | None = None
    """The ranges of the other IP family. Both are None unless the cluster is dual-stack."""

    def __post_init__(self) -> None:
        """Raise ValueError, naming the range, if the configuration is invalid."""
        ip_families.check_same_families(self.pod_ranges, self.service_ranges)
        for services, pods in zip(self.service_ranges, self.pod_ranges, strict=True):
            if services.prefixlen > (longest := prefix_max(services)):
                raise ValueError(f"service range {services} is too small: /{longest} at least")
            if pods.version == 6 and pods.prefixlen > (longest := 128 - 2 * _NODE_BITS):
                raise ValueError(f"pod range {pods} is too small: /{longest} at least")
            if pods.version == 4 and not pods.prefixlen <= self.node_prefix <= 30:
                raise ValueError(
                    f"pod range {pods} cannot be split into /{self.node_prefix} blocks"
                )
            if services.overlaps(pods):
                raise ValueError(f"service range {services} overlaps pod range {pods}")
        low, high = self.node_ports
        if not 1 <= low <= high <= 65535:
            raise ValueError(f"node ports {low}-{high} are not a valid port range")

    @property
    def service_ranges(self) -> tuple[IpRange, ...]:
        """The Service range of each family, the primary first."""
        return tuple(filter(None, (self.services, self.secondary_services)))

    @property
    def pod_ranges(self) -> tuple[IpRange, ...]:
        """The pod range of each family, the primary first."""
        return tuple(filter(None, (self.pods, self.secondary_pods)))

    @property
    def families(self) -> tuple[str, ...]:
        """The cluster's IP families, the primary first."""
        return tuple(map(ip_families.family_of, self.service_ranges))

    @property
    def first_service_ip(self) -> str:
        """The address of the "kubernetes" Service."""
        return str(self.services.network_address + 1)

    @property
    def static_node_ports(self) -> int:
        """How many of the lowest node ports are kept for static assignment (KEP-3668)."""
        low, high = self.node_ports
        size = high - low + 1
        return 0 if size <= 16 else min(max(16, size // 32), 128)

    def block_prefix(self, pods: IpRange) -> int:
        """Return the prefix length of a node's block in the pod range `pods`.

        For IPv6 it is 64, or longer if the range would otherwise have fewer than 256 blocks.
        """
        return self.node_prefix if pods.version == 4 else max(64, pods.prefixlen + _NODE_BITS)

    def block_of(self, text: str) -> str:
        """Return the pod CIDR that contains an address, or "" if it is outside the pod ranges."""
        if (address := parse_address(text)) is None:
            return ""
        for pods in self.pod_ranges:
            if address in pods:
                prefix = self.block_prefix(pods)
                host_bits = pods.max_prefixlen - prefix
                return f"{type(address)(int(address) >> host_bits << host_bits)}/{prefix}"
        return ""

    def holds_block(self, text: str) -> bool:
        """Return whether `text` is the canonical form of a block of a pod range."""
        return bool(text) and self.block_of(text.partition("/")[0]) == text
