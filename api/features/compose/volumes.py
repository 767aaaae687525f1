"""Convert a service's volumes, bind mounts, secrets and configs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import json
import posixpath
import re

from holdfast.api import quantity
from holdfast.api.features.compose import names, sharing, short_forms, support
from holdfast.api.features.compose.context import ComposeConversion, PodDraft, Tree, compact
from holdfast.api.features.compose.errors import invalid, located
from holdfast.api.features.compose.loader import COPY_BYTES_MAX, BoundFile
from holdfast.api.outside_programs import RUNTIME_SOCKETS

CLAIM_SIZE = "1Gi"
"""The size of a new volume without `driver_opts.size`."""
TOOLS_DIRECTORY = "/.compose/tools"
_SHARED_MEMORY = "/dev/shm"  # noqa: S108
_ENGINE_SOCKETS = ("docker.sock", "docker.sock.raw", "podman.sock", *RUNTIME_SOCKETS)
_PRIVATE_PATH = re.compile(r"\.(env|key)\b|secret|passw|credential|token", re.IGNORECASE)
_SCRATCH_NAMES = {"cache", ".cache", "log", "logs", "node_modules", "run", "temp", "tmp"}
_OTHER_STORAGE = (
    "this storage cannot be mounted, so its files would go elsewhere. Mount it on the node and use"
    " a bind mount, or create a claim for it and declare the volume as external"
)
_PROPAGATIONS = {"shared": "Bidirectional", "slave": "HostToContainer"}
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


def convert(pod: PodDraft) -> None:
    """Add the volumes and mounts of a service, and the objects that they refer to."""
    if filled := mount_volumes(pod):
        _fill_from_image(pod, filled)
    for entry in filter(None, pod.service.get("tmpfs", ())):
        _mount_tmpfs(pod, entry)
    if "shm_size" in pod.service:
        _mount_memory(pod, _SHARED_MEMORY, pod.service["shm_size"])
    for mount in pod.service.get("secrets", ()):
        _mount_file(pod, "secrets", mount)
    for mount in pod.service.get("configs", ()):
        _mount_file(pod, "configs", mount)


def mount_volumes(pod: PodDraft) -> list[Tree]:
    """Add a service's `volumes`, and return the mounts that its image fills."""
    filled = []
    for mount in pod.service.get("volumes", ()):
        if not posixpath.isabs(mount["target"]):
            key = f"{pod.conversion.project.source}: services.{pod.name}.volumes"
            raise invalid(key, f'the target "{mount["target"]}" must be an absolute path')
        match mount["type"]:
            case "volume":
                volume_mount = _mount_volume(pod, mount)
                if volume_mount and not mount.get("volume", {}).get("nocopy"):
                    filled.append(volume_mount)
            case "bind":
                _mount_bind(pod, mount)
            case "tmpfs":
                _mount_memory(pod, mount["target"], mount.get("tmpfs", {}).get("size"))
            case "image":
                source = {"image": {"reference": mount["source"]}}
                _mount(pod, source, mount["target"], subPath=mount.get("image", {}).get("subpath"))
            case other:
                reason = f"the type {other} cannot be mounted, so use a volume or a bind mount"
                pod.refuse("volumes", f"at {mount['target']}, {reason}")
    return filled


def is_engine_socket(path: str) -> bool:
    """Return whether a path is the socket of Docker or of another container engine."""
    return posixpath.basename(posixpath.normpath(path)) in _ENGINE_SOCKETS


def is_scratch(path: str) -> bool:
    """Return whether a container's path is, by its name, for files that may be lost."""
    return not _SCRATCH_NAMES.isdisjoint(path.split("/"))


def tools_container(image: str) -> Tree:
    """Return an init container that copies a static busybox into the pod's volume "tools"."""
    return {
        "name": "compose-tools",
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["/bin/busybox", "cp", "/bin/busybox", TOOLS_DIRECTORY],
        "volumeMounts": [{"name": "tools", "mountPath": TOOLS_DIRECTORY}],
    }


