"""Choose the page size for an emptyDir that is backed by huge pages.

This follows getPageSizeMountOption in Kubernetes' pkg/volume/emptydir.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods.resources import HUGE_MEDIUM, HUGE_PAGES
from holdfast.api.values import quantity
from holdfast.node.volumes.files import VolumeError


def page_bytes(pod: core.Pod, medium: str) -> int:
    """Return the page size that the medium names, or else the only one that the pod requests.

    Raises VolumeError if the pod requests no matching size, or several.
    """
    containers = (*pod.spec.containers, *pod.spec.initContainers)
    requirements = [pod.spec.resources, *(container.resources for container in containers)]
    requested = {
        quantity.to_int(name.removeprefix(HUGE_PAGES))
        for resources in requirements
        for name in resources.requests
        if name.startswith(HUGE_PAGES)
    }
    if medium != HUGE_MEDIUM:
        requested &= {quantity.to_int(medium.removeprefix(f"{HUGE_MEDIUM}-"))}
    if len(requested) > 1:
        raise VolumeError(
            f"medium: {medium} can't be used if container requests multiple huge page sizes"
        )
    for size in requested:
        return size
    raise VolumeError(
        f"medium {medium}: hugePages storage requested, but there is no resource request for huge"
        " pages"
    )
