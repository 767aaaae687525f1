"""Decides whether an Ingress may have the gateway call a Service of another namespace.

A NetworkPolicy that admits the gateway does so for its own namespace's routes. For anyone else's
Ingress, the gateway may connect only where a pod without labels in that Ingress's namespace could.
Endpoints count before they are ready, so the decision precedes their first request.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.core.v1.core_pb2 import Pod, Service
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.features.networkpolicy.connectivity import (
    ConnectionEnd,
    PolicyConnection,
    PolicyEvaluator,
)
from holdfast.api.ip_families import parse_address
from holdfast.api.objects import network_policy, owners
from holdfast.control.controllers.endpointslice.controller import RESOURCE as SLICES
from holdfast.control.controllers.endpointslice.controller import SERVICE_NAME
from holdfast.control.controllers.hpa.targets import selects

if TYPE_CHECKING:
    from holdfast.api.discovery.v1.discovery_pb2 import Endpoint
    from holdfast.api.rpc.v1.gateways_pb2 import BackendReference
    from holdfast.control.cache import CacheUpdate
    from holdfast.control.features.gateway.controllers.ingress.inputs import (
        IngressInputs,
        ObjectKey,
    )

_WORKLOADS = ("deployments.apps", "statefulsets.apps", "replicasets.apps", "replicationcontrollers")
RESOURCES = (network_policy.RESOURCE, "namespaces", SLICES, "pods", *_WORKLOADS)
"""What `may_reach` reads besides Services."""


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
