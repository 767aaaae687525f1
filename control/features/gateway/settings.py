"""Derives the routing table's settings from annotations of kube-system and the ClusterNetwork.

A load balancer often shares its range with the nodes, and masquerading gives any pod's connections
the address of its node. A range of proxies therefore loses the addresses of the nodes and the pods,
unless it has no others: the administrator then means a proxy inside the cluster.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from ipaddress import IPv4Network, IPv6Network, summarize_address_range
from typing import TYPE_CHECKING, TypeVar

from holdfast.api.features.gateway.gateway import SETTINGS_NAMESPACE
from holdfast.api.features.gateway.routing.keys import SETTINGS_KEY
from holdfast.api.features.network import cluster_network
from holdfast.api.objects import gateway_settings as annotated
from holdfast.api.objects.network_access import is_closed
from holdfast.api.rpc.v1.gateways_pb2 import GatewaySettings, RoutingItem
from holdfast.system.network import ip_families
from holdfast.system.network.ip_families import parse_address

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from holdfast.control.controllers.reconcile import ClusterView

T = TypeVar("T")
_Network = IPv4Network | IPv6Network


def settings_items(view: ClusterView, pod_ranges: Sequence[_Network]) -> list[RoutingItem]:
    """Return the item with the settings, or none if all are the defaults."""
    trusted = _read(view, annotated.TRUSTED_PROXIES, annotated.parse_trusted_proxies) or []
    senders = _read(view, annotated.PROXY_PROTOCOL, annotated.parse_ranges) or []
    own = _own_bounds(view, pod_ranges) if trusted or senders else {}
    settings = GatewaySettings(
        trusted_sources=[text for item in trusted for text in _without(item, own[item.version])],
        proxy_protocol_sources=[
            text for item in senders for text in _without(item, own[item.version])
        ],
        hsts=_read(view, annotated.HSTS, annotated.parse_hsts) or "",
        header_bytes=_read(view, annotated.HEADER_SIZE, annotated.parse_header_bytes) or 0,
        closed_family=_closed_family(view, pod_ranges),
    )
    return [RoutingItem(key=SETTINGS_KEY, settings=settings)] if settings.ListFields() else []


def _closed_family(view: ClusterView, pod_ranges: Sequence[_Network]) -> str:
    network = view.get(*cluster_network.KEY)
    if len(pod_ranges) != 1 or network is None or not is_closed(network.message):
        return ""
    return ip_families.other(ip_families.family_of(pod_ranges[0]))


def _read(view: ClusterView, name: str, parse: Callable[[str], T]) -> T | None:
    entry = view.get("namespaces", "", SETTINGS_NAMESPACE)
    text = entry.message.metadata.annotations.get(name) if entry else None
    try:
        return parse(text) if text else None
    except ValueError:  # An older release has stored it without validation.
        return None


def _own_bounds(
    view: ClusterView, pod_ranges: Sequence[_Network]
) -> dict[int, list[tuple[int, int]]]:
    """Return the sorted first and last addresses of the nodes and pod ranges, by IP version."""
    bounds: dict[int, list[tuple[int, int]]] = {4: [], 6: []}
    for network in pod_ranges:
        bounds[network.version].append((int(network[0]), int(network[-1])))
    for entry in view.list("nodes"):
        for item in entry.message.status.addresses:
            if address := parse_address(item.address):
                bounds[address.version].append((int(address), int(address)))
    return {version: sorted(pairs) for version, pairs in bounds.items()}


def _without(network: _Network, own: Sequence[tuple[int, int]]) -> list[str]:
    """Return the parts of a range outside the cluster, or the whole range if it has none."""
    start, end, to_address = int(network[0]), int(network[-1]), type(network[0])
    parts: list[_Network] = []
    for first, last in (*own, (end + 1, end + 1)):
        if start < first <= end + 1:
            parts += summarize_address_range(to_address(start), to_address(first - 1))
        if first <= end + 1:
            start = max(start, last + 1)
    return [str(part) for part in parts or [network]]
