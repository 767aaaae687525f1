"""Decides to which addresses a gateway may forward the requests for a namespace's Services.

HAProxy connects from the node's network. NetworkPolicies admit it, and it reaches what listens only
on the node. Whoever can write an EndpointSlice could borrow that position (CVE-2021-25740), so an
endpoint must be a pod of the Service's own namespace, or a machine outside the cluster.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_network
from typing import TYPE_CHECKING

from holdfast.api.objects import load_balancer_pool, readiness
from holdfast.system.network.ip_families import parse_address

if TYPE_CHECKING:
    from collections.abc import Iterable

    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.controllers.reconcile import ClusterView

SERVICE_CIDRS = "servicecidrs.networking.k8s.io"
_METADATA_SERVERS = frozenset(
    ("100.100.100.200", "168.63.129.16", "fd00:ec2::254", "fd20:ce::254", "fd00:c1::a9fe:a9fe")
)
"""The addresses outside the link-local ranges at which clouds serve a machine's credentials."""


def routable_address(text: str) -> IPv4Address | IPv6Address | None:
    """Return the parsed address, or None if it is invalid or has a special meaning on a node."""
    if (address := parse_address(text)) is None:
        return None
    is_special = (
        address.is_loopback
        or address.is_link_local
        or address.is_multicast
        or address.packed[:1] == b"\0"  # unspecified, "this network", or IPv4 embedded in IPv6
        or "%" in text
        or str(address) in _METADATA_SERVERS
    )
    return None if is_special else address


def pod_addresses(pod: core.Pod) -> set[str]:
    """Return the addresses of a pod. Those of a finished pod may belong to another one already."""
    if readiness.pod_finished(pod):
        return set()
    return {pod.status.podIP, *(item.ip for item in pod.status.podIPs)} - {""}


class ClusterAddresses:
    """The addresses of the cluster's pods, Services, load balancers and nodes at one moment."""

    def __init__(self, view: ClusterView, ranges: Iterable[IPv4Network | IPv6Network]) -> None:
        """`ranges` are the configured ranges of pods and Services."""
        self._networks = list(ranges)
        for entry in view.list(SERVICE_CIDRS):
            self._networks += (ip_network(cidr, strict=False) for cidr in entry.message.spec.cidrs)
        self._of_nodes = {
            item.address for entry in view.list("nodes") for item in entry.message.status.addresses
        }
        self._pool: list[range] = []
        if settings := view.get("namespaces", "", load_balancer_pool.NAMESPACE):
            text = settings.message.metadata.annotations.get(load_balancer_pool.ANNOTATION, "")
            with contextlib.suppress(load_balancer_pool.PoolError):
                self._pool = load_balancer_pool.parse(text)

    def __contains__(self, address: IPv4Address | IPv6Address) -> bool:
        return (
            str(address) in self._of_nodes
            or any(address in network for network in self._networks)
            or load_balancer_pool.contains(self._pool, str(address))
        )
