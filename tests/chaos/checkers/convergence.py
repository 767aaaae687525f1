"""Check a chaos run: once faults end, the controllers bring the cluster to its desired state.

This is promise I8 in docs/ARCHITECTURE.md. After each round of faults, the run calls `unsettled`
with the latest objects until it reports nothing or time runs out. The run records each wait in
`evidence.settlings`, where the field `left` describes what had not converged.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from holdfast.api.features.gateway.gateway import SERVICE_LABEL
from holdfast.api.objects import readiness, requests
from tests.chaos.checkers.check_results import CheckResult, check_result
from tests.chaos.evidence import Evidence, Violation

SETTLE_S = 60.0
"""The time limit for convergence after a round."""

Objects = Mapping[tuple[str, str, str], Any]
"""The latest objects by resource, namespace and name."""


def check(evidence: Evidence) -> CheckResult:
    """Return whether the cluster converged after every round, as a `CheckResult`."""
    violations = [
        Violation(
            settling.at_s, f"{settling.took_s:.0f} s after a round of faults, {settling.left}"
        )
        for settling in evidence.settlings
        if settling.left
    ]
    violations += evidence.histories.get("I8", [])
    times = sorted(settling.took_s for settling in evidence.settlings if not settling.left)
    summary = f"converged after {len(times)} of {len(evidence.settlings)} rounds"
    if times:
        summary += f" (median {times[len(times) // 2]:.1f} s, maximum {times[-1]:.1f} s)"
    title = "Controllers converge when faults end"
    return check_result("I8", title, len(evidence.settlings), summary, violations)


def unsettled(
    objects: Objects, machines: frozenset[str], service: str, gateways: frozenset[str] = frozenset()
) -> str:
    """Return the first deviation from the desired state, or "".

    `machines` names the nodes that must be Ready, and `service` is the Service that the run probes.
    `gateways` names the nodes that must serve Ingresses.
    """
    slices = (obj for key, obj in objects.items() if key[0].startswith("endpointslices"))
    missing = gateways - serving_gateways(slices)
    gateway_problem = f"the gateway on {min(missing)} gets no requests" if missing else ""
    return next(_divergences(objects, machines, service), gateway_problem)


def serving_gateways(slices: Iterable[Any]) -> set[str]:
    """Return the nodes to which these EndpointSlices send the HTTP requests for Ingresses."""
    return {
        endpoint.nodeName
        for slice_ in slices
        if slice_.metadata.labels.get(SERVICE_LABEL) == "Ingress"
        if any(port.name == "port-80" for port in slice_.ports)
        for endpoint in slice_.endpoints
        if endpoint.conditions.ready
    }


def _divergences(objects: Objects, machines: frozenset[str], service: str) -> Iterator[str]:
    nodes = {name: obj for (resource, _, name), obj in objects.items() if resource == "nodes"}
    for name in sorted(machines):
        if name not in nodes or not readiness.node_ready(nodes[name]):
            yield f"node {name} is not Ready"
    pods = [
        obj
        for (resource, _, _), obj in objects.items()
        if resource == "pods" and not readiness.pod_finished(obj)
    ]
    for pod in pods:
        if pod.metadata.HasField("deletionTimestamp"):
            yield f"pod {pod.metadata.name} is still being deleted"
        elif pod.spec.nodeName and pod.spec.nodeName not in nodes:
            yield f"pod {pod.metadata.name} is on {pod.spec.nodeName}, which does not exist"
        elif pod.spec.nodeName and not readiness.pod_ready(pod):
            yield f"pod {pod.metadata.name} is not ready"
    yield from _replicas(objects)
    yield from _endpoints(objects, pods, service)
    yield from _schedulable_pods(nodes, pods)


_WORKLOAD_KINDS = {"deployments.apps": "deployment", "statefulsets.apps": "StatefulSet"}


def _replicas(objects: Objects) -> Iterator[str]:
    """Yield a message for each Deployment or StatefulSet whose status does not match its spec."""
    for (resource, _, name), workload in objects.items():
        label = _WORKLOAD_KINDS.get(resource)
        if label is None:
            continue
        wanted, status = workload.spec.replicas, workload.status
        if status.observedGeneration != workload.metadata.generation:
            yield f"{label} {name} has not been reconciled since it changed"
        elif (status.replicas, status.updatedReplicas) != (wanted, wanted):
            yield f"{label} {name} has {status.replicas} pods ({wanted} desired)"


def _endpoints(objects: Objects, pods: list[Any], service: str) -> Iterator[str]:
    """Yield a message if the Service's ready endpoints differ from its ready pods."""
    published = {
        endpoint.targetRef.name
        for (resource, _, name), slice_ in objects.items()
        if resource.startswith("endpointslices") and name.startswith(f"{service}-")
        for endpoint in slice_.endpoints
        if endpoint.conditions.ready
    }
    ready = {
        pod.metadata.name
        for pod in pods
        if pod.metadata.labels.get("app") == service and readiness.pod_ready(pod)
    }
    if published != ready:
        yield f"{service} has {len(published)} endpoints, and {len(ready)} pods are ready"


def _schedulable_pods(nodes: Mapping[str, Any], pods: list[Any]) -> Iterator[str]:
    """Yield a message for each pending pod that fits on a node."""
    free = {name: requests.amounts(node.status.allocatable) for name, node in nodes.items()}
    waiting = []
    for pod in pods:
        requested = requests.of_pod(pod)
        if not pod.spec.nodeName:
            waiting.append((pod.metadata.name, requested))
            continue
        available = free.get(pod.spec.nodeName, {})
        for resource, amount in requested.items():
            available[resource] = available.get(resource, 0) - amount
    for name, requested in waiting:
        for node, available in free.items():
            if all(available.get(resource, 0) >= amount for resource, amount in requested.items()):
                yield f"pod {name} is unscheduled although {node} has room for it"
