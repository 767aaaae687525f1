"""Read a project's names, networks, ports and routes from its Services, policies and Ingresses.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.applications.v1 import applications_pb2 as api
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.annotations import NGINX_PREFIX
from holdfast.api.networking.v1.networking_pb2 import Ingress, NetworkPolicy
from holdfast.api.objects import dns_service
from holdfast.applications.controller.migration import manifests
from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.applications.controller.migration.manifests import ReleasedObjects

_AUTH_SECRET = NGINX_PREFIX + "auth-secret"


def read_networks(
    state: ReleasedObjects,
    spec: api.ApplicationSpec,
    service: api.ApplicationService,
    template: core.PodTemplateSpec,
) -> None:
    """Fill in the networks of a service that has a pod of its own, and add them to the spec."""
    policy = state.described(NetworkPolicy, names.object_name(service.name))
    is_closed = policy is not None and "Egress" in policy.spec.policyTypes
    known = {network.sharedName: network for network in spec.networks}
    for shared_name in _suffixes(template.metadata.labels, names.NETWORK_LABEL_PREFIX):
        network = known.get(shared_name) or spec.networks.add(
            name=_network_name(state, shared_name), sharedName=shared_name
        )
        if is_closed:
            network.internal = True
        service.networks.append(network.name)
    if not service.networks:
        is_host = template.spec.hostNetwork
        service.networkMode = "host" if is_host else "none" if is_closed else "bridge"


def _network_name(state: ReleasedObjects, shared_name: str) -> str:
    """Return the key in the Compose file, or one that gives the network's policy the same name."""
    key = shared_name.removeprefix(f"{state.name}_")
    prefix, label = (
        names.object_name(state.name, "network"),
        names.NETWORK_LABEL_PREFIX + shared_name,
    )
    for policy in state.all_described(NetworkPolicy):
        name = policy.metadata.name
        if label in policy.spec.podSelector.matchLabels and name.startswith(f"{prefix}-"):
            is_exact = name == names.object_name(state.name, "network", key)
            return key if is_exact else name.removeprefix(f"{prefix}-")
    return key


def read_aliases(
    state: ReleasedObjects,
    members: Sequence[api.ApplicationService],
    template: core.PodTemplateSpec,
) -> None:
    """Fill in the further names of the services in one pod, the first of which owns it."""
    by_label = {names.label_value(service.name): service for service in members}
    for alias in _suffixes(template.metadata.labels, names.ALIAS_LABEL_PREFIX):
        labels = (state.described(core.Service, alias) or core.Service()).metadata.labels
        service = by_label.get(labels.get(names.SERVICE_LABEL, ""), members[0])
        if alias != service.name.lower():
            service.aliases.append(alias)
    for service in members:
        own = state.described(core.Service, names.object_name(service.name)) or core.Service()
        listed = own.metadata.annotations.get(dns_service.ALIASES_ANNOTATION, "").split(",")
        service.aliases.extend(name for name in listed if name not in ("", service.name.lower()))


def read_ports(
    state: ReleasedObjects,
    service: api.ApplicationService,
    container: core.Container,
    annotations: Mapping[str, str],
) -> None:
    """Fill in the ports of a service that owns a pod, given its workload's annotations."""
    ports = [
        api.ServicePort(
            port=port.containerPort,
            protocol=port.protocol or "TCP",
            hostPort=port.hostPort,
            hostIP=port.hostIP or None,
        )
        for port in container.ports
        if port.hostPort
    ]
    if published := state.described(core.Service, names.object_name(service.name, "published")):
        ports += (
            api.ServicePort(port=port.port, protocol=port.protocol or "TCP", nodePort=True)
            for port in published.spec.ports
        )
    taken = {str(port.port) for port in ports if port.protocol == "TCP"}
    for number in annotations.get(names.PORTS_ANNOTATION, "").split(","):
        if number.isdecimal() and number not in taken:
            service.ports.add(port=int(number))
    service.ports.extend(ports)


def read_routes(
    state: ReleasedObjects, service: api.ApplicationService, values: api.ServiceValues
) -> None:
    """Fill in the routes that Traefik's labels have given to a service."""
    backend = names.object_name(service.name, "routes")
    if ("Service", backend) not in state.live:
        return
    for ingress in state.all_described(Ingress):
        rule = next(iter(ingress.spec.rules), None)
        path = next(iter(rule.ingressRuleValue.http.paths), None) if rule else None
        if rule is None or path is None or path.backend.service.name != backend:
            continue
        annotations = dict(ingress.metadata.annotations)
        annotations.pop(gateway.COMPRESSION_ANNOTATION, None)
        issuer = annotations.pop(gateway.ISSUER_ANNOTATION, "")
        route = service.routes.add(
            name=ingress.metadata.name,
            host=rule.host or None,
            path=path.path,
            pathType=path.pathType,
            port=path.backend.service.port.number,
            issuer=issuer if ingress.spec.tls else None,
        )
        users = manifests.data_of(state.manifests.get(("Secret", route.name))).get("auth")
        if users is not None and annotations.get(_AUTH_SECRET) == route.name:
            route.usersKey = f"users/{route.name}"
            values.files[route.usersKey] = users
            for key in (_AUTH_SECRET, NGINX_PREFIX + "auth-type"):
                annotations.pop(key, None)
        route.annotations.update(annotations)


def _suffixes(labels: Mapping[str, str], prefix: str) -> Iterator[str]:
    return (key.removeprefix(prefix) for key in sorted(labels) if key.startswith(prefix))
