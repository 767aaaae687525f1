"""Compile what a service mounts: its claims and files, and what fills a new volume.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import itertools
import json
import posixpath
from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import application_helpers, node_files
from holdfast.api.objects.pods.volume_fills import VolumeFill
from holdfast.api.objects.pods.volume_options import VolumeOptions
from holdfast.api.objects.slots import claim_name
from holdfast.api.objects.storage import colocation, replicated, size_limits
from holdfast.api.values import quantity
from holdfast.applications.compiler import fill_scripts
from holdfast.applications.model import descriptions, names, placement, slots
from holdfast.applications.model.descriptions import CLAIM_SIZE, POOLED_SIZE

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationVolume, ServiceMount
    from holdfast.applications.compiler.context import Compilation, PodDraft

FILES_BYTES_MAX = 1 << 20
"""The limit on the files in one Secret."""
TOOLS_DIRECTORY = "/.compose/tools"
BUSYBOX = f"{TOOLS_DIRECTORY}/busybox"
_TOOLS = "tools"


def compile_mounts(pod: PodDraft) -> None:
    """Add the volumes and mounts of a service, and the objects that they refer to."""
    compilation, filled, tools_index = pod.compilation, [], 0
    for mount in pod.service.mounts:
        volume_mount = _mount(pod, mount)
        if _is_filled(compilation, mount):
            filled.append(volume_mount)
        if mount.volume or _is_copy(mount) or _is_filled(compilation, mount):
            tools_index = len(pod.spec.volumes)
    if pod.needs_tools:
        pod.spec.initContainers.append(tools_container(compilation.facts.tools_image))
        # Another place in the list would make the template differ from that of running pods.
        tools = core.VolumeSource(emptyDir=core.EmptyDirVolumeSource())
        pod.spec.volumes.insert(tools_index, core.Volume(name=_TOOLS, volumeSource=tools))
        pod.container.volumeMounts.add(name=_TOOLS, mountPath=TOOLS_DIRECTORY, readOnly=True)
    if not compilation.facts.is_portable:
        pod.fills += (*_seeds(pod), *_owners(pod), *(VolumeFill(each.mountPath) for each in filled))
    elif filled:
        pod.spec.initContainers.append(fill_scripts.filling_container(pod, filled))
    if pod.container.HasField("resources"):  # A quota may require them of all containers.
        for container in pod.spec.initContainers:
            container.resources.CopyFrom(pod.container.resources)


def options_of(pod: PodDraft, mount: ServiceMount) -> str:
    """Return the `VolumeOptions` of one of a service's mounts, as text."""
    if mount.files and descriptions.is_given_to_user(mount) and (user := _user_of(pod)).uid:
        return str(user)
    return mount.options


def colocate_claims(compilation: Compilation) -> None:
    """Annotate the claims that must be on one node with each other's names."""
    for name, peers in placement.peers_of(compilation.spec, compilation.facts).items():
        if claim := compilation.objects.get((names.CLAIM, name)):
            claim.metadata.annotations[colocation.ANNOTATION] = peers


def tools_container(image: str) -> core.Container:
    """Return an init container that copies a static busybox into the pod's volume "tools"."""
    return core.Container(
        name=application_helpers.TOOLS,
        image=image,
        imagePullPolicy="IfNotPresent",
        command=["/bin/busybox", "cp", "/bin/busybox", TOOLS_DIRECTORY],
        volumeMounts=[core.VolumeMount(name=_TOOLS, mountPath=TOOLS_DIRECTORY)],
    )


def _user_of(pod: PodDraft) -> VolumeOptions:
    """Return as whom a service starts, as far as that is known. Root's ID may be None."""
    user = pod.service.resolvedImage.user or pod.service.user
    uid, gid = (int(each) if each.isdecimal() else None for each in user.partition(":")[::2])
    return VolumeOptions(uid, gid)


