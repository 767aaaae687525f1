"""Completes the authentication of an Ingress's rules from Secrets, Services and other Ingresses.

A NetworkPolicy that admits the gateway does so for its own namespace's routes. For anyone else's
Ingress, the gateway may connect only where a pod without labels in that Ingress's namespace could.
Endpoints count before they are ready, so the decision precedes their first request.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.core.v1.core_pb2 import Pod, Service
from holdfast.api.features.gateway.ingress import claims
from holdfast.api.features.gateway.ingress.annotations import (
    NGINX_PREFIX,
    AuthSecret,
    IngressOptions,
    parse_options,
)
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import (
    ConnectionEnd,
    PolicyConnection,
    PolicyEvaluator,
)
from holdfast.api.networking.v1.networking_pb2 import IngressBackend
from holdfast.api.objects import network_policy, owners
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, RouteRule
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.endpointslice.controller import SERVICE_NAME
from holdfast.control.controllers.hpa.targets import selects
from holdfast.control.features.gateway.controllers.ingress.inputs import (
    IngressBackendError,
    IngressInputs,
    ObjectKey,
    resolve_backend,
)
from holdfast.system.network.ip_families import parse_address

if TYPE_CHECKING:
    from holdfast.api.discovery.v1.discovery_pb2 import Endpoint
    from holdfast.api.features.gateway.ingress.values import AuthUrl
    from holdfast.control.cache import CacheUpdate

USERS_MAX = 1000
SEGMENTS_MAX = 16
"""The most segments of a path on `$host` that are compared with the paths of Ingresses."""
_USER_LINE = re.compile(rb"([^:\x00-\x1f\x7f]{1,255}):([!-9;-~]{1,255})(:.*)?")
_WORKLOADS = ("deployments.apps", "statefulsets.apps", "replicasets.apps", "replicationcontrollers")
RESOURCES = (network_policy.RESOURCE, "namespaces", SLICES, "pods", *_WORKLOADS)
"""What `may_reach` reads besides Services."""


class IngressAuthError(ValueError):
    """Authentication cannot be enforced. The message is the start of a sentence."""


def add_authentication(
    rule: RouteRule,
    inputs: IngressInputs,
    namespace: str,
    options: IngressOptions,
    host: str,
) -> None:
    """Add the users and the authentication server to a host's rule. Raises IngressAuthError."""
    if options.auth_secret:
        rule.basic_authentication.users.update(_users(inputs, namespace, options.auth_secret))
    if url := options.auth_url:
        try:
            server = _service(inputs, url) if url.service else _server_on_host(inputs, url, host)
            _require_reachable(inputs, namespace, server)
        except (IngressBackendError, IngressAuthError) as error:
            message = f"The annotation {NGINX_PREFIX}auth-url cannot be used. {error}"
            raise IngressAuthError(message) from None
        rule.external_authentication.backend.CopyFrom(server)
        rule.external_authentication.host = url.host or ("" if host.startswith("*") else host)


def _require_reachable(inputs: IngressInputs, namespace: str, server: BackendReference) -> None:
    if not may_reach(inputs, namespace, server):
        raise IngressAuthError(
            f'NetworkPolicies do not allow the namespace "{namespace}" to connect to the '
            f'authentication server in "{server.namespace}"'
        )


def _users(inputs: IngressInputs, namespace: str, wanted: AuthSecret) -> dict[str, str]:
    """Return the password hashes by user. Errors quote nothing from the Secret."""
    subject = f'The Secret "{wanted.name}" of the annotation {NGINX_PREFIX}auth-secret'
    secret = inputs.get("secrets", namespace, wanted.name)
    if secret is None:
        raise IngressAuthError(f"{subject} does not exist")
    if wanted.is_map:
        lines = [b"%s:%s" % (user.encode(), value.strip()) for user, value in secret.data.items()]
    else:
        lines = [line.strip() for line in secret.data.get("auth", b"").splitlines()]
    lines = [line for line in lines if line and not line.startswith(b"#")]
    if not 0 < len(lines) <= USERS_MAX:
        place = "as its keys" if wanted.is_map else 'in its key "auth"'
        raise IngressAuthError(f"{subject} must have 1 to {USERS_MAX} users {place}")
    users: dict[str, str] = {}
    for line in lines:
        match = _USER_LINE.fullmatch(line)
        if match is None:
            raise IngressAuthError(f"{subject} has an entry that is not USER:HASH")
        users.setdefault(match[1].decode(errors="replace"), match[2].decode())
    return users


def _service(inputs: IngressInputs, url: AuthUrl) -> BackendReference:
    backend = IngressBackend()
    backend.service.name, backend.service.port.number = url.service, url.port
    protocol = BackendReference.HTTPS if url.tls else BackendReference.HTTP1
    return resolve_backend(inputs, url.namespace, backend, protocol)