def _mount(pod: PodDraft, source: Tree, target: str, **options: object) -> Tree:
    """Mount a volume source at `target`, and return the mount."""
    volumes = pod.spec.setdefault("volumes", [])
    # A pod may name a claim only once, but each emptyDir is a volume of its own.
    name = "v-" + names.digest(target if "emptyDir" in source else json.dumps(source))
    if all(volume["name"] != name for volume in volumes):
        volumes.append({"name": name, **source})
    mount = compact({"name": name, "mountPath": target, **options})
    earlier = pod.container.get("volumeMounts", [])
    kept = [other for other in earlier if other["mountPath"] != target]
    if len(kept) < len(earlier) and mount not in earlier:
        pod.warn("volumes", f"{target} has several mounts, and only one of them is used")
    pod.container["volumeMounts"] = [*kept, mount]
    return mount


def _mount_memory(pod: PodDraft, target: str, size: str | None) -> None:
    if any(mount["mountPath"] == target for mount in pod.container.get("volumeMounts", ())):
        pod.warn("volumes", f"{target} has a mount already, so it gets no tmpfs")
        return
    limit = None if size in ("0", "-1") else size
    _mount(pod, {"emptyDir": compact({"medium": "Memory", "sizeLimit": limit})}, target)


def _mount_tmpfs(pod: PodDraft, entry: str) -> None:
    target, _, options = entry.partition(":")
    size = None
    for option in filter(None, options.split(",")):
        if option.startswith("size=") and "%" not in option:
            with located(f"{pod.conversion.project.source}: services.{pod.name}.tmpfs"):
                size = str(short_forms.size_bytes(option.removeprefix("size=")))
        elif option not in ("rw", "exec"):
            pod.warn("tmpfs", f'the option "{option}" of {target} is ignored')
    _mount_memory(pod, target, size)


def _claim(
    pod: PodDraft, mount: Tree, origin: str, name: str, service: str = "", size: str = ""
) -> Tree:
    sizes = pod.conversion.options.claim_sizes
    shared_class = sharing.shared_class(pod.conversion, name, mount)
    if not shared_class and sharing.is_requested(pod.conversion, mount):
        cause = "it exists already" if name in sizes else "there are no replicated volumes"
        pod.conversion.warn(origin, f"it stays on one node, because {cause}")
    if shared_class and not size and name not in sizes:
        size = sharing.SIZE
        reason = f"it is shared, so it becomes a replicated volume that holds at most {size}"
        pod.conversion.warn(origin, reason)
    size = size or sizes.get(name, CLAIM_SIZE)
    spec: Tree = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    if shared_class:
        spec |= {"accessModes": ["ReadWriteMany"], "storageClassName": shared_class}
    pod.conversion.add(origin, "PersistentVolumeClaim", name, {"spec": spec}, service)
    pod.is_exclusive = True
    return {"persistentVolumeClaim": {"claimName": name}}


def _declared_size(conversion: ComposeConversion, key: str, claim_name: str, text: str) -> str:
    """Return the request for a volume's `driver_opts.size`. An existing claim never shrinks."""
    option = f"volumes.{key}.driver_opts.size"
    with located(f"{conversion.project.source}: {option}"):
        if (size_bytes := short_forms.size_bytes(text)) <= 0:
            raise ValueError(f'"{text}" is not a size above zero')
    current = conversion.options.claim_sizes.get(claim_name, "0")
    if size_bytes < quantity.to_int(current):
        conversion.warn(option, f"ignored: the volume has {current}, and cannot shrink")
        return current
    return quantity.canonical(f"{-(-size_bytes // 1024)}Ki")