def _mount(pod: PodDraft, mount: ServiceMount) -> core.VolumeMount:
    sub_path = mount.subPath
    path = pod.compilation.volumes[mount.volume].hostPath.path if mount.volume else ""
    if pod.compilation.facts.is_confined and node_files.is_public(path):
        return _mount_node_file(pod, mount, path)
    if mount.volume:
        source = _volume_source(pod.compilation, pod.compilation.volumes[mount.volume])
        pod.is_exclusive |= not (mount.readOnly and source.HasField("hostPath"))
    elif mount.files:
        source = _files_source(pod, mount)
        sub_path = sub_path if mount.files[0].path else _data_key(mount.files[0].key)
    elif mount.HasField("scratch"):
        source = core.VolumeSource(emptyDir=mount.scratch)
    else:
        source = mount.source
    return pod.container.volumeMounts.add(
        name=_add_volume(pod, source, mount.path, options_of(pod, mount)),
        mountPath=mount.path,
        readOnly=mount.readOnly or bool(mount.files) or None,
        subPath=sub_path or None,
        mountPropagation=mount.propagation or None,
    )


def _mount_node_file(pod: PodDraft, mount: ServiceMount, path: str) -> core.VolumeMount:
    """Mount the copy that a node makes of one of its public files, in place of a host path."""
    if all(volume.name != node_files.VOLUME for volume in pod.spec.volumes):
        pod.spec.volumes.add(name=node_files.VOLUME).volumeSource.emptyDir.SetInParent()
    return pod.container.volumeMounts.add(
        name=node_files.VOLUME,
        mountPath=mount.path,
        readOnly=mount.readOnly or None,
        subPath=posixpath.join(path, mount.subPath).strip("/"),
    )


def _add_volume(pod: PodDraft, source: core.VolumeSource, path: str = "", options: str = "") -> str:
    """Give a pod a volume, unless it has it already, and return its name."""
    # A pod may name a claim only once, but each emptyDir is a volume of its own.
    identity = path if source.HasField("emptyDir") else json.dumps(codec.to_json(source))
    name = f"v-{names.digest(identity + options)}"
    if all(volume.name != name for volume in pod.spec.volumes):
        pod.spec.volumes.add(name=name, volumeSource=source)
    return name


def _volume_source(compilation: Compilation, volume: ApplicationVolume) -> core.VolumeSource:
    if volume.HasField("hostPath"):
        return core.VolumeSource(hostPath=volume.hostPath)
    if volume.HasField("nfs"):
        return core.VolumeSource(nfs=volume.nfs)
    if not volume.external and (names.CLAIM, volume.name) not in compilation.objects:
        _add_claim(compilation, volume)
        _add_further_claims(compilation, volume)
    claim = core.PersistentVolumeClaimVolumeSource(claimName=volume.name)
    return core.VolumeSource(persistentVolumeClaim=claim)


def _add_further_claims(compilation: Compilation, volume: ApplicationVolume) -> None:
    """Add the claims that the ReplicaSet controller has made for slots, so that they grow too."""
    if not (pattern := slots.claim_pattern(compilation.spec, volume)):
        return
    numbered = (claim_name(volume.name, pattern, number) for number in itertools.count(2))
    for name in itertools.takewhile(compilation.facts.claims.__contains__, numbered):
        (further := copy_of(volume)).name = name
        _add_claim(compilation, further)


def _add_claim(compilation: Compilation, volume: ApplicationVolume) -> None:
    key, existing = f'the volume "{volume.name}"', compilation.facts.claims.get(volume.name)
    shared_class = placement.shared_class(volume, compilation.facts)
    if volume.shared and not shared_class:
        cause = "it exists already" if existing else "there are no replicated volumes"
        compilation.warn(key, f"it stays on one node, because {cause}")
    class_name = placement.class_of(volume, compilation.facts)
    is_pooled = class_name == replicated.CLASS
    has_no_size = bool(volume.folder) or not volume.size  # That of a folder is only an estimate.
    size = volume.size or (existing.size if existing else "")
    if existing and size and quantity.to_int(size) < quantity.to_int(existing.size or "0"):
        if not has_no_size:
            compilation.warn(key, f"its size is ignored: it has {existing.size}, and cannot shrink")
        size = existing.size
    if is_pooled and has_no_size and not existing:
        size = max(size or "0", POOLED_SIZE, key=quantity.to_int)
        cause = "it is shared" if volume.shared else "the application is replicated"
        compilation.warn(
            key, f"{cause}, so it becomes a replicated volume that holds at most {size}"
        )
    claim = core.PersistentVolumeClaim()
    claim.spec.accessModes.append("ReadWriteMany" if shared_class else "ReadWriteOnce")
    claim.spec.resources.requests.get_or_create("storage").string = size or CLAIM_SIZE
    if class_name:
        claim.spec.storageClassName = class_name
    nominal = existing.nominal_size if existing else size or CLAIM_SIZE
    is_asked_for = volume.shared and is_pooled and not existing  # It never becomes a local one.
    if nominal and has_no_size and not (is_asked_for or compilation.facts.is_portable):
        claim.metadata.annotations[size_limits.NOMINAL_SIZE] = nominal
    compilation.add(key, volume.name, claim, volume.owner, is_shared=True)


