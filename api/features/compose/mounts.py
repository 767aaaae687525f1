"""Describe a service's volumes, bind mounts, secrets and configs.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
import re
from typing import TYPE_CHECKING

from holdfast.api import quantity
from holdfast.api.applications.v1.applications_pb2 import ApplicationVolume, ServiceMount
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.applications import descriptions, names
from holdfast.api.features.applications.descriptions import VolumeOrigin
from holdfast.api.features.compose import short_forms, support
from holdfast.api.features.compose.errors import located
from holdfast.api.features.compose.loader import COPY_BYTES_MAX, BoundFile
from holdfast.api.features.compose.schema import EXTENSION
from holdfast.api.messages import remove_where
from holdfast.api.outside_programs import RUNTIME_SOCKETS

if TYPE_CHECKING:
    from holdfast.api.features.compose.reading import ProjectReading, ServiceReading, Tree

_SHARED_MEMORY = "/dev/shm"  # noqa: S108
_ENGINE_SOCKETS = ("docker.sock", "docker.sock.raw", "podman.sock", *RUNTIME_SOCKETS)
_PRIVATE_PATH = re.compile(r"\.(env|key)\b|secret|passw|credential|token", re.IGNORECASE)
_OTHER_STORAGE = (
    "this storage cannot be mounted, so its files would go elsewhere. Mount it on the node and use"
    " a bind mount, or create a claim for it and declare the volume as external"
)
_PROPAGATIONS = {"shared": "Bidirectional", "slave": "HostToContainer"}


def describe(service: ServiceReading) -> None:
    """Add the mounts of a service, and the volumes and files that they refer to."""
    for mount in service.model.get("volumes", ()):
        _describe_entry(service, mount)
    for entry in filter(None, service.model.get("tmpfs", ())):
        _mount_tmpfs(service, entry)
    if "shm_size" in service.model:
        _mount_memory(service, _SHARED_MEMORY, service.model["shm_size"])
    for section in ("secrets", "configs"):
        for mount in service.model.get(section, ()):
            _mount_file(service, section, mount)


def is_engine_socket(path: str) -> bool:
    """Return whether a path is the socket of Docker or of another container engine."""
    return posixpath.basename(posixpath.normpath(path)) in _ENGINE_SOCKETS


def content_of(reading: ProjectReading, declared: Tree) -> bytes:
    """Return the contents of a secret or config. Raises ApiError or ValueError."""
    if "file" in declared:
        return reading.files.read(declared["file"])
    if variable := declared.get("environment"):
        if variable not in reading.project.environment:
            raise ValueError(f"the variable {variable} is not set")
        return reading.project.environment[variable].encode(errors="surrogateescape")
    if "driver" in declared:
        raise ValueError("a driver cannot provide it; use file, environment or external")
    return str(declared.get("content", "")).encode(errors="surrogateescape")


def _describe_entry(service: ServiceReading, mount: Tree) -> None:
    target = mount["target"]
    match mount["type"]:
        case _ if not posixpath.isabs(target):
            service.refuse("volumes", f'the target "{target}" must be an absolute path')
        case "volume" if "source" in mount:
            _mount_named(service, mount)
        case "volume":
            _mount_anonymous(service, mount)
        case "bind":
            _mount_bind(service, mount)
        case "tmpfs":
            _mount_memory(service, target, mount.get("tmpfs", {}).get("size"))
        case "image":
            source = core.VolumeSource(image=core.ImageVolumeSource(reference=mount["source"]))
            sub_path = mount.get("image", {}).get("subpath")
            _add(service, ServiceMount(path=target, source=source, subPath=sub_path))
        case other:
            reason = f"the type {other} cannot be mounted, so use a volume or a bind mount"
            service.refuse("volumes", f"at {target}, {reason}")


def _add(service: ServiceReading, mount: ServiceMount) -> None:
    """Add a mount, in place of an earlier one at its path."""
    mounts = service.spec.mounts
    if any(other.path == mount.path and other != mount for other in mounts):
        service.warn("volumes", f"{mount.path} has several mounts, and only one of them is used")
    remove_where(mounts, lambda other: other.path == mount.path)
    mounts.append(mount)


def _declare(reading: ProjectReading, origin: str, volume: ApplicationVolume) -> str:
    """Add a volume, unless the key `origin` has added it before, and return its name."""
    reading.take_name(origin, ("volume", volume.name))
    if all(other.name != volume.name for other in reading.spec.volumes):
        reading.spec.volumes.append(volume)
    return volume.name


def _mount_memory(service: ServiceReading, target: str, size: str | None) -> None:
    if any(mount.path == target for mount in service.spec.mounts):
        service.warn("volumes", f"{target} has a mount already, so it gets no tmpfs")
        return
    mount = ServiceMount(path=target, scratch=core.EmptyDirVolumeSource(medium="Memory"))
    if size and size not in ("0", "-1"):
        mount.scratch.sizeLimit.string = quantity.canonical(size)
    _add(service, mount)


def _mount_tmpfs(service: ServiceReading, entry: str) -> None:
    target, _, options = entry.partition(":")
    size = None
    for option in filter(None, options.split(",")):
        if option.startswith("size=") and "%" not in option:
            with located(f"{service.reading.project.source}: services.{service.name}.tmpfs"):
                size = str(short_forms.size_bytes(option.removeprefix("size=")))
        elif option not in ("rw", "exec"):
            service.warn("tmpfs", f'the option "{option}" of {target} is ignored')
    _mount_memory(service, posixpath.join("/", target), size)


def _volume_mount(mount: Tree) -> ServiceMount:
    options = mount.get("volume", {})
    return ServiceMount(
        path=mount["target"],
        readOnly=mount.get("read_only"),
        subPath=options.get("subpath"),
        noCopy=options.get("nocopy"),
    )


def _mount_anonymous(service: ServiceReading, mount: Tree) -> None:
    project, result = service.reading.project, _volume_mount(mount)
    if project.replicas(service.name) > 1:  # Each replica has its own.
        _check_disposable(service, result.path)
        result.scratch.SetInParent()
    else:
        name = names.anonymous_volume(project.name, service.name, result.path)
        volume = ApplicationVolume(name=name, origin=VolumeOrigin.ANONYMOUS, owner=service.name)
        result.volume = _declare(service.reading, f"services.{service.name}.volumes", volume)
    _add(service, result)


def _check_disposable(service: ServiceReading, target: str) -> None:
    """Refuse an anonymous volume that goes with its pod, unless it is not meant for data.

    One inside a bind mount only keeps the image's files visible, such as node_modules.
    """
    binds = (each["target"] for each in service.model["volumes"] if each["type"] == "bind")
    if not (descriptions.is_scratch(target) or any(target.startswith(f"{b}/") for b in binds)):
        reason = "with several replicas, each release would erase the anonymous volume"
        service.refuse("volumes", f"{reason} {target}; give it a name, or use tmpfs")


def _mount_named(service: ServiceReading, mount: Tree) -> None:
    reading, key, result = service.reading, mount["source"], _volume_mount(mount)
    declared, options_key = reading.project.model["volumes"][key], f"volumes.{key}.driver_opts"
    volume = ApplicationVolume(name=names.object_name(declared["name"]))
    driver = declared.get("driver_opts", {})
    flags = dict(flag.partition("=")[::2] for flag in driver.get("o", "").split(","))
    if declared.get("driver", "local") != "local":
        reading.refuse(f"volumes.{key}.driver", _OTHER_STORAGE)
    if declared.get("external"):
        volume.external = True
    elif "bind" in flags and "device" in driver:
        is_read_only = "ro" in flags or mount.get("read_only")
        _mount_bind(service, mount | {"source": driver["device"], "read_only": is_read_only})
        return
    elif driver.get("type") in ("nfs", "nfs4") and flags.get("addr") and "device" in driver:
        if flags.get("sec", "sys") != "sys" or "xprtsec" in flags:
            reading.refuse(options_key, f"sec and xprtsec cannot be set: {_OTHER_STORAGE}")
        elif flags.keys() - {"addr", "ro", "rw"}:
            reading.warn(options_key, "options other than addr and ro are ignored")
        volume.nfs.server, volume.nfs.path = flags["addr"], driver["device"].rpartition(":")[2]
        if "ro" in flags:
            result.readOnly = True
    else:
        _describe_claim(reading, key, volume)
    result.volume = _declare(reading, f'the volume "{declared["name"]}"', volume)
    _add(service, result)


def _describe_claim(reading: ProjectReading, key: str, volume: ApplicationVolume) -> None:
    declared, options_key = reading.project.model["volumes"][key], f"volumes.{key}.driver_opts"
    driver = declared.get("driver_opts", {})
    if "device" in driver and driver.get("type") != "tmpfs":
        reading.refuse(options_key, _OTHER_STORAGE)
    elif driver.keys() - {"size"}:
        reading.warn(options_key, "ignored: only bind, nfs and size work")
    if "size" in driver:
        with located(f"{reading.project.source}: {options_key}.size"):
            if (size_bytes := short_forms.size_bytes(driver["size"])) <= 0:
                raise ValueError(f'"{driver["size"]}" is not a size above zero')
        volume.size = quantity.canonical(f"{-(-size_bytes // 1024)}Ki")
    if declared.get(EXTENSION, {}).get("shared"):
        volume.shared = True


def _mount_bind(service: ServiceReading, mount: Tree) -> None:
    reading, source = service.reading, posixpath.normpath(mount["source"])
    mount, options, directory = (
        mount | {"source": source},
        reading.options,
        reading.project.directory,
    )
    if is_engine_socket(source):
        service.refuse("volumes", f"{source} {support.DOCKER_SOCKET}")
        return
    creates = mount.get("bind", {}).get("create_host_path", True)
    creates = creates and not reading.files.is_file(source)
    folder = posixpath.relpath(source, directory)
    name = names.object_name(reading.project.name, "bind", folder)
    is_inside = f"{source}/".startswith(directory.rstrip("/") + "/")
    # What an earlier release decided stays, because the service may have written there (I20).
    if is_inside and name in options.claims:
        if reading.files.snapshot(source) != {}:
            reason = f'the volume "{name}" still replaces {source}, and hides its files'
            service.warn("volumes", reason)
        _mount_folder(service, mount, name, folder)
        return
    if not options.shares_files and (mount.get("read_only") or source not in options.host_paths):
        files = reading.files.snapshot(source) if is_inside else None
        if files:
            _mount_copy(service, mount, files)
            return
        if files is not None:
            service.warn("volumes", f'{source} has no files, so the volume "{name}" replaces it')
            _mount_folder(service, mount, name, folder)
            return
        reason = "is too large or has special files" if is_inside else "is outside the project"
        service.warn("volumes", f"{source} {reason}, so the node's own {source} is mounted")
        creates = creates and not is_inside  # An empty directory would hide the missing files.
    path_type = "DirectoryOrCreate" if creates else None
    _mount_host_path(service, mount, core.HostPathVolumeSource(path=source, type=path_type))


def _mount_folder(service: ServiceReading, mount: Tree, name: str, folder: str) -> None:
    """Mount the claim that stands for a folder of the project."""
    volume = ApplicationVolume(name=name, origin=VolumeOrigin.FOLDER, folder=folder)
    result = ServiceMount(
        path=mount["target"], readOnly=mount.get("read_only") or None, noCopy=True
    )
    result.volume = _declare(service.reading, f"./{folder}", volume)
    _add(service, result)


def _mount_host_path(
    service: ServiceReading, mount: Tree, host_path: core.HostPathVolumeSource
) -> None:
    target = mount["target"]
    propagation = _PROPAGATIONS.get(mount.get("bind", {}).get("propagation", "").removeprefix("r"))
    if propagation == "Bidirectional" and not service.model.get("privileged"):
        service.warn("volumes", f"mounts below {target} reach the host only if privileged is set")
        propagation = "HostToContainer"
    volume = ApplicationVolume(name=names.host_volume(host_path.path), hostPath=host_path)
    is_read_only = mount.get("read_only") or None
    result = ServiceMount(path=target, readOnly=is_read_only, propagation=propagation)
    result.volume = _declare(service.reading, host_path.path, volume)
    _add(service, result)


def _mount_copy(service: ServiceReading, mount: Tree, files: dict[str, BoundFile]) -> None:
    """Mount a copy of a small file or directory."""
    reading, source, target = service.reading, mount["source"], mount["target"]
    if not mount.get("read_only"):
        service.warn("volumes", f"{source} is copied into the cluster, and is read-only there")
    files = dict(sorted(files.items()))
    # A mount point cannot be created in a read-only volume.
    for other in service.model["volumes"] if "" not in files else ():
        below = other["target"].removeprefix(f"{target}/")
        is_there = any(f"{path}/".startswith(f"{below}/") for path in files)
        if below != other["target"] and not is_there:
            is_file = other["type"] == "bind" and reading.files.is_file(other["source"])
            files[below if is_file else f"{below}/.keep"] = BoundFile(b"", is_executable=False)
    folder = posixpath.relpath(source, reading.project.directory)
    is_secret = any(
        b"PRIVATE KEY" in file.data or _PRIVATE_PATH.search(f"{folder}/{path}")
        for path, file in files.items()
    )
    result = ServiceMount(path=target, readOnly=True, plain=None if is_secret else True)
    for path, file in files.items():
        key = f"{names.digest(target)}/{names.file_key(path or posixpath.basename(source))}"
        result.files.add(path=path or None, key=key, mode=0o755 if file.is_executable else 0o644)
        service.values.files[key] = file.data
    _add(service, result)


def _mount_file(service: ServiceReading, section: str, mount: Tree) -> None:
    reading, key, is_secret = service.reading, mount["source"], section == "secrets"
    declared = reading.project.model[section][key]
    name = names.object_name(declared["name"])
    mode = int(mount.get("mode", "0444"), 8) & 0o777
    if {mount.get("uid", "0"), mount.get("gid", "0")} != {"0"}:
        reason = f'uid and gid of "{key}" are ignored: root owns it, and all can read it'
        service.warn(section, reason)
        mode |= 0o444
    target = posixpath.join("/run/secrets" if is_secret else "/", str(mount.get("target", key)))
    result = ServiceMount(path=target, readOnly=True)
    if declared.get("external"):
        # The key of an external object is its name in Compose, whatever the project is called.
        result.subPath = data_key = names.file_key(declared["name"])
        items = [core.KeyToPath(key=data_key, path=data_key, mode=mode)]
        if is_secret:
            result.source.secret.CopyFrom(core.SecretVolumeSource(secretName=name, items=items))
        else:
            result.source.configMap.localObjectReference.name = name
            result.source.configMap.items.extend(items)
        _add(service, result)
        return
    with located(f"{reading.project.source}: {section}.{key}"):
        content = content_of(reading, declared)
        if len(content) > COPY_BYTES_MAX:
            reason = "create it with `holdfast create`, and declare it as external"
            raise ValueError(f"it is larger than {COPY_BYTES_MAX >> 10} KiB; {reason}")
    if not is_secret:
        result.plain = True
        secrets = reading.project.model.get("secrets", {}).values()
        if any(names.object_name(each["name"]) == name for each in secrets):
            name = names.object_name(declared["name"], "config")
    reading.take_name(f"{section}.{key}", ("Secret", name))
    result.secretName = name
    file = result.files.add(key=f"{section}/{names.file_key(key)}", mode=mode)
    service.values.files[file.key] = content
    _add(service, result)
