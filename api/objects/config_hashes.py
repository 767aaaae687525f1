"""Find the containers of a Compose service that a new pod template leaves unchanged.

Compose recreates a container only if the hash of its configuration changes, and otherwise the
container keeps its files. Holdfast replaces a pod for further causes: the text of a mounted file,
a restart, also with a dependency, another service in the pod, or the way a volume is filled.
The hashes here ignore those, so a new container with the old one's hash takes over its files.

A revision reads immutable copies of its variables, so their names stand for their values.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from holdfast.api.messages import copy_of, remove_where
from holdfast.api.objects import (
    application_helpers,
    application_labels,
    labels,
    run_states,
    templates,
)
from holdfast.api.objects.pods import runtime_options
from holdfast.api.objects.release_marks import RECREATED_BY
from holdfast.api.objects.requests import is_sidecar

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Container, PodSpec, PodTemplateSpec, VolumeSource


def unchanged(old: PodTemplateSpec, new: PodTemplateSpec) -> set[str]:
    """Return the names of the containers that have the same hash in both templates."""
    return {name for name, _ in by_container(old).items() & by_container(new).items()}


def services_in(spec: PodSpec) -> list[Container]:
    """Return the containers of a pod that are services. One that shares its network is first."""
    return [*filter(is_sidecar, spec.initContainers), *spec.containers]


def by_container(template: PodTemplateSpec) -> dict[str, bytes]:
    """Return the hash of each service's container, by its name."""
    whole = _without_ignored_parts(template)
    containers = services_in(whole.spec)
    parts = {c.name: _own_part(whole, c) if len(containers) > 1 else whole for c in containers}
    return {
        name: hashlib.sha256(part.SerializeToString(deterministic=True)).digest()
        for name, part in parts.items()
    }


def _without_ignored_parts(template: PodTemplateSpec) -> PodTemplateSpec:
    template = copy_of(template)
    spec = template.spec
    template.metadata.labels.pop(templates.HASH_LABEL, None)
    template.metadata.annotations.pop(application_labels.DIGEST_ANNOTATION, None)
    template.metadata.annotations.pop(run_states.RESTARTED_AT, None)
    for key in [*filter(runtime_options.is_fill, template.metadata.annotations)]:
        del template.metadata.annotations[key]
    remove_where(spec.initContainers, lambda each: application_helpers.is_container(each.name))
    containers = (*spec.initContainers, *spec.containers)
    mounted = {mount.name for each in containers for mount in each.volumeMounts}
    remove_where(spec.volumes, lambda volume: volume.name not in mounted)  # Only helpers had it.
    copied = {v.name for v in spec.volumes if _has_copied_files(v.volumeSource)}
    remove_where(spec.volumes, lambda volume: volume.name in copied)
    for container in containers:
        for mount in container.volumeMounts:
            if mount.name in copied:  # A folder's volume is named after its list of files.
                mount.ClearField("name")
    return template


def _has_copied_files(source: VolumeSource) -> bool:
    return source.HasField("secret") or source.HasField("configMap") or source.HasField("image")


def _own_part(shared: PodTemplateSpec, container: Container) -> PodTemplateSpec:
    """Return what belongs to one service of a shared pod, and what says where the pod may run."""
    part = type(shared)()
    part.spec.containers.append(container)
    part.spec.nodeSelector.update(shared.spec.nodeSelector)
    part.spec.affinity.nodeAffinity.CopyFrom(shared.spec.affinity.nodeAffinity)
    for key, value in shared.metadata.annotations.items():
        if key in (RECREATED_BY, labels.RESTARTED_AT) or key.endswith(f"/{container.name}"):
            part.metadata.annotations[key] = value
    return part