def _server_on_host(inputs: IngressInputs, url: AuthUrl, host: str) -> BackendReference:
    """Return the backend of the Ingress path that serves the URL's path on a host."""
    url_path = url.path.partition("?")[0]
    for claim in _matching_claims(host, url_path):
        if (claimant := inputs.winner(claim)) is None:
            continue
        ingress = inputs.ingress_of(claimant)
        options = parse_options(ingress)
        path = claims.claimed_path(ingress, claim)
        rule = options.rule
        changes_path = rule.rewrite.HasField("path") and options.is_regex(path.path)
        if options.auth_url or options.auth_secret or changes_path or rule.HasField("redirect"):
            raise IngressAuthError(
                f'The Ingress "{claimant.name}", which serves {url_path}, has authentication, a '
                "rewrite or a redirect"
            )
        return resolve_backend(inputs, claimant.namespace, path.backend, options.protocol)
    raise IngressAuthError(f'No Ingress has a path other than "/" for {host}{url_path}')


def _matching_claims(host: str, url_path: str) -> Iterator[claims.IngressClaim]:
    """Yield the claims of the paths that would serve a URL's path, from the most specific one.

    "/" is left out: it leads to an application, whose 200 for any path would let everybody in.
    """
    segments = url_path.rstrip("/").split("/")[1 : SEGMENTS_MAX + 1]
    if segments:
        yield claims.IngressClaim(claims.ClaimType.PATH, host, "Exact", url_path)
    while segments:
        prefix = "/" + "/".join(segments)
        if url_path.startswith(f"{prefix}/"):
            yield claims.IngressClaim(
                claims.ClaimType.PATH, host, "ImplementationSpecific", f"{prefix}/"
            )
        for path_type in ("Prefix", "ImplementationSpecific"):
            yield claims.IngressClaim(claims.ClaimType.PATH, host, path_type, prefix)
        segments.pop()


def may_reach(inputs: IngressInputs, namespace: str, server: BackendReference) -> bool:
    """Return whether NetworkPolicies let a namespace connect to all endpoints of a backend."""
    if server.namespace == namespace:
        return True
    policies = [
        policy
        for name in (namespace, server.namespace)
        for policy in inputs.list(network_policy.RESOURCE, name)
    ]
    if not policies:
        return True
    evaluator = PolicyEvaluator(policies)
    labels = _namespace_labels(inputs, namespace)
    source = ConnectionEnd(namespace=namespace, pod_name="unlabelled", namespace_labels=labels)
    return all(
        evaluator.decide(PolicyConnection(source, destination, "TCP", port)).allowed
        for destination, port in _destinations(inputs, server)
    )


def changed_inputs(update: CacheUpdate) -> list[ObjectKey]:
    """Return the keys under which `IngressInputs` records reads of an object of `RESOURCES`."""
    versions = [entry for entry in (update.old, update.new) if entry is not None]
    resource, namespace, _ = key = versions[0].key
    if resource == SLICES:
        return [(SLICES, namespace, entry.labels.get(SERVICE_NAME, "")) for entry in versions]
    return [key, (resource, namespace, "")]


def _destinations(
    inputs: IngressInputs, server: BackendReference
) -> list[tuple[ConnectionEnd, int]]:
    """Return the ends and ports at which the gateway's requests to a backend would arrive."""
    service = inputs.get("services", server.namespace, server.service)
    assert service is not None
    port = next(
        item for item in service.spec.ports if (item.port, item.protocol) == (server.port, "TCP")
    )
    running = [
        (end, target.port)
        for endpoint_slice in inputs.endpoint_slices(server.namespace, server.service)
        for target in endpoint_slice.ports
        if target.name == port.name
        for endpoint in endpoint_slice.endpoints
        for end in _ends(inputs, server.namespace, endpoint)
    ]
    return running or [
        (end, connectivity.target_port(end, port)) for end in _future_pods(inputs, service)
    ]


def _future_pods(inputs: IngressInputs, service: Service) -> Iterator[ConnectionEnd]:
    """Yield the pods that a request could start, if the Service's workloads are scaled to zero."""
    namespace, selector = service.metadata.namespace, dict(service.spec.selector)
    for resource in _WORKLOADS:
        for workload in inputs.list(resource, namespace):
            template, owner = workload.spec.template, owners.controller_of(workload.metadata)
            is_revision = owner is not None and owner.kind == "Deployment"
            if not is_revision and selects(selector, dict(template.metadata.labels)):
                pod = Pod(metadata=template.metadata, spec=template.spec)
                pod.metadata.namespace, pod.metadata.name = namespace, workload.metadata.name
                yield connectivity.pod_end(pod, _namespace_labels(inputs, namespace))


def _ends(inputs: IngressInputs, namespace: str, endpoint: Endpoint) -> list[ConnectionEnd]:
    """Return the pods at an endpoint's address, or else the address itself."""
    if (address := parse_address(endpoint.addresses[0])) is None:
        return []  # The gateway does not resolve names.
    labels, name = _namespace_labels(inputs, namespace), endpoint.targetRef.name
    if name:
        pod = inputs.get("pods", namespace, name)
        if pod and (end := connectivity.pod_end(pod, labels, address.version)).address == address:
            return [end]
    ends = (
        connectivity.pod_end(pod, labels, address.version) for pod in inputs.list("pods", namespace)
    )
    # An endpoint whose pod has just been deleted is not a machine outside the cluster.
    return [end for end in ends if end.address == address] or (
        [] if name else [ConnectionEnd(address)]
    )


def _namespace_labels(inputs: IngressInputs, name: str) -> dict[str, str]:
    namespace = inputs.get("namespaces", "", name)
    return dict(namespace.metadata.labels) if namespace else {}
