"""Deployments whose pods may complete, as the services of a Compose project do.

The node does not restart a container of such a pod that exits with 0 by itself. The ReplicaSet
controller then takes one replica away instead of replacing the pod.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.core.v1 import core_pb2 as core

MAY_COMPLETE = "holdfast.dev/may-complete"
"""The annotation of the pod template, with the value "true"."""
COMPLETED = "holdfast.dev/completed"
"""Marks a pod whose replica was taken away, and a Deployment that thereby lost its last one."""


def may_complete(pod: core.Pod | core.PodTemplateSpec) -> bool:
    """Return whether a successful exit ends the pod, or the pods of the template."""
    return pod.metadata.annotations.get(MAY_COMPLETE) == "true"


def has_completed(deployment: apps.Deployment) -> bool:
    """Return whether a Deployment has no replicas because all of them have completed."""
    return not deployment.spec.replicas and COMPLETED in deployment.metadata.annotations
