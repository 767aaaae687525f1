"""The `describe` output for Services and EndpointSlices, in kubectl's layout.

`found` is the object to describe.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from holdfast.api.describe import parts
from holdfast.api.describe.layout import DescribeBlock, DescribeTable, Fields, key_value_lines
from holdfast.api.describe.related import RelatedObjects
from holdfast.api.kinds import cells
from holdfast.api.objects import intorstring, load_balancer_pool, stable_addresses
from holdfast.api.objects.conditions import condition
from holdfast.system.network import ip_families

SHOWN_MAX = 8
"""The most endpoints that are listed for one port."""


def describe_service(found: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe a Service with its addresses and the ready endpoints of each port."""
    spec = found.spec
    fields: Fields = [
        *parts.metadata_fields(found),
        ("Selector", key_value_lines(spec.selector.items())),
        ("Type", spec.type),
    ]
    if spec.type == "ExternalName":
        fields.append(("External Name", spec.externalName))
    else:
        fields.append(("IP Family Policy", spec.ipFamilyPolicy))
        fields.append(("IP Families", ",".join(spec.ipFamilies)))
        fields.append(("IP", spec.clusterIP))
        fields.append(("IPs", list(spec.clusterIPs)))
    if stable := stable_addresses.allocated(found):
        fields.append(("Stable Address", f"{','.join(stable)} (all ports)"))
        fields.append(("Ready Pods", cells.joined(sorted(_serving(related.slices)), SHOWN_MAX)))
    if spec.externalIPs:
        fields.append(("External IPs", ",".join(spec.externalIPs)))
    if spec.type == "LoadBalancer":
        fields.append(("LoadBalancer Ingress", _ingress(found.status)))
    for port in spec.ports:
        fields += _port(port, related.slices)
    return [
        *fields,
        ("Session Affinity", spec.sessionAffinity or "None"),
        *_traffic(spec),
        ("Events", parts.events_table(related.events, now)),
    ]


def _serving(slices: Iterable[Any]) -> Iterable[str]:
    """Yield the addresses of the pods that are ready, whatever publishNotReadyAddresses says."""
    for item in slices:
        for endpoint in item.endpoints:
            if endpoint.conditions.serving and not endpoint.conditions.terminating:
                yield from endpoint.addresses


def _traffic(spec: Any) -> Fields:
    """Return the settings that choose among the endpoints, omitting those that are not set."""
    settings = (
        ("External Traffic Policy", spec.externalTrafficPolicy),
        ("Internal Traffic Policy", spec.internalTrafficPolicy),
        ("HealthCheck NodePort", spec.healthCheckNodePort),
        ("Traffic Distribution", spec.trafficDistribution),
    )
    return [(title, str(value)) for title, value in settings if value]


def _ingress(status: Any) -> str:
    """Return the load balancer's addresses, or "<pending>" with the reason if one is known."""
    addresses = [item.ip or item.hostname for item in status.loadBalancer.ingress]
    if addresses:
        return ", ".join(addresses)
    pool_condition = condition(status.conditions, load_balancer_pool.FROM_POOL)
    return (
        f"<pending> ({pool_condition.message})"
        if pool_condition and pool_condition.message
        else "<pending>"
    )


def _port(port: Any, slices: Iterable[Any]) -> Fields:
    target = intorstring.to_text(port.targetPort) if port.HasField("targetPort") else str(port.port)
    fields: Fields = [
        ("Port", f"{port.name or '<unset>'}  {port.port}/{port.protocol}"),
        ("TargetPort", f"{target}/{port.protocol}"),
    ]
    if port.nodePort:
        fields.append(("NodePort", f"{port.name or '<unset>'}  {port.nodePort}/{port.protocol}"))
    return [*fields, ("Endpoints", format_endpoints(port.name, slices))]


def format_endpoints(port_name: str, slices: Iterable[Any]) -> str:
    """Return the first ready endpoints of a Service port, or "<none>"."""
    return cells.joined(sorted(_endpoints(port_name, slices)), SHOWN_MAX)


def _endpoints(port: str, slices: Iterable[Any]) -> Iterable[str]:
    """Yield address:port for each ready endpoint of one Service port."""
    for item in slices:
        numbers = [slice_port.port for slice_port in item.ports if slice_port.name == port]
        for endpoint in item.endpoints:
            if endpoint.conditions.ready or not endpoint.conditions.HasField("ready"):
                for address in endpoint.addresses:
                    yield from (ip_families.host_port(address, number) for number in numbers)


def endpoint_slice(slice_obj: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe an EndpointSlice and each of its endpoints."""
    ports = [
        [p.name or "<unset>", str(p.port) if p.port else "*", p.protocol] for p in slice_obj.ports
    ]
    endpoints = [(", ".join(e.addresses), DescribeBlock(_endpoint(e))) for e in slice_obj.endpoints]
    return [
        *parts.metadata_fields(slice_obj),
        *parts.controlled_by(slice_obj),
        ("AddressType", slice_obj.addressType),
        ("Ports", DescribeTable(("Name", "Port", "Protocol"), ports)),
        ("Endpoints", DescribeBlock(list(endpoints))),
        ("Events", parts.events_table(related.events, now)),
    ]


def _endpoint(endpoint: Any) -> Fields:
    target = endpoint.targetRef
    conditions = endpoint.conditions
    states = [
        f"{name}={parts.format_bool(getattr(conditions, name)).lower()}"
        for name in ("ready", "serving", "terminating")
        if conditions.HasField(name)
    ]
    hints = [f"zone {hint.name}" for hint in endpoint.hints.forZones]
    hints += [f"node {hint.name}" for hint in endpoint.hints.forNodes]
    return [
        ("Conditions", ", ".join(states) or "<none>"),
        ("TargetRef", f"{target.kind}/{target.name}" if target.name else "<none>"),
        ("NodeName", endpoint.nodeName or "<unset>"),
        ("Zone", endpoint.zone or "<unset>"),
        *([("Hints", ", ".join(hints))] if hints else []),
    ]
