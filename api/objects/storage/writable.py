"""Decides which of a pod's volumes its containers can change.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api.objects.storage import claims

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core


def is_read_only(spec: core.PodSpec, volume: core.Volume) -> bool:
    """Return whether the volume's source, or else every mount of it, forbids writing."""
    source = volume.volumeSource
    if source.persistentVolumeClaim.readOnly or source.nfs.readOnly:
        return True
    lists = [container.volumeMounts for container in (*spec.containers, *spec.initContainers)]
    lists += [item.ephemeralContainerCommon.volumeMounts for item in spec.ephemeralContainers]
    mounts = [mount for listed in lists for mount in listed if mount.name == volume.name]
    return bool(mounts) and all(mount.readOnly for mount in mounts)


def claims_of(pod: core.Pod) -> Iterator[str]:
    """Yield the names of the claims that a pod may write to."""
    for volume in pod.spec.volumes:
        if claims.is_claim(volume) and not is_read_only(pod.spec, volume):
            yield claims.name_of(pod, volume)
