"""Read what a service of a project mounts from its pod template.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from holdfast.api.applications.v1 import applications_pb2 as api
from holdfast.applications.controller.migration import manifests, services
from holdfast.applications.model import names
from holdfast.applications.model.descriptions import VolumeOrigin

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.applications.controller.migration.manifests import ReleasedObjects
    from holdfast.applications.model.descriptions import Description

_FILLER = "compose-volumes"
_FILLED_PREFIX = "/.compose/volumes/"


def read(
    state: ReleasedObjects,
    description: Description,
    service: api.ApplicationService,
    pod: core.PodSpec,
    container: core.Container,
) -> None:
    """Add a container's mounts to its service, and their volumes and files to the description."""
    sources = {volume.name: volume.volumeSource for volume in pod.volumes}
    filled = _filled_paths(pod, service.name)
    for each in container.volumeMounts:
        source = sources[each.name]
        mount = service.mounts.add(
            path=each.mountPath,
            readOnly=each.readOnly or None,
            subPath=each.subPath or None,
            propagation=each.mountPropagation or None,
        )
        is_disk = source.HasField("emptyDir") and not source.emptyDir.medium
        if (is_disk or source.HasField("persistentVolumeClaim")) and mount.path not in filled:
            mount.noCopy = True
        if (volume := _volume_of(state, service.name, mount, source)) is not None:
            mount.volume = _declare(description.spec, volume)
        elif source.HasField("emptyDir"):
            mount.scratch.CopyFrom(source.emptyDir)
        elif not _read_files(state, services.values_of(description, service.name), mount, source):
            mount.source.CopyFrom(source)


def _filled_paths(pod: core.PodSpec, service: str) -> set[str]:
    """Return the paths whose volumes get the image's files. A guest's helper has a suffix."""
    helpers = {container.name: container for container in pod.initContainers}
    filler = helpers.get(f"{_FILLER}-{names.digest(service)}") or helpers.get(_FILLER)
    pairs = itertools.pairwise(filler.command if filler else ())
    return {path for path, target in pairs if target.startswith(_FILLED_PREFIX)}


def _volume_of(
    state: ReleasedObjects, service: str, mount: api.ServiceMount, source: core.VolumeSource
) -> api.ApplicationVolume | None:
    if source.HasField("hostPath"):
        name = names.host_volume(source.hostPath.path)
        return api.ApplicationVolume(name=name, hostPath=source.hostPath)
    if source.HasField("nfs"):
        name = names.object_name("nfs", names.digest(f"{source.nfs.server}:{source.nfs.path}"))
        return api.ApplicationVolume(name=name, nfs=source.nfs)
    if not source.HasField("persistentVolumeClaim"):
        return None
    volume = claimed_volume(state, source.persistentVolumeClaim.claimName)
    if volume.name == names.anonymous_volume(state.name, service, mount.path):
        volume.origin, volume.owner = VolumeOrigin.ANONYMOUS, service
    return volume


def claimed_volume(state: ReleasedObjects, claim: str) -> api.ApplicationVolume:
    """Return the volume of a claim. The name of a Folder volume does not reveal its folder."""
    if (names.CLAIM, claim) not in state.live:
        return api.ApplicationVolume(name=claim, external=True)
    is_folder = claim.startswith(names.object_name(state.name, "bind") + "-")
    return api.ApplicationVolume(name=claim, origin=VolumeOrigin.FOLDER if is_folder else None)


def _declare(spec: api.ApplicationSpec, volume: api.ApplicationVolume) -> str:
    """Add a volume once. Services may mount one path of the node with different types."""
    known = {each.name: each for each in spec.volumes}
    if volume.name in known and known[volume.name].hostPath != volume.hostPath:
        volume.name = names.object_name(volume.name, volume.hostPath.type or "any")
    if volume.name not in known:
        spec.volumes.append(volume)
    return volume.name


def _read_files(
    state: ReleasedObjects,
    values: api.ServiceValues,
    mount: api.ServiceMount,
    source: core.VolumeSource,
) -> bool:
    """Describe the files of one of the project's own Secrets or ConfigMaps, or return False.

    They have the present contents, because an edit cannot follow a ConfigMap into a Secret.
    """
    if is_plain := source.HasField("configMap"):
        key, items = (
            ("ConfigMap", source.configMap.localObjectReference.name),
            source.configMap.items,
        )
    else:
        key, items = ("Secret", source.secret.secretName), source.secret.items
    contents = manifests.data_of(state.live.get(key))
    if not items or any(item.key not in contents for item in items):
        return False
    prefix = names.digest(mount.path)
    if key[1] != names.object_name(values.name, "files", prefix):
        is_taken = is_plain and ("Secret", key[1]) in state.live
        mount.secretName = names.object_name(key[1], "config") if is_taken else key[1]
        prefix = "configs" if is_plain else "secrets"
    for item in items:
        path = None if mount.subPath == item.path == item.key and len(items) == 1 else item.path
        mode = item.mode if item.HasField("mode") else None
        file = mount.files.add(path=path, key=f"{prefix}/{item.key}", mode=mode)
        values.files[file.key] = contents[item.key]
    if not mount.files[0].path:
        mount.ClearField("subPath")
    if is_plain:
        mount.plain = True
    return True
