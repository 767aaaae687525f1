"""Decides whether a service of an application is being replaced, so that its clients should wait.

The EndpointSlice controller publishes the result (`api.objects.connection_holds`) for the proxies
and the gateways. A service that is stopped, or whose pods fail outside a rollout, is not being
replaced.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.objects import conditions, readiness, rollouts, run_states, terminations
from holdfast.api.objects.application_labels import application_in
from holdfast.api.objects.references import selects
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers.deployment import progress

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment
    from holdfast.api.core.v1.core_pb2 import ContainerStatus, Pod, Service
    from holdfast.control.controllers.reconcile import ClusterView

DEPLOYMENTS = "deployments.apps"


def is_being_replaced(view: ClusterView, service: Service, lost: Iterable[str]) -> bool:
    """Return whether a Service that has no ready pod is about to get one.

    `lost` names the pods that were ready until now.
    """
    namespace, selector = service.metadata.namespace, dict(service.spec.selector)
    deployments = [
        entry.message
        for entry in view.list(DEPLOYMENTS, namespace)
        if application_in(entry.labels) and not entry.is_deleting
        if selects(selector, entry.message.spec.template.metadata.labels)
    ]
    if any(map(is_rolling_out, deployments)):
        return True
    remaining = filter(None, (view.get("pods", namespace, name) for name in lost))
    return all(_stops_on_request(entry.message) for entry in remaining) and any(
        sum(map(_has_crashed, _pods_of(view, each))) < each.spec.replicas for each in deployments
    )


def is_rolling_out(deployment: Deployment) -> bool:
    """Return whether a Deployment that should have pods is in a rollout or its rollback."""
    spec, status = deployment.spec, deployment.status
    if not spec.replicas or spec.paused:
        return False
    if status.observedGeneration < deployment.metadata.generation:
        return True
    analysis = conditions.condition(status.conditions, rollouts.ANALYSIS)
    if analysis is not None and analysis.status != "False":
        return True
    progressing = conditions.condition(status.conditions, progress.PROGRESSING)
    if progressing is not None and progressing.status == "False":
        return False
    is_finished = progressing is not None and progressing.reason == progress.FINISHED
    return not is_finished or status.updatedReplicas < spec.replicas


def _pods_of(view: ClusterView, deployment: Deployment) -> Iterator[Pod]:
    for replica_set in view.by_index("replicasets.apps", OWNER, deployment.metadata.uid):
        for entry in view.by_index("pods", OWNER, replica_set.message.metadata.uid):
            yield entry.message


def _stops_on_request(pod: Pod) -> bool:
    """Return whether a pod is being deleted, stopped or restarted in place."""
    ready = conditions.condition(pod.status.conditions, "Ready")
    is_restarting = ready is not None and ready.reason == terminations.RESTARTED_BY_OPERATION
    return pod.metadata.HasField("deletionTimestamp") or run_states.is_halted(pod) or is_restarting


def _has_crashed(pod: Pod) -> bool:
    """Return whether a pod that is meant to run is unready since a container ended by itself."""
    if readiness.pod_finished(pod) or _stops_on_request(pod):
        return False
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    return any(not status.ready and _has_ended_by_itself(status) for status in statuses)


def _has_ended_by_itself(status: ContainerStatus) -> bool:
    last = status.state if status.state.HasField("terminated") else status.lastState
    return last.HasField("terminated") and not terminations.was_stopped(last.terminated)