def _mount_volume(pod: PodDraft, mount: Tree) -> Tree | None:
    """Mount a named or anonymous volume. Return the mount if the image fills it when empty."""
    project, target, key = pod.conversion.project, mount["target"], mount.get("source")
    options = {
        "readOnly": mount.get("read_only"),
        "subPath": mount.get("volume", {}).get("subpath"),
    }
    if key is None:
        if pod.replicas > 1:  # Each replica has its own.
            _check_disposable(pod, target)
            return _mount(pod, {"emptyDir": {}}, target, **options)
        name = names.object_name(project.name, pod.name, names.digest(target))
        claim = _claim(pod, mount, f"services.{pod.name}.volumes", name, pod.name)
        return _mount(pod, claim, target, **options)
    volume = project.model["volumes"][key]
    name, driver = names.object_name(volume["name"]), volume.get("driver_opts", {})
    flags = dict(flag.partition("=")[::2] for flag in driver.get("o", "").split(","))
    is_read_only, options_key = (
        "ro" in flags or mount.get("read_only"),
        f"volumes.{key}.driver_opts",
    )
    pod.is_exclusive = True
    if volume.get("driver", "local") != "local":
        pod.conversion.refuse(f"volumes.{key}.driver", _OTHER_STORAGE)
    if volume.get("external"):
        source: Tree = {"persistentVolumeClaim": {"claimName": name}}
    elif "bind" in flags and "device" in driver:
        _mount_bind(pod, mount | {"source": driver["device"], "read_only": is_read_only})
        return None
    elif driver.get("type") in ("nfs", "nfs4") and flags.get("addr") and "device" in driver:
        if flags.get("sec", "sys") != "sys" or "xprtsec" in flags:
            pod.conversion.refuse(options_key, f"sec and xprtsec cannot be set: {_OTHER_STORAGE}")
        elif flags.keys() - {"addr", "ro", "rw"}:
            pod.conversion.warn(options_key, "options other than addr and ro are ignored")
        nfs = {"server": flags["addr"], "path": driver["device"].rpartition(":")[2]}
        _mount(pod, {"nfs": nfs}, target, **options | {"readOnly": is_read_only})
        return None
    else:
        if "device" in driver and driver.get("type") != "tmpfs":
            pod.conversion.refuse(options_key, _OTHER_STORAGE)
        elif driver.keys() - {"size"}:
            pod.conversion.warn(options_key, "ignored: only bind, nfs and size work")
        size = _declared_size(pod.conversion, key, name, driver["size"]) if "size" in driver else ""
        source = _claim(pod, mount, f'the volume "{volume["name"]}"', name, size=size)
    return _mount(pod, source, target, **options)


def _check_disposable(pod: PodDraft, target: str) -> None:
    """Refuse an anonymous volume that goes with its pod, unless it is not meant for data.

    One inside a bind mount only keeps the image's files visible, such as node_modules.
    """
    binds = (each["target"] for each in pod.service["volumes"] if each["type"] == "bind")
    if not (is_scratch(target) or any(target.startswith(f"{each}/") for each in binds)):
        reason = "with several replicas, each release would erase the anonymous volume"
        pod.refuse("volumes", f"{reason} {target}; give it a name, or use tmpfs")


def _fill_from_image(pod: PodDraft, mounts: list[Tree]) -> None:
    """Copy the image's files, owner and mode into each empty volume, as Docker does."""
    tools_image = pod.conversion.options.tools_image
    arguments, volume_mounts = [], []
    for index, mount in enumerate(mounts):
        path = f"/.compose/volumes/{index}"
        arguments += [mount["mountPath"], path]
        volume_mounts.append(compact(mount | {"mountPath": path, "readOnly": False}))
    claims = (
        item.get("persistentVolumeClaim", {}).get("claimName") for item in pod.spec["volumes"]
    )
    is_shared = any(sharing.is_on_all_nodes(pod.conversion, name) for name in claims if name)
    script = _SHARED_FILL_SCRIPT if is_shared or sharing.has_rivals(pod) else _FILL_SCRIPT
    container = {
        "name": "compose-volumes",
        "image": pod.container["image"],
        "imagePullPolicy": pod.container["imagePullPolicy"],
        "command": ["sh", "-c", script, "sh", *arguments],
        "securityContext": {"runAsUser": 0, "runAsGroup": 0},
        "volumeMounts": volume_mounts,
    }
    pod.spec["initContainers"] = [container]
    if tools_image:
        busybox = f"{TOOLS_DIRECTORY}/busybox"
        container["command"].insert(0, busybox)
        container["env"] = [{"name": "TOOLS", "value": busybox}]
        volume_mounts.append({"name": "tools", "mountPath": TOOLS_DIRECTORY})
        pod.spec["volumes"].append({"name": "tools", "emptyDir": {}})
        pod.spec["initContainers"].insert(0, tools_container(tools_image))
    for init_container in pod.spec["initContainers"]:  # A quota may require them of all containers.
        init_container |= compact({"resources": pod.container.get("resources")})


