"""The parts of an application's pod that its description does not have.

The compiler adds init containers, and names each volume by a digest. A message names the claim or
the path instead of that.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api.objects.application_labels import is_application_pod

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod

TOOLS = "compose-tools"
"""The init container that provides a shell for a check or a hook with a secret word."""
FILLER = "compose-volumes"
"""The one that fills volumes in the output of `compose convert`, and in pods of release 0.5.0."""
_SEEDERS = "compose-folders|compose-user"
"""Those that seed volumes in pods of release 0.5.0."""
PRE_START = "pre-start"
"""The start of the names of the init containers that run a service's own hooks."""
_NAME = f"(?:{TOOLS}|{FILLER}|{_SEEDERS})(?:-[0-9a-f]{{10}})?"
"""Those of a service in another's pod end with a digest."""
_VOLUME_NAME = r"(?:v-[0-9a-f]{10}|tools)(?:-[0-9a-f]{10})?"
_VOLUME = re.compile(rf'(?<=volume ")({_VOLUME_NAME})"(?: \(claim "[^"]*"\))?|\bv-[0-9a-f]{{10}}\b')


def is_container(name: str) -> bool:
    """Return whether a name is that of one of Holdfast's own init containers."""
    return re.fullmatch(_NAME, name) is not None


def is_hook(name: str) -> bool:
    """Return whether a name is that of an init container which runs a `pre_start` hook."""
    return re.fullmatch(f"{PRE_START}-[0-9]+(?:-[0-9a-f]{{10}})?", name) is not None


def reword(pod: Pod, text: str) -> str:
    """Return a message about a pod in the words of its description, if it is an application's."""
    if not is_application_pod(pod.metadata.labels, pod.metadata.annotations):
        return text

    def name_volume(match: re.Match[str]) -> str:
        name = _describe_volume(pod, match[1] or match[0])
        return f'{name}"' if match[1] else name

    return _VOLUME.sub(name_volume, text)


def _describe_volume(pod: Pod, name: str) -> str:
    """Return the claim of a volume, or else the path at which a service has it."""
    from holdfast.api.objects.requests import is_sidecar

    for volume in (each for each in pod.spec.volumes if each.name == name):
        if claim := volume.volumeSource.persistentVolumeClaim.claimName:
            return claim
    containers = (*pod.spec.containers, *filter(is_sidecar, pod.spec.initContainers))
    mounts = (mount for each in containers for mount in each.volumeMounts)
    paths = (each.mountPath for each in mounts if each.name == name and name.startswith("v-"))
    return next(paths, "setup files")
