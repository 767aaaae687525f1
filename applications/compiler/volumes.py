"""Compile what a service mounts: its claims and files, and what fills a new volume.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import posixpath
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import application_helpers, node_files
from holdfast.api.objects.pods.volume_options import VolumeOptions
from holdfast.api.objects.storage import colocation, replicated, size_limits
from holdfast.api.values import quantity
from holdfast.applications.model import descriptions, names, placement
from holdfast.applications.model.descriptions import CLAIM_SIZE, VolumeOrigin

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationVolume, ServiceMount
    from holdfast.applications.compiler.context import Compilation, PodDraft

SHARED_SIZE = "10Gi"
"""That of a replicated one. It is enforced, but takes no space until it is written."""
FILES_BYTES_MAX = 1 << 20
"""The limit on the files in one Secret."""
TOOLS_DIRECTORY = "/.compose/tools"
BUSYBOX = f"{TOOLS_DIRECTORY}/busybox"
_TOOLS = "tools"
# The arguments are pairs of a directory in the image and the volume that will hide it. The marker
# makes an interrupted copy start again. Debian's busybox has no flock, so this is only for volumes
# of a single pod. Any change to the text would restart every service that has one.
_FILL_SCRIPT = """set -e
while [ $# -gt 0 ]; do
  from=$1 to=$2; shift 2
  [ -d "$from" ] || continue
  {
    $TOOLS flock 9 2>/dev/null || true
    if [ -e "$to/.compose-copying" ] || [ -z "`$TOOLS ls -A "$to" | $TOOLS grep -vx lost+found`" ]
    then
      : >"$to/.compose-copying"
      $TOOLS cp -a "$from/." "$to/"
      $TOOLS chown "`$TOOLS stat -Lc %u:%g "$from"`" "$to"
      $TOOLS chmod "`$TOOLS stat -Lc %a "$from"`" "$to"
      $TOOLS rm "$to/.compose-copying"
    fi
  } 9<"$to"
done
"""
# If several pods mount a volume, the marker is a lease: the pod that copies adds a numbered
# directory to it every second. After 30 s without a new one, the pod that adds the next takes over.
_SHARED_FILL_SCRIPT = """set -e
is_empty() { [ -z "`$TOOLS ls -A "$to" | $TOOLS grep -vxF -e lost+found -e .compose-copying`" ]; }
newest() { $TOOLS ls "$marker" 2>/dev/null | $TOOLS sort -n | $TOOLS tail -n 1; }
renew() { number=`$TOOLS expr "${number:-0}" + 1`; $TOOLS mkdir "$marker/$number"; }
has_expired() {
  number=`newest`
  for second in `$TOOLS seq 30`; do
    $TOOLS sleep 1
    [ -e "$marker" ] && [ "`newest`" = "$number" ] || return 1
  done
}
while [ $# -gt 0 ]; do
  from=$1 to=$2 marker=$2/.compose-copying; shift 2
  [ -d "$from" ] || continue
  while is_empty || [ -e "$marker" ]; do
    number=
    $TOOLS mkdir "$marker" || has_expired || continue
    if [ -n "$number" ] || is_empty; then
      renew || continue
      $TOOLS cp -a "$from/." "$to/" &
      while kill -0 $! 2>/dev/null; do $TOOLS sleep 1; renew; done
      wait $!
      $TOOLS chown "`$TOOLS stat -Lc %u:%g "$from"`" "$to"
      $TOOLS chmod "`$TOOLS stat -Lc %a "$from"`" "$to"
    fi
    $TOOLS rm -rf "$marker"
    break
  done
done
"""
# The arguments are triples of a seed's files, their place in the volume, and whether the service
# writes there. They appear there in one step, so several pods may try at once, and files that a
# program deletes never come back. The first writer that is not root becomes their owner.
_SEED_SCRIPT = """set -e
while [ $# -gt 0 ]; do
  from=$1 to=$2 top=${2%/*} writes=$3; shift 3
  if [ ! -e "$to" ]; then
    draft=`$TOOLS mktemp -d "$top/.seeding-XXXXXX"`
    publish="ln"; [ -f "$from" ] || publish="mv -T"
    $TOOLS cp -a "$from" "$draft/new" && $TOOLS sync -f "$draft" &&
      $TOOLS $publish "$draft/new" "$to" || [ -e "$to" ] || { $TOOLS rm -rf "$draft"; exit 1; }
  fi
  $TOOLS rm -rf "$top"/.seeding-* 2>/dev/null || true
  [ "$writes" = rw ] && [ ! -e "$top/.owned" ] || continue
  owner=`$TOOLS cat "${TOOLS%/*}/owner"`
  [ "${owner%:*}" != 0 ] || continue
  (cd "${from%/*}" && $TOOLS find "${from##*/}" -print0) |
    (cd "$top" && $TOOLS xargs -0 $TOOLS chown -h "$owner" 2>/dev/null) || true
  : >"$top/.owned"
done
"""
_OWNER_SCRIPT = 'echo "`$TOOLS id -u`:`$TOOLS id -g`" >"${TOOLS%/*}/owner"'
# The arguments are the owner and the volumes. One that has files or an owner is left alone (I13).
_GIVE_SCRIPT = """set -e
owner=$1; shift
for to; do
  [ -z "`$TOOLS ls -A "$to" | $TOOLS grep -vx lost+found`" ] || continue
  [ "`$TOOLS stat -c %u "$to"`" != 0 ] || $TOOLS chown "$owner" "$to"
done
"""


def compile_mounts(pod: PodDraft) -> None:
    """Add the volumes and mounts of a service, and the objects that they refer to."""
    mounts, filled, given, tools_index = pod.service.mounts, [], [], 0
    for mount in mounts:
        volume_mount = _mount(pod, mount)
        if _is_filled(pod.compilation, mount):
            filled.append(volume_mount)
        is_unseeded = mount.volume and not pod.compilation.volumes[mount.volume].seed
        if is_unseeded and descriptions.is_given_to_user(mount):
            given.append(volume_mount)
        if mount.volume or _is_copy(mount) or _is_filled(pod.compilation, mount):
            tools_index = len(pod.spec.volumes)
    tools_image, seeding = pod.compilation.facts.tools_image, _seeding_containers(pod)
    if tools_image and (filled or seeding or pod.needs_tools):
        pod.spec.initContainers.append(tools_container(tools_image))
        # Another place in the list would make the template differ from that of running pods.
        tools = core.VolumeSource(emptyDir=core.EmptyDirVolumeSource())
        pod.spec.volumes.insert(tools_index, core.Volume(name=_TOOLS, volumeSource=tools))
    if pod.needs_tools:
        pod.container.volumeMounts.add(name=_TOOLS, mountPath=TOOLS_DIRECTORY, readOnly=True)
    pod.spec.initContainers.extend(seeding)
    if tools_image and given and _user_of(pod).uid:
        pod.spec.initContainers.append(_giving_container(pod, given))
    if filled:
        pod.spec.initContainers.append(_filling_container(pod, filled))
    if pod.container.HasField("resources"):  # A quota may require them of all containers.
        for container in pod.spec.initContainers:
            container.resources.CopyFrom(pod.container.resources)


def options_of(pod: PodDraft, mount: ServiceMount) -> str:
    """Return the `VolumeOptions` of one of a service's mounts, as text."""
    if mount.files and descriptions.is_given_to_user(mount) and (user := _user_of(pod)).uid:
        return str(user)
    return mount.options


def colocate_claims(compilation: Compilation) -> None:
    """Annotate each claim of a group of several services with the group's claims."""
    for group in placement.find_groups(compilation.spec, compilation.facts):
        later = {peer for name in group.claims for peer in compilation.volumes[name].colocateWith}
        if len(group.services) == 1 and not later:
            continue
        for name in group.claims:
            if claim := compilation.objects.get((names.CLAIM, name)):
                peers = sorted(group.claims | later)
                claim.metadata.annotations[colocation.ANNOTATION] = ",".join(peers)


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
    claim = core.PersistentVolumeClaimVolumeSource(claimName=volume.name)
    return core.VolumeSource(persistentVolumeClaim=claim)


def _add_claim(compilation: Compilation, volume: ApplicationVolume) -> None:
    key, existing = f'the volume "{volume.name}"', compilation.facts.claims.get(volume.name)
    shared_class = placement.shared_class(volume, compilation.facts)
    if volume.shared and not shared_class:
        cause = "it exists already" if existing else "there are no replicated volumes"
        compilation.warn(key, f"it stays on one node, because {cause}")
    size = volume.size or (existing and existing.size)
    if existing and size and quantity.to_int(size) < quantity.to_int(existing.size or "0"):
        compilation.warn(key, f"its size is ignored: it has {existing.size}, and cannot shrink")
        size = existing.size
    if shared_class and not size:
        size = SHARED_SIZE
        reason = f"it is shared, so it becomes a replicated volume that holds at most {size}"
        compilation.warn(key, reason)
    claim = core.PersistentVolumeClaim()
    claim.spec.accessModes.append("ReadWriteMany" if shared_class else "ReadWriteOnce")
    claim.spec.resources.requests.get_or_create("storage").string = size or CLAIM_SIZE
    if shared_class:
        claim.spec.storageClassName = shared_class
    elif not compilation.facts.is_portable and (volume.folder or not volume.size):
        nominal = existing.nominal_size if existing else size or CLAIM_SIZE
        if nominal:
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


def _filling_container(pod: PodDraft, mounts: Sequence[core.VolumeMount]) -> core.Container:
    """Return what copies the image's files, owner and mode into each empty volume, like Docker."""
    has_tools = bool(pod.compilation.facts.tools_image)
    script = _SHARED_FILL_SCRIPT if _has_rivals(pod) else _FILL_SCRIPT
    container = core.Container(
        name=application_helpers.FILLER,
        image=pod.container.image,
        imagePullPolicy=pod.container.imagePullPolicy,
        command=[*([BUSYBOX] if has_tools else ()), "sh", "-c", script, "sh"],
        securityContext=core.SecurityContext(runAsUser=0, runAsGroup=0),
    )
    for index, mount in enumerate(mounts):
        path = f"/.compose/volumes/{index}"
        container.command.extend((mount.mountPath, path))
        container.volumeMounts.add(name=mount.name, mountPath=path, subPath=mount.subPath or None)
    if has_tools:
        container.env.add(name="TOOLS", value=BUSYBOX)
        container.volumeMounts.add(name=_TOOLS, mountPath=TOOLS_DIRECTORY)
    return container


def _giving_container(pod: PodDraft, mounts: Sequence[core.VolumeMount]) -> core.Container:
    """Return what gives each empty volume that replaces a folder to the service's user."""
    user, busybox = _user_of(pod), "/bin/busybox"
    container = core.Container(
        name=application_helpers.OWNER,
        image=pod.compilation.facts.tools_image,
        imagePullPolicy="IfNotPresent",
        command=[busybox, "sh", "-c", _GIVE_SCRIPT, "sh", f"{user.uid}:{user.gid or 0}"],
        env=[core.EnvVar(name="TOOLS", value=busybox)],
        securityContext=core.SecurityContext(runAsUser=0, runAsGroup=0),
    )
    for index, mount in enumerate(mounts):
        container.command.append(path := f"/.compose/volumes/{index}")
        container.volumeMounts.add(name=mount.name, mountPath=path, subPath=mount.subPath or None)
    return container


def _seeding_containers(pod: PodDraft) -> list[core.Container]:
    """Return what gives each of a service's volumes the files of its seed, if it has one."""
    compilation, writes = pod.compilation, dict[str, bool]()
    for mount in pod.service.mounts:
        if mount.volume and compilation.volumes[mount.volume].seed:
            writes[mount.volume] = writes.get(mount.volume, False) or not mount.readOnly
    if not writes:
        return []
    tools = core.Container(
        imagePullPolicy="IfNotPresent",
        env=[core.EnvVar(name="TOOLS", value=BUSYBOX)],
        volumeMounts=[core.VolumeMount(name=_TOOLS, mountPath=TOOLS_DIRECTORY)],
    )
    seeder = core.Container(
        name=application_helpers.SEEDER,
        image=compilation.facts.tools_image,
        command=[BUSYBOX, "sh", "-c", _SEED_SCRIPT, "sh"],
        securityContext=core.SecurityContext(runAsUser=0, runAsGroup=0),
    )
    seeder.MergeFrom(tools)
    for index, (name, is_writer) in enumerate(writes.items()):
        volume = compilation.volumes[name]
        seed = core.VolumeSource(image=core.ImageVolumeSource(reference=volume.seed))
        for kind, source in (("seeds", seed), ("volumes", _volume_source(compilation, volume))):
            path = f"/.compose/{kind}/{index}"
            seeder.volumeMounts.add(name=_add_volume(pod, source), mountPath=path)
            seeder.command.append(f"{path}/{names.SEEDED_PATH}")
        seeder.command.append("rw" if is_writer else "ro")
    if not any(writes.values()):
        return [seeder]
    # Only the runtime knows for certain as whom the service's image runs.
    asker = core.Container(name=application_helpers.USER, image=pod.container.image)
    asker.MergeFrom(tools)
    asker.command.extend((BUSYBOX, "sh", "-c", _OWNER_SCRIPT))
    asker.imagePullPolicy = pod.container.imagePullPolicy
    if pod.container.HasField("securityContext"):
        asker.securityContext.CopyFrom(pod.container.securityContext)
    return [asker, seeder]


def _has_rivals(pod: PodDraft) -> bool:
    """Return whether another pod may fill one of a service's volumes at the same time."""
    compilation = pod.compilation
    own = [compilation.volumes[mount.volume] for mount in pod.service.mounts if mount.volume]
    classes = (placement.shared_class(volume, compilation.facts) for volume in own)
    if descriptions.replicas_of(pod.service) > 1 or replicated.CLASS in classes:
        return True
    filled = {
        volume.name
        for volume in own
        if volume.origin != VolumeOrigin.FOLDER and not volume.HasField("hostPath")
    }
    others = (each for each in compilation.spec.services if each.name != pod.name)
    return any(mount.volume in filled for each in others for mount in each.mounts)