def _files_source(pod: PodDraft, mount: ServiceMount) -> core.VolumeSource:
    """Store the files of a mount, and return the volume that has them."""
    compilation, data = pod.compilation, {}
    contents = descriptions.values_of(compilation.description, pod.name).files
    for file in mount.files:
        if file.key not in contents:
            pod.refuse("volumes", f'the values have no file "{file.key}" for {mount.path}')
        data[_data_key(file.key)] = content = contents.get(file.key, b"")
        compilation.count_output(len(content))
    if sum(map(len, data.values())) > FILES_BYTES_MAX:
        pod.refuse("volumes", f"the files at {mount.path} exceed {FILES_BYTES_MAX >> 20} MiB")
    # Kubernetes ignores the owner, who must still be able to read the files.
    readable = 0o444 if mount.options and compilation.facts.is_portable else 0
    items = [
        core.KeyToPath(
            key=_data_key(file.key),
            path=file.path or _data_key(file.key),
            mode=(file.mode if file.HasField("mode") else 0o644) | readable,
        )
        for file in mount.files
    ]
    name = mount.secretName or names.object_name(pod.name, "files", names.digest(mount.path))
    origin = f'the files "{name}"' if mount.secretName else f"{pod.key}.volumes"
    owner = "" if mount.secretName else pod.name
    if mount.plain and compilation.facts.is_portable:
        _add_config_files(compilation.add(origin, name, core.ConfigMap(), owner), data)
        source = core.ConfigMapVolumeSource(items=items)
        source.localObjectReference.name = name
        return core.VolumeSource(configMap=source)
    secret = compilation.add(origin, name, core.Secret(), owner)
    is_newest = pod.name in compilation.facts.selected
    secret.data.update({key: data[key] for key in data if is_newest or key not in secret.data})
    return core.VolumeSource(secret=core.SecretVolumeSource(secretName=name, items=items))


def _add_config_files(config_map: core.ConfigMap, data: dict[str, bytes]) -> None:
    for key, content in data.items():
        text = content.decode(errors="replace")
        # Text with many escapes would outgrow its base64 form in the last-applied annotation.
        is_compact = len(json.dumps(text)) <= len(content) * 4 // 3 + 64
        if is_compact and text.encode() == content and "\0" not in text:
            config_map.data[key] = text
        else:
            config_map.binaryData[key] = content


def _data_key(key: str) -> str:
    return key.rpartition("/")[2]


def _is_copy(mount: ServiceMount) -> bool:
    """Return whether a mount has the files of a bind mount, or of an image."""
    return bool(mount.files and not mount.secretName) or mount.source.HasField("image")


def _is_filled(compilation: Compilation, mount: ServiceMount) -> bool:
    """Return whether the image's files are copied into a mount while it is empty."""
    if mount.noCopy:
        return False
    if mount.volume:
        volume = compilation.volumes[mount.volume]
        return descriptions.is_claim(volume) and not volume.seed
    return mount.HasField("scratch") and not mount.scratch.medium


def _owners(pod: PodDraft) -> Iterator[VolumeFill]:
    """Yield what gives each empty volume that replaces a folder to the service's user."""
    user = _user_of(pod)
    for mount in pod.service.mounts:
        if user.uid and mount.volume and descriptions.is_given_to_user(mount):
            volume = pod.compilation.volumes[mount.volume]
            if descriptions.is_claim(volume) and not volume.seed:
                yield VolumeFill(mount.path, owner=(user.uid, user.gid or 0))


def _seeds(pod: PodDraft) -> Iterator[VolumeFill]:
    """Add the seed of each of a service's volumes that has one, and yield what copies it."""
    paths = {mount.volume: mount.path for mount in pod.service.mounts if mount.volume}
    for name, path in paths.items():
        if seed := pod.compilation.volumes[name].seed:
            source = core.VolumeSource(image=core.ImageVolumeSource(reference=seed))
            yield VolumeFill(path, seed=_add_volume(pod, source))
