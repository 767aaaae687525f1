"""Decides whether a replica's replacement may start while the replica itself still runs.

Holdfast does that where Kubernetes would not: on an unreachable node, in a drain, and to rebalance.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING

from holdfast.api.objects import eviction, intorstring, replica_timing, slots

if TYPE_CHECKING:
    from holdfast.api.apps.v1.apps_pb2 import Deployment, DeploymentStrategy
    from holdfast.api.core.v1.core_pb2 import Pod, PodTemplateSpec, VolumeSource
    from holdfast.api.policy.v1.policy_pb2 import PodDisruptionBudget

_SHARED_SOURCES = ("persistentVolumeClaim", "nfs", "azureFile")
"""The volume sources through which pods on different nodes can reach the same files."""


class OverlapRisk(StrEnum):
    """Why a replica and its replacement must not run together. A value is a clause about it."""

    RECREATE = "its Deployment has the strategy Recreate"
    NO_SURGE = "its Deployment has maxSurge 0"
    PER_NODE = "its service has one pod on each node"
    HOST_PATH = "it can write to a host path"
    ONLY_WRITER = "it is the only replica that writes to its volume"


def overlap_risk(
    pod: Pod | PodTemplateSpec, deployment: Deployment | None, replicas: int
) -> OverlapRisk | None:
    """Return why no replacement may start beside a pod of a workload with that many replicas."""
    if slots.is_per_node(pod):
        return OverlapRisk.PER_NODE
    if deployment is not None and not may_surge(deployment):
        if deployment.spec.strategy.type == "Recreate":
            return OverlapRisk.RECREATE
        # Replicas that only take turns in an update run side by side all the time.
        is_paced = replica_timing.UPDATE_PACE in deployment.metadata.annotations
        if not is_paced or replicas <= 1 or slots.has_slots(pod):
            return OverlapRisk.NO_SURGE
    sources = written_sources(pod)
    if any(source.HasField("hostPath") for source in sources):
        return OverlapRisk.HOST_PATH
    return OverlapRisk.ONLY_WRITER if sources and replicas <= 1 else None


def may_surge(deployment: Deployment) -> bool:
    """Return whether a Deployment's strategy starts a new pod beside the old one."""
    strategy, bounds = deployment.spec.strategy, deployment.spec.strategy.rollingUpdate
    has_surge = intorstring.resolve(bounds.maxSurge, 1, round_up=True) > 0
    return strategy.type != "Recreate" and (has_surge or not bounds.HasField("maxSurge"))


def set_bounds(strategy: DeploymentStrategy, pods: int, *, stops_first: bool) -> None:
    """Make a strategy replace this many pods at a time, in place."""
    strategy.Clear()
    strategy.type, bounds = "RollingUpdate", strategy.rollingUpdate
    intorstring.set_number(bounds.maxSurge, 0 if stops_first else pods)
    intorstring.set_number(bounds.maxUnavailable, pods if stops_first else 0)


def written_sources(pod: Pod | PodTemplateSpec) -> list[VolumeSource]:
    """Return the sources of the volumes that a pod can write to, and that outlive it."""
    if not pod.spec.volumes:
        return []
    containers = (*pod.spec.initContainers, *pod.spec.containers)
    written = {m.name for each in containers for m in each.volumeMounts if not m.readOnly}
    written |= {device.name for each in containers for device in each.volumeDevices}
    sources = (volume.volumeSource for volume in pod.spec.volumes if volume.name in written)
    return [source for source in sources if source.HasField("hostPath") or _is_shared(source)]


def _is_shared(source: VolumeSource) -> bool:
    return any(
        field.name in _SHARED_SOURCES and not value.readOnly for field, value in source.ListFields()
    )


def should_replace_first(
    deployment: Deployment, pods: Sequence[Pod], budgets: Iterable[PodDisruptionBudget]
) -> bool:
    """Return whether these ready pods are a Deployment's last, and others may run beside them."""
    pod = pods[0]
    sources = [volume.volumeSource for volume in pod.spec.volumes]
    return (
        len(pods) >= deployment.status.readyReplicas
        and overlap_risk(pod, deployment, deployment.spec.replicas) is None
        and not any(item.HasField("persistentVolumeClaim") for item in sources)
        and not any(
            _is_veto(item) and eviction.covers(item, pod.metadata.labels) for item in budgets
        )
    )


def _is_veto(budget: PodDisruptionBudget) -> bool:
    """Return whether a budget allows no eviction however many pods there are."""
    if budget.spec.HasField("maxUnavailable"):
        return not intorstring.resolve(budget.spec.maxUnavailable, 1, round_up=True)
    return intorstring.to_text(budget.spec.minAvailable) == "100%"
