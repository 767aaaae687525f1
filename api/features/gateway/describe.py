"""The `describe` output for Ingresses, in kubectl's layout."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.describe import parts
from holdfast.api.describe.layout import NONE, DescribeTable, Fields
from holdfast.api.describe.related import SERVICE_LABEL, RelatedObjects
from holdfast.api.describe.services import format_endpoints
from holdfast.api.features.gateway import maintenance
from holdfast.api.features.gateway.ingress.annotations import parse_options
from holdfast.api.features.gateway.ingress.classes import INGRESSES, class_name

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.describe.hooks import Describers
    from holdfast.api.networking.v1.networking_pb2 import Ingress, IngressBackend


def describe_ingress(ingress: Ingress, related: RelatedObjects, now: float) -> Fields:
    """Describe an Ingress with its addresses, its rules and the endpoints of their backends."""
    spec, points = ingress.spec, ingress.status.loadBalancer.ingress
    addresses = filter(None, (point.ip or point.hostname for point in points))
    has_default = spec.HasField("defaultBackend")
    fields: Fields = [
        *parts.metadata_fields(ingress),
        ("Address", ",".join(addresses) or NONE),
        ("Ingress Class", class_name(ingress) or NONE),
        ("Default backend", _backend(spec.defaultBackend, related) if has_default else "<default>"),
    ]
    errors = [f"port {p.port}: {p.error}" for point in points for p in point.ports if p.error]
    if errors:
        fields.append(("Errors", [*dict.fromkeys(errors)]))
    if (annotated := parse_options(ingress).rule).HasField("maintenance"):
        effect = maintenance.effect(annotated.maintenance)
        fields.append(("Maintenance", f"{effect} from the built-in gateway"))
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


def _backend(backend: IngressBackend, related: RelatedObjects) -> str:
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


async def _fetch_backends(client: Client, ingress: Ingress, related: RelatedObjects) -> None:
    namespace = ingress.metadata.namespace
    services = (await client.list("services", namespace)).objects
    paths = (path for rule in ingress.spec.rules for path in rule.ingressRuleValue.http.paths)
    backends = (ingress.spec.defaultBackend, *(path.backend for path in paths))
    if names := {backend.service.name for backend in backends} - {""}:
        labels = f"{SERVICE_LABEL} in ({','.join(sorted(names))})"
        listing = await client.list("endpointslices.discovery.k8s.io", namespace, labels=labels)
        related.slices = listing.objects
    related.services = services


def register(describers: Describers) -> None:
    """Add the pages of this feature."""
    describers.pages[INGRESSES] = describe_ingress
    describers.fetchers[INGRESSES] = _fetch_backends