def _mount_bind(pod: PodDraft, mount: Tree) -> None:
    conversion, source = pod.conversion, posixpath.normpath(mount["source"])
    mount, target = mount | {"source": source}, mount["target"]
    is_read_only, bind = mount.get("read_only"), mount.get("bind", {})
    if is_engine_socket(source):
        pod.refuse("volumes", f"{source} {support.DOCKER_SOCKET}")
        return
    creates = bind.get("create_host_path", True) and not conversion.files.is_file(source)
    options, relative = conversion.options, posixpath.relpath(source, conversion.project.directory)
    name = names.object_name(conversion.project.name, "bind", relative)
    is_inside = f"{source}/".startswith(conversion.project.directory.rstrip("/") + "/")
    # What an earlier release decided stays, because the service may have written there (I20).
    if is_inside and name in options.claim_sizes and options.keeps_bind_claims:
        if conversion.files.snapshot(source) != {}:
            pod.warn("volumes", f'the volume "{name}" still replaces {source}, and hides its files')
        _mount(pod, _claim(pod, mount, f"./{relative}", name), target, readOnly=is_read_only)
        return
    if not options.shares_files and (is_read_only or source not in options.host_paths):
        files = conversion.files.snapshot(source) if is_inside else None
        if files:
            _mount_copy(pod, mount, files)
            return
        if files is not None:
            pod.warn("volumes", f'{source} has no files, so the volume "{name}" replaces it')
            _mount(pod, _claim(pod, mount, f"./{relative}", name), target, readOnly=is_read_only)
            return
        reason = "is too large or has special files" if is_inside else "is outside the project"
        pod.warn("volumes", f"{source} {reason}, so the node's own {source} is mounted")
        creates = creates and not is_inside  # An empty directory would hide the missing files.
    host_path = {"path": source, "type": "DirectoryOrCreate" if creates else ""}
    _mount_host_path(pod, mount, compact(host_path))


def _mount_host_path(pod: PodDraft, mount: Tree, host_path: Tree) -> None:
    target, is_read_only = mount["target"], mount.get("read_only")
    propagation = _PROPAGATIONS.get(mount.get("bind", {}).get("propagation", "").removeprefix("r"))
    if propagation == "Bidirectional" and not pod.service.get("privileged"):
        pod.warn("volumes", f"mounts below {target} reach the host only if privileged is set")
        propagation = "HostToContainer"
    pod.is_exclusive |= not is_read_only
    volume = {"hostPath": host_path}
    _mount(pod, volume, target, readOnly=is_read_only, mountPropagation=propagation)


def _mount_copy(pod: PodDraft, mount: Tree, files: dict[str, BoundFile]) -> None:
    """Mount a copy of a small file or directory."""
    source, target = mount["source"], mount["target"]
    if not mount.get("read_only"):
        pod.warn("volumes", f"{source} is copied into the cluster, and is read-only there")
    single_name = posixpath.basename(source) if "" in files else None
    files = {path or posixpath.basename(source): file for path, file in sorted(files.items())}
    for other in pod.service["volumes"]:  # A mount point cannot be created in a read-only volume.
        below = other["target"].removeprefix(f"{target}/")
        if below != other["target"] and not any(
            f"{path}/".startswith(f"{below}/") for path in files
        ):
            is_file = other["type"] == "bind" and pod.conversion.files.is_file(other["source"])
            files[below if is_file else f"{below}/.keep"] = BoundFile(b"", is_executable=False)
    keys = {path: _data_key(path) for path in files}
    directory = posixpath.relpath(source, pod.conversion.project.directory)
    is_secret = any(
        b"PRIVATE KEY" in file.data or _PRIVATE_PATH.search(f"{directory}/{path}")
        for path, file in files.items()
    )
    name = names.object_name(pod.name, "files", names.digest(target))
    data = {keys[path]: file.data for path, file in files.items()}
    body = _data_fields(data, is_secret=is_secret)
    kind = "Secret" if is_secret else "ConfigMap"
    pod.conversion.add(f"services.{pod.name}.volumes", kind, name, body, pod.name)
    items = [
        {"key": keys[path], "path": path, "mode": 0o755 if file.is_executable else 0o644}
        for path, file in files.items()
    ]
    volume = _file_volume(name, items, is_secret=is_secret)
    _mount(pod, volume, target, readOnly=True, subPath=single_name)


