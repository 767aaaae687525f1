"""The `describe` output for Ingresses, in kubectl's layout.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.describe import parts
from holdfast.api.describe.layout import NONE, DescribeTable, Fields
from holdfast.api.describe.related import SERVICE_LABEL, RelatedObjects
from holdfast.api.describe.services import format_endpoints
from holdfast.api.features.gateway.ingress.classes import class_name


def describe_ingress(ingress: Any, related: RelatedObjects, now: float) -> Fields:
    """Describe an Ingress with its addresses, its rules and the endpoints of their backends."""
    spec, points = ingress.spec, ingress.status.loadBalancer.ingress
    addresses = filter(None, (point.ip or point.hostname for point in points))
    has_default = spec.HasField("defaultBackend")
    fields: Fields = [
        *parts.name_fields(ingress),
        *parts.labels_and_annotations(ingress),
        ("Address", ",".join(addresses) or NONE),
        ("Ingress Class", class_name(ingress) or NONE),
        ("Default backend", _backend(spec.defaultBackend, related) if has_default else "<default>"),
    ]
    errors = [f"port {p.port}: {p.error}" for point in points for p in point.ports if p.error]
    if errors:
        fields.append(("Errors", [*dict.fromkeys(errors)]))
    if spec.tls:
        lines = [
            f"{tls.secretName or 'SNI'} {'terminates' if tls.secretName else 'routes'} "
            + (",".join(tls.hosts) or "*")
            for tls in spec.tls
        ]
        fields.append(("TLS", lines))
    rows = [
        [rule.host or "*", path.path or "/", path.pathType, _backend(path.backend, related)]
        for rule in spec.rules
        for path in rule.ingressRuleValue.http.paths
    ]
    return [
        *fields,
        ("Rules", DescribeTable(("Host", "Path", "Type", "Backends"), rows)),
        ("Events", parts.events_table(related.events, now)),
    ]


def _backend(backend: Any, related: RelatedObjects) -> str:
    if backend.HasField("resource"):
        resource = backend.resource
        return (
            f"APIGroup: {resource.apiGroup or NONE}, Kind: {resource.kind}, Name: {resource.name}"
        )
    name, wanted = backend.service.name, backend.service.port.name or backend.service.port.number
    if related.services is None:
        return f"{name}:{wanted}"
    service = next((item for item in related.services if item.metadata.name == name), None)
    if service is None:
        return f'{name}:{wanted} (<error: services "{name}" not found>)'
    port = next((port for port in service.spec.ports if wanted in (port.name, port.port)), None)
    if port is None:
        return f"{name}:{wanted} (<error: the Service has no such port>)"
    slices = (item for item in related.slices if item.metadata.labels.get(SERVICE_LABEL) == name)
    return f"{name}:{wanted} ({format_endpoints(port.name, slices)})"
