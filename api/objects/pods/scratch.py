"""Tells the emptyDir volumes that may hold a pod's data from those that only its start needs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core


def is_only_for_start(spec: core.PodSpec, volume: core.Volume) -> bool:
    """Return whether a volume is an emptyDir that only init containers mount, and no sidecar.

    Nothing reads it once the pod runs, and a replacement fills it again. A Compose service from
    release 0.5.0 has one for the tools that copy its image's files into a new volume.
    """
    users = [
        container
        for container in (*spec.initContainers, *spec.containers)
        if any(mount.name == volume.name for mount in container.volumeMounts)
    ]
    is_over = (user in spec.initContainers and user.restartPolicy != "Always" for user in users)
    return volume.volumeSource.HasField("emptyDir") and bool(users) and all(is_over)