def _data_key(path: str) -> str:
    """Return a ConfigMap key for a path, which is the path itself if that is valid."""
    key = re.sub(r"[^\w.-]|^\.(?=\.|$)", "_", path, flags=re.ASCII)[-200:]
    return key if key == path else f"{names.digest(path)}-{key}"


def _data_fields(data: dict[str, bytes], *, is_secret: bool) -> Tree:
    fields: Tree = {"data": {}, "binaryData": {}}
    for key, content in data.items():
        text = content.decode(errors="replace")
        # Text with many escapes would outgrow its base64 form in the last-applied annotation.
        is_compact = len(json.dumps(text)) <= len(content) * 4 // 3 + 64
        if not is_secret and is_compact and text.encode() == content and "\0" not in text:
            fields["data"][key] = text
        else:
            fields["data" if is_secret else "binaryData"][key] = base64.b64encode(content).decode()
    return compact(fields)


def _file_volume(name: str, items: list[Tree], *, is_secret: bool) -> Tree:
    if is_secret:
        return {"secret": {"secretName": name, "items": items}}
    return {"configMap": {"name": name, "items": items}}


def _mount_file(pod: PodDraft, section: str, mount: Tree) -> None:
    conversion, key, is_secret = pod.conversion, mount["source"], section == "secrets"
    declared = conversion.project.model[section][key]
    name = names.object_name(declared["name"])
    # The key of an external object is its name in Compose, which does not depend on the project.
    data_key = _data_key(declared["name"] if declared.get("external") else key)
    if not declared.get("external"):
        with located(f"{conversion.project.source}: {section}.{key}"):
            content = content_of(conversion, declared)
            if len(content) > COPY_BYTES_MAX:
                reason = "create it with `holdfast create`, and declare it as external"
                raise ValueError(f"it is larger than {COPY_BYTES_MAX >> 10} KiB; {reason}")
        body = _data_fields({data_key: content}, is_secret=is_secret)
        conversion.add(f"{section}.{key}", "Secret" if is_secret else "ConfigMap", name, body)
    mode = int(mount.get("mode", "0444"), 8) & 0o777
    if {mount.get("uid", "0"), mount.get("gid", "0")} != {"0"}:
        pod.warn(section, f'uid and gid of "{key}" are ignored: root owns it, and all can read it')
        mode |= 0o444
    volume = _file_volume(
        name, [{"key": data_key, "path": data_key, "mode": mode}], is_secret=is_secret
    )
    target = posixpath.join("/run/secrets" if is_secret else "/", str(mount.get("target", key)))
    _mount(pod, volume, target, readOnly=True, subPath=data_key)


def content_of(conversion: ComposeConversion, declared: Tree) -> bytes:
    """Return the contents of a secret or config. Raises ApiError or ValueError."""
    if "file" in declared:
        return conversion.files.read(declared["file"])
    if variable := declared.get("environment"):
        if variable not in conversion.project.environment:
            raise ValueError(f"the variable {variable} is not set")
        return conversion.project.environment[variable].encode(errors="surrogateescape")
    if "driver" in declared:
        raise ValueError("a driver cannot provide it; use file, environment or external")
    return str(declared.get("content", "")).encode()
