"""Finds the services whose earlier image cannot open the files that a failed release has left.

A program may convert its files before it becomes ready, so only the rollback itself shows that.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING

from holdfast.api.objects import readiness
from holdfast.applications.controller import released_workloads
from holdfast.applications.model import descriptions
from holdfast.control.planning import workloads

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.control.controllers.reconcile import ClusterView

RESTARTS_MIN = 2
"""How often the earlier image must have crashed. One crash may have any cause."""


def find(view: ClusterView, release: ApplicationRelease, services: Collection[str]) -> set[str]:
    """Return those of some services whose pods have kept crashing since the rollback began.

    The result includes the ones with the same image, of which two versions must not stay.
    """
    spec, namespace, images = release.status.spec, release.metadata.namespace, set()
    chosen = [each for each in spec.services if each.name in services]
    for service in chosen:
        name = descriptions.workload_of(spec, service)[1]
        if entry := view.get(workloads.DEPLOYMENTS, namespace, name):
            pods = (each.message for each in released_workloads.load(view, entry, [service]).pods)
            if any(_keeps_crashing(pod, release.status.since.seconds) for pod in pods):
                images.add(service.image)
    return {each.name for each in chosen if each.image in images}


def _keeps_crashing(pod: Pod, since: int) -> bool:
    is_new = pod.metadata.creationTimestamp.seconds >= since and readiness.pod_active(pod)
    statuses = (*pod.status.initContainerStatuses, *pod.status.containerStatuses)
    return is_new and any(each.restartCount >= RESTARTS_MIN for each in statuses)
