"""The address ranges that Services may use in `spec.externalIPs`.

Every node sends the traffic for an external IP to the Service that names it, so whoever can write a
Service could capture traffic to any address (CVE-2020-8554). No address is therefore allowed until
an administrator lists ranges in an annotation on the kube-system namespace.

An address is checked only when it is added, so narrowing the ranges stops no Service.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from ipaddress import (
    IPv4Address,
    IPv4Network,
    IPv6Address,
    IPv6Network,
    ip_address,
    ip_network,
    summarize_address_range,
)
from typing import TYPE_CHECKING

from holdfast.api.objects import machine_ports
from holdfast.api.objects.load_balancer_pool import NAMESPACE
from holdfast.system.network import ip_families

if TYPE_CHECKING:
    from collections.abc import Iterable

    from holdfast.api.core.v1 import core_pb2 as core

ANNOTATION = "holdfast.dev/external-ip-ranges"
INDEX = "external-address"
"""The cache index of Services by their external IPs and load balancer addresses."""


def is_externally_accessible(service: core.Service) -> bool:
    """Return whether a Service takes traffic from outside, and so has an externalTrafficPolicy."""
    spec = service.spec
    return spec.type in ("NodePort", "LoadBalancer") or (
        spec.type == "ClusterIP" and len(spec.externalIPs) > 0
    )


def index_values(service: core.Service) -> list[str]:
    """Return a Service's values in `INDEX`. One of `machine_ports` has only some of its ports."""
    ingress = () if machine_ports.is_published(service) else service.status.loadBalancer.ingress
    balanced = (item.ip for item in ingress if item.ip)
    return sorted({ip_families.canonical(text) for text in (*service.spec.externalIPs, *balanced)})


def parse(text: str) -> list[IPv4Network | IPv6Network]:
    """Parse ranges such as "192.0.2.7, 192.0.2.10-192.0.2.20, 198.51.100.0/24".

    Raises ValueError that names the bad part.
    """
    networks: list[IPv4Network | IPv6Network] = []
    for part in filter(None, map(str.strip, text.split(","))):
        first, dash, last = map(str.strip, part.partition("-"))
        try:
            if dash:
                networks += summarize_address_range(ip_address(first), ip_address(last))
            else:
                networks.append(ip_network(part))
        except (TypeError, ValueError):
            raise ValueError(
                f'"{part}" is not an address or a range like 192.0.2.10-192.0.2.20 or 192.0.2.64/28'
            ) from None
    return networks


def rejection_reason(
    address: IPv4Address | IPv6Address,
    allowed: str,
    cluster_networks: Iterable[IPv4Network | IPv6Network],
) -> str:
    """Return why a Service may not use an external IP, or "" if it may.

    `allowed` is the annotation's value. `cluster_networks` are the pod and Service ranges, which no
    annotation can allow.
    """
    for network in cluster_networks:
        if address in network:
            return f"{address} is in {network}, which the cluster uses for pods or Services"
    try:
        networks = parse(allowed)
    except ValueError:
        networks, allowed = [], ""  # stored before the annotation was validated
    if any(address in network for network in networks):
        return ""
    ranges = ",".join(filter(None, ("".join(allowed.split()), str(address))))
    return (
        f"{address} is not allowed as an external IP, because the Service would capture all traffic"
        " to it; an administrator can allow it with: "
        f"holdfast annotate --overwrite namespace {NAMESPACE} {ANNOTATION}={ranges}"
    )
