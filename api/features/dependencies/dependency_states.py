"""Evaluates dependencies against the objects of a namespace, and finds cycles among them.

The API server, the dependency controller, `why` and `deps` share these rules.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from holdfast.api.objects import dependencies, readiness, run_states
from holdfast.api.objects.dependencies import (
    DAEMON_SETS,
    DEPLOYMENTS,
    JOBS,
    PODS,
    SERVICES,
    AwaitedState,
    Dependency,
    DependencyNode,
)

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod, Service
    from holdfast.api.discovery.v1.discovery_pb2 import EndpointSlice
    from holdfast.api.messages import ApiObject, UnknownObject

SLICES = "endpointslices.discovery.k8s.io"
SEARCH_MAX = 500
"""The most objects that one search for a cycle visits."""
MISSING = "does not exist"


class DependencyLookup(Protocol):
    """The objects of one namespace."""

    def get(self, resource: str, name: str) -> Any:
        """Return the object, or None."""

    def slices(self, service: str) -> Iterable[EndpointSlice]:
        """Return the EndpointSlices of the Service with this name."""

    def pods(self, workload: ApiObject) -> Iterable[Pod]:
        """Return a workload's pods, including those of its ReplicaSets."""

    def selected(self, service: Service) -> Iterable[Any]:
        """Return the workloads that a Service selects. Those without dependencies are optional."""


class DependencyState(NamedTuple):
    """How far a dependency is."""

    is_met: bool
    text: str
    """A clause whose subject is the dependency, such as "has no ready endpoint"."""


def evaluate(
    dependency: Dependency, lookup: DependencyLookup, completed: Iterable[str] = ()
) -> DependencyState:
    """Return the present state of a dependency.

    `completed` names the Jobs that the dependant has seen complete.
    """
    target = lookup.get(dependency.resource, dependency.name)
    if target is None:
        if dependency.completion in completed:
            is_job = dependency.resource == JOBS
            text = "completed and was deleted" if is_job else "was met before the restore"
            return DependencyState(True, text)
        return DependencyState(False, MISSING)
    if target.metadata.HasField("deletionTimestamp"):
        return DependencyState(False, "is being deleted")
    if reason := dependencies.failure_of(dependency, target):
        return DependencyState(False, reason)
    if dependency.resource == SERVICES:
        return _service_state(target, lookup)
    if is_complete(target):
        return DependencyState(True, "is complete")
    if message := dependencies.waiting_message(target):
        return DependencyState(False, f"is {message}")
    if dependency.condition is AwaitedState.COMPLETE:
        return DependencyState(False, "has not completed")
    if dependency.condition is AwaitedState.STARTED:
        has_started = _has_started(dependency.resource, target, lookup)
        return DependencyState(has_started, "has started" if has_started else "has not started")
    if dependency.resource == PODS:
        is_ready = readiness.pod_ready(target)
        return DependencyState(is_ready, "is ready" if is_ready else "is not ready")
    return _workload_state(dependency.resource, target)


def is_complete(target: UnknownObject) -> bool:
    """Return whether a Job or a pod has succeeded."""
    if target.DESCRIPTOR.name == "Pod":
        return bool(target.status.phase == "Succeeded")
    is_restored = dependencies.COMPLETED_EARLIER in target.metadata.annotations
    if is_restored and target.DESCRIPTOR.name == "Job" and target.spec.suspend:
        return True
    return readiness.is_true(target.status.conditions, "Complete")


def _service_state(service: Service, lookup: DependencyLookup) -> DependencyState:
    if service.spec.type == "ExternalName":
        return DependencyState(True, "is an external name")
    for endpoint_slice in lookup.slices(service.metadata.name):
        for endpoint in endpoint_slice.endpoints:
            # `ready` is always true with publishNotReadyAddresses, but `serving` is not.
            flags = endpoint.conditions
            is_ready = flags.ready or not flags.HasField("ready")
            if is_ready and (flags.serving or not flags.HasField("serving")):
                return DependencyState(True, "has a ready endpoint")
    return DependencyState(False, "has no ready endpoint")


def _workload_state(resource: str, workload: UnknownObject) -> DependencyState:
    status = workload.status
    if resource == DAEMON_SETS:
        ready, wanted = status.numberReady, status.desiredNumberScheduled
    else:
        ready, wanted = status.readyReplicas, workload.spec.replicas
    if ready < wanted:
        return DependencyState(False, f"has {ready} of {wanted} pods ready")
    if _is_rolling_out(resource, workload):
        return DependencyState(False, "is rolling out")
    return DependencyState(wanted > 0, "is ready" if wanted else "has no pods")


def _is_rolling_out(resource: str, workload: UnknownObject) -> bool:
    """Return whether the workload has pods that its controller is going to replace."""
    spec, status = workload.spec, workload.status
    if status.observedGeneration < workload.metadata.generation:
        return True
    if resource == DEPLOYMENTS:
        return not spec.paused and bool(status.updatedReplicas < status.replicas)
    if spec.updateStrategy.type != "RollingUpdate":
        return False
    if resource == DAEMON_SETS:
        return bool(status.updatedNumberScheduled < status.currentNumberScheduled)
    partition = spec.updateStrategy.rollingUpdate.partition
    return bool(status.updatedReplicas < status.replicas - partition)


def _has_started(resource: str, target: UnknownObject, lookup: DependencyLookup) -> bool:
    """Return whether a pod has started. During a rollout, only the new revision counts."""
    if resource == DEPLOYMENTS and (
        run_states.has_completed(target) or run_states.failure_of(target)
    ):
        return True
    pods = [target] if resource == PODS else lookup.pods(target)
    if resource not in (PODS, JOBS) and _is_rolling_out(resource, target):
        revision = dependencies.revision(target)
        pods = (p for p in pods if revision in dependencies.revisions_of_pod(p, target, lookup.get))
    return any(
        pod.status.phase in ("Running", "Succeeded")
        and not pod.metadata.HasField("deletionTimestamp")
        and not (run_states.is_halted(pod) or run_states.is_kept(pod))  # It is of an earlier start.
        for pod in pods
    )


def find_cycle(
    start: DependencyNode, lookup: DependencyLookup, name_of: Callable[[DependencyNode], str] = str
) -> str:
    """Return the shortest cycle through an object, such as "job/a -> job/b -> job/a", or ""."""
    reached_from: dict[DependencyNode, DependencyNode] = {}
    queue = [start]
    for node in queue:
        for needed in _needs(node, lookup):
            if needed == start:
                path = [start, node]
                while path[-1] != start:
                    path.append(reached_from[path[-1]])
                return " -> ".join(map(name_of, reversed(path)))
            if needed not in reached_from and len(queue) < SEARCH_MAX:
                reached_from[needed] = node
                queue.append(needed)
    return ""


def _needs(node: DependencyNode, lookup: DependencyLookup) -> Iterable[DependencyNode]:
    message = lookup.get(*node)
    if message is None:
        return ()
    if node.resource == SERVICES:
        return map(dependencies.node_of, lookup.selected(message))
    return (dependency.node for dependency in dependencies.of(message))
