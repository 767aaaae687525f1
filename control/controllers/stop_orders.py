"""Decides when the old pod of an application's service must stop before the new one starts.

A program that listens on no port loses no request by that, and may be a scheduler, which must not
run twice. One with a long grace period is finishing a job, so its successor does not wait for long.
Several replicas run side by side anyway, and `maxUnavailable: 0` asks for an overlap.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects import (
    application_labels,
    intorstring,
    listening_ports,
    port_grants,
    rollouts,
)
from holdfast.api.objects.application_labels import PROCESS_ANNOTATION
from holdfast.api.objects.readiness import node_ready, pod_finished
from holdfast.api.rollout.status import revision_of
from holdfast.control.cache.indexes import OWNER
from holdfast.control.controllers import port_waits

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.controllers.reconcile import ClusterView

HEAD_START_S = 10
"""How long after a pod with a long grace period was told to stop its successor starts."""

LeavingPods = Sequence[tuple["ReplicaSet", "Pod"]]


def leaving_pods(view: ClusterView, sets: Sequence[ReplicaSet]) -> LeavingPods:
    """Return the pods of some ReplicaSets that may still run, each with its ReplicaSet."""
    return [
        (each, pod.message)
        for each in sets
        for pod in view.by_index("pods", OWNER, each.metadata.uid)
        if not pod_finished(pod.message)
    ]


def stopping_since(pod: Pod) -> float:
    """Return when a pod was told to stop, or infinity if it has not been."""
    meta = pod.metadata
    is_deleting = meta.HasField("deletionTimestamp")
    return (
        meta.deletionTimestamp.seconds - meta.deletionGracePeriodSeconds
        if is_deleting
        else math.inf
    )


def overlap_at(view: ClusterView, deployment: Deployment, leaving: LeavingPods) -> float:
    """Return from when a rolling update may start a pod beside these. Infinity means never."""
    spec = deployment.spec
    unavailable = intorstring.resolve(spec.strategy.rollingUpdate.maxUnavailable, 1, round_up=True)
    has_steps = rollouts.CANARY_STEPS in deployment.metadata.annotations
    if not leaving or spec.replicas != 1 or not unavailable or has_steps:
        return 0.0
    latest = max((each for each, _ in leaving), key=revision_of)
    if not _listens_nowhere(view, deployment, latest):
        return 0.0
    return max(
        stopping_since(pod) + HEAD_START_S if _has_long_grace(pod) else math.inf
        for _, pod in leaving
    )


def replacement_at(
    view: ClusterView, deployment: Deployment, replica_set: ReplicaSet, deleted: Iterable[Pod]
) -> float:
    """Return from when a ReplicaSet may replace pods that were deleted, as in a drain.

    The order is that of a rollout. A pod also waits for its predecessor's host ports, because it
    would otherwise open them on another node. A node that is not ready reports no pod's end.
    """
    leaving = []
    for pod in (each for each in deleted if not pod_finished(each)):
        node = view.get("nodes", "", pod.spec.nodeName)
        if node is None or not node_ready(node.message):
            continue
        if port_grants.used_by(pod.spec):
            return math.inf
        leaving.append((replica_set, pod))
    if leaving and deployment.spec.strategy.type == "Recreate" and deployment.spec.replicas == 1:
        return math.inf
    return overlap_at(view, deployment, leaving)


def _listens_nowhere(view: ClusterView, deployment: Deployment, replica_set: ReplicaSet) -> bool:
    """Nothing leads to a site's further processes."""
    template = replica_set.spec.template
    if process := template.metadata.annotations.get(PROCESS_ANNOTATION):
        return process != application_labels.WEB_PROCESS
    record = port_waits.last_observed(view, deployment, replica_set)
    return record is not None and not record.metadata.annotations.get(listening_ports.OBSERVED)


def _has_long_grace(pod: Pod) -> bool:
    is_site = PROCESS_ANNOTATION in pod.metadata.annotations
    usual_s = application_labels.SITE_GRACE_S if is_site else application_labels.PROJECT_GRACE_S
    return pod.spec.terminationGracePeriodSeconds > usual_s * len(pod.spec.containers)
