"""Put a Service behind a host name, for `expose --host` and the dashboard's form."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.errors import Reason, tolerating
from holdfast.api.features.gateway import gateway, maintenance
from holdfast.api.objects import load_balancer_pool
from holdfast.api.objects.host_ports import HOST_PORTS_ANNOTATION, allowed
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.core.v1.core_pb2 import Service
    from holdfast.api.networking.v1.networking_pb2 import Ingress

HTTP_PORT = 80


def is_host(text: str) -> bool:
    """Return whether a text is a lowercase DNS name or a wildcard, and not an IP address."""
    return not names.subdomain(text.removeprefix("*.")) and bool(names.ip(text))


def ingress_for(service: Service, port: int, host: str, path: str, issuer: str) -> dict[str, Any]:
    """Return the JSON of the Ingress, which has the Service's name and labels."""
    name = service.metadata.name
    annotations = {gateway.COMPRESSION_ANNOTATION: "true"}
    metadata = {
        "name": name,
        "namespace": service.metadata.namespace,
        "labels": dict(service.metadata.labels),
        "annotations": annotations,
    }
    backend = {"service": {"name": name, "port": {"number": port}}}
    route = {"path": path or "/", "pathType": "Prefix", "backend": backend}
    spec: dict[str, Any] = {"rules": [{"host": host, "http": {"paths": [route]}}]}
    if issuer:
        annotations[gateway.ISSUER_ANNOTATION] = issuer
        spec["tls"] = [{"hosts": [host], "secretName": f"{name}-tls"}]
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": metadata,
        "spec": spec,
    }


async def needs_built_in_class(client: Client) -> bool:
    """Return whether the gateway's class exists and none is the default, if the user may know."""
    from holdfast.api.features.gateway.ingress.classes import INGRESS_CLASSES, is_default

    classes = []
    with tolerating(Reason.FORBIDDEN):
        classes = (await client.list(INGRESS_CLASSES)).objects
    exists = any(item.metadata.name == gateway.CLASS_NAME for item in classes)
    return exists and not any(map(is_default, classes))


async def are_host_ports_allowed(client: Client) -> bool:
    """Return whether Ingresses may use the nodes' ports 80 and 443, if the user may know."""
    settings = None
    with tolerating(Reason.FORBIDDEN):
        settings = await client.get("namespaces", gateway.SETTINGS_NAMESPACE)
    return allowed(settings) >= {HTTP_PORT, 443}


def needs_directions(ingress: Ingress) -> bool:
    """Return whether `directions` has more to say than where a host's DNS record must point."""
    from holdfast.api.features.gateway.ingress.annotations import parse_options

    entries = ingress.status.loadBalancer.ingress
    is_served = any(entry.ip or entry.hostname for entry in entries)
    is_served = is_served and not any(port.error for entry in entries for port in entry.ports)
    return not is_served or parse_options(ingress).rule.HasField("maintenance")


def directions(ingress: Ingress, host: str = "", *, has_host_ports: bool = False) -> str:
    """Return how to reach a host of an Ingress, or its first, or how to get it an address."""
    from holdfast.api.features.gateway.ingress.annotations import parse_options

    text, rule = _address_directions(ingress, host, has_host_ports), parse_options(ingress).rule
    if not rule.HasField("maintenance"):
        return text
    effect = maintenance.effect(rule.maintenance)
    command = maintenance.end_command(f"ingress/{ingress.metadata.name}", ingress.metadata)
    return f"{text}\nThe site is in maintenance, so {effect}. To end that: {command}"


def _address_directions(ingress: Ingress, wanted: str, has_host_ports: bool) -> str:
    from holdfast.api.features.gateway.ingress import claims

    namespace, name = ingress.metadata.namespace, ingress.metadata.name
    entries = ingress.status.loadBalancer.ingress
    # An error on port 443 alone is the certificate, which is still being issued.
    errors = (port.error for entry in entries for port in entry.ports if port.port == HTTP_PORT)
    if error := next(filter(None, errors), ""):
        command = f"holdfast why ingress/{name} -n {namespace}"
        return f"The Ingress is not served ({error.rpartition('/')[2]}). See: {command}"
    paths = [path for path in claims.paths_of(ingress) if wanted in ("", path.host)]
    if not paths or not (host := paths[0].host):
        return "The Ingress names no host."
    url = f"{'https' if ingress.spec.tls else 'http'}://{host}{paths[0].path}"
    if addresses := [entry.ip or entry.hostname for entry in entries if entry.ip or entry.hostname]:
        return f"To reach {url}, point {host} at {', '.join(addresses)} in DNS."
    watch = f"holdfast get ingress {name} -n {namespace}"
    if ingress.spec.ingressClassName != gateway.CLASS_NAME:
        return f"{url} has no address yet. An ingress controller must provide one. See: {watch}"
    if has_host_ports:
        return f"{url} has no address yet. See: holdfast why ingress/{name} -n {namespace}"
    host_ports = f"{gateway.SETTINGS_NAMESPACE} {HOST_PORTS_ANNOTATION}=80,443"
    return (
        f"{url} has no address yet. An administrator can provide one in either way:\n"
        f"  {load_balancer_pool.SET_POOL_COMMAND}\n"
        f"  holdfast annotate namespace {host_ports}\n"
        f"The address then appears in: {watch}"
    )
