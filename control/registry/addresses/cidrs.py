"""Finds the ranges from which Service IPs are allocated, given the ServiceCIDRs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_network
from typing import TYPE_CHECKING

from holdfast.api.objects.rules.addresses import CIDRS
from holdfast.control.registry.addresses.ranges import is_within
from holdfast.system.network.ip_families import IpRange, family_of

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.registry.drafts import RequestContext

DEFAULT_NAME = "kubernetes"
"""The name of the ServiceCIDR that represents the configured Service range."""


def network_of(entry: CacheEntry, index: int = 0) -> IpRange:
    """Return a ServiceCIDR's first range, or the one at `index`."""
    return ip_network(entry.message.spec.cidrs[index])


def networks_of(entry: CacheEntry) -> list[IpRange]:
    """Return the ranges of a ServiceCIDR."""
    return [network_of(entry, index) for index in range(len(entry.message.spec.cidrs))]


def active_networks(entries: Iterable[CacheEntry]) -> list[IpRange]:
    """Return the ranges of the ServiceCIDRs that are not being deleted, oldest first."""
    active = [
        entry for entry in entries if not entry.message.metadata.HasField("deletionTimestamp")
    ]
    active.sort(key=lambda entry: entry.created)
    return [network for entry in active for network in networks_of(entry)]


def allocatable_ranges(context: RequestContext, family: str) -> list[IpRange]:
    """Return the ranges from which to allocate addresses of one IP family, in order.

    A range that overlaps the pod ranges is skipped, and so is the default ServiceCIDR if it is not
    within the configured Service range. Both can happen after restoring the backup of a differently
    configured cluster. If no range remains, the family's configured range is returned.
    """
    configured, pod_ranges = context.ranges.service_ranges, context.ranges.pod_ranges
    networks = active_networks(
        cidr
        for cidr in context.view.list(CIDRS)
        if cidr.key.name != DEFAULT_NAME
        or all(is_within(network, configured) for network in networks_of(cidr))
    )
    return [
        network
        for network in networks
        if family_of(network) == family and not any(map(network.overlaps, pod_ranges))
    ] or [network for network in configured if family_of(network) == family]
