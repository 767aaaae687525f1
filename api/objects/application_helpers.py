"""Word messages about an application's pod without the names that only Holdfast knows.

The compiler adds init containers that fill volumes, and names each volume by a digest. Neither is
in the user's description, so a message names the service, and the claim or the path instead.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from holdfast.api.objects.application_labels import is_application_pod

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Container, Pod

TOOLS, FILLER, SEEDER, USER = "compose-tools", "compose-volumes", "compose-folders", "compose-user"
OWNER = "compose-owner"
"""The names of the init containers. Those of a service in another's pod end with a digest."""
PRE_START = "pre-start"
"""The start of the names of the init containers that run a service's own hooks."""
_NAME = f"(?:{TOOLS}|{FILLER}|{SEEDER}|{USER}|{OWNER})(?:-[0-9a-f]{{10}})?"
_CONTAINER = re.compile(rf'(init )?(container )?("?)(?<![\w/-]){_NAME}(?![\w-])\3')
_VOLUME_NAME = r"(?:v-[0-9a-f]{10}|tools)(?:-[0-9a-f]{10})?"
_VOLUME = re.compile(rf'(?<=volume ")({_VOLUME_NAME})"(?: \(claim "[^"]*"\))?|\bv-[0-9a-f]{{10}}\b')


def is_container(name: str) -> bool:
    """Return whether a name is that of one of Holdfast's own init containers."""
    return re.fullmatch(_NAME, name) is not None


def is_hook(name: str) -> bool:
    """Return whether a name is that of an init container which runs a `pre_start` hook."""
    return re.fullmatch(f"{PRE_START}-[0-9]+(?:-[0-9a-f]{{10}})?", name) is not None


def describe_container(pod: Pod, name: str) -> str:
    """Return the subject of a sentence about a container, such as `container "web"`."""
    if is_container(name) and is_application_pod(pod.metadata.labels, pod.metadata.annotations):
        return reword(pod, f'init container "{name}"')
    return f'container "{name}"'


def reword(pod: Pod, text: str) -> str:
    """Return a message about a pod in the words of its description, if it is an application's."""
    if not is_application_pod(pod.metadata.labels, pod.metadata.annotations):
        return text
    own = [
        each
        for each in (*pod.spec.initContainers, *pod.spec.containers)
        if not (is_container(each.name) or is_hook(each.name))
    ]

    def name_container(match: re.Match[str]) -> str:
        # The helpers have the image and the resources of the service, so advice applies to that.
        is_init, noun, quote = match.groups("")
        return f"{'the setup of ' if is_init else ''}{noun}{quote}{own[0].name}{quote}"

    def name_volume(match: re.Match[str]) -> str:
        name = _describe_volume(pod, own, match[1] or match[0])
        return f'{name}"' if match[1] else name

    return _VOLUME.sub(name_volume, _CONTAINER.sub(name_container, text))


def _describe_volume(pod: Pod, containers: list[Container], name: str) -> str:
    """Return the claim of a volume, or else the path at which a service has it."""
    for volume in (each for each in pod.spec.volumes if each.name == name):
        if claim := volume.volumeSource.persistentVolumeClaim.claimName:
            return claim
    mounts = (mount for each in containers for mount in each.volumeMounts)
    paths = (each.mountPath for each in mounts if each.name == name and name.startswith("v-"))
    return next(paths, "setup files")
