"""Describe a service's volumes, secrets and configs. `binds` describes its bind mounts.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import ApplicationVolume, ServiceMount
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import volume_options
from holdfast.api.objects.pods.volume_options import VolumeOptions
from holdfast.api.values import quantity
from holdfast.applications.compose import binds, placeholders, short_forms, support
from holdfast.applications.compose.errors import located
from holdfast.applications.compose.loader import COPY_BYTES_MAX
from holdfast.applications.compose.projects import OWNER
from holdfast.applications.compose.sections import EXTENSION
from holdfast.applications.compose.variables import InterpolatedText
from holdfast.applications.model import names, templates
from holdfast.applications.model.descriptions import VolumeOrigin
from holdfast.system.packages.outside_programs import RUNTIME_SOCKETS

if TYPE_CHECKING:
    from holdfast.applications.compose.reading import ProjectReading, ServiceReading, Tree

_SHARED_MEMORY = "/dev/shm"  # noqa: S108
_TMPFS = VolumeOptions(flags=frozenset(volume_options.FLAGS))
"""Docker's defaults."""
_ENGINE_SOCKETS = ("docker.sock", "docker.sock.raw", "podman.sock", *RUNTIME_SOCKETS)
_OTHER_STORAGE = (
    "this storage cannot be mounted, so its files would go elsewhere. Mount it on the node and use"
    " a bind mount, or create a claim for it and declare the volume as external"
)


def describe(service: ServiceReading, bind_mounts: binds.BindMounts) -> None:
    """Add the mounts of a service, and the volumes and files that they refer to."""
    _describe_sources(service)
    for mount in service.reading.project.mounts_of(service.name):
        if not posixpath.isabs(target := mount["target"]):
            service.refuse("volumes", f'the target "{target}" must be an absolute path')
        elif (bind := binds.bind_of(service.reading.project, service.name, mount)) is None:
            _describe_entry(service, mount)
        elif is_engine_socket(bind.source):
            service.refuse("volumes", f"{bind.source} {support.DOCKER_SOCKET}")
        else:
            bind_mounts.describe(service, bind)
    for entry in filter(None, service.model.get("tmpfs", ())):
        _mount_tmpfs(service, entry)
    # As in Docker, a mount at this path replaces the default one, whose size this is.
    if "shm_size" in service.model and all(m.path != _SHARED_MEMORY for m in service.spec.mounts):
        _mount_memory(service, _SHARED_MEMORY, service.model["shm_size"], _TMPFS)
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


def _describe_sources(service: ServiceReading) -> None:
    """Name the services whose images' volumes it shares. Only a release knows those."""
    for entry in service.model.get("volumes_from", ()):
        if entry.startswith("container:"):
            service.refuse("volumes_from", "name a service, or mount an external volume instead")
        elif entry.partition(":")[2] not in ("", "ro", "rw"):
            service.refuse("volumes_from", f'"{entry}" must be SERVICE, SERVICE:ro or SERVICE:rw')
    for name, is_read_only in service.reading.project.volume_sources(service.name):
        service.spec.volumesFrom.add(name=name, readOnly=is_read_only or None)


def _describe_entry(service: ServiceReading, mount: Tree) -> None:
    target = mount["target"]
    match mount["type"]:
        case "volume" if "source" in mount:
            _mount_named(service, mount)
        case "volume":
            _mount_anonymous(service, mount)
        case "tmpfs":
            settings = mount.get("tmpfs", {})
            options = _TMPFS._replace(mode=settings.get("mode", 0) & 0o7777 or None)
            _mount_memory(service, target, settings.get("size"), options)
        case "image":
            source = core.VolumeSource(image=core.ImageVolumeSource(reference=mount["source"]))
            sub_path = mount.get("image", {}).get("subpath")
            service.add_mount(ServiceMount(path=target, source=source, subPath=sub_path))
        case other:
            reason = f"the type {other} cannot be mounted, so use a volume or a bind mount"
            service.refuse("volumes", f"at {target}, {reason}")


def _mount_memory(
    service: ServiceReading, target: str, size: str | None, options: VolumeOptions
) -> None:
    mount = ServiceMount(path=target, scratch=core.EmptyDirVolumeSource(medium="Memory"))
    if text := str(options):
        mount.options = text
    if size and size not in ("0", "-1"):
        mount.scratch.sizeLimit.string = quantity.canonical(size)
    service.add_mount(mount)


def _mount_tmpfs(service: ServiceReading, entry: str) -> None:
    target, _, given = entry.partition(":")
    size, flags, settings = None, {*volume_options.FLAGS}, []
    with located(f"{service.reading.project.source}: services.{service.name}.tmpfs"):
        for option in filter(None, given.split(",")):
            if option.startswith("size=") and "%" not in option:
                size = str(short_forms.size_bytes(option.removeprefix("size=")))
            elif f"no{option}" in volume_options.FLAGS:
                flags.discard(f"no{option}")
            elif option in volume_options.FLAGS:
                flags.add(option)
            elif option.startswith(("uid=", "gid=", "mode=")):
                settings.append(option)
            elif option == "ro":
                service.refuse("tmpfs", f"{target} cannot be read-only; remove the option ro")
            elif option not in ("rw", "defaults"):
                service.warn("tmpfs", f'the option "{option}" of {target} is ignored')
        options = volume_options.parse(",".join((*settings, *flags)))
    _mount_memory(service, posixpath.join("/", target), size, options)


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
    owner = mount.get(OWNER, service.name)
    if project.replicas(owner) <= 1:
        name = names.anonymous_volume(project.name, owner, result.path)
        volume = ApplicationVolume(name=name, origin=VolumeOrigin.ANONYMOUS, owner=owner)
        result.volume = service.reading.add_volume(f"services.{owner}.volumes", volume)
    else:  # Each replica has its own.
        _check_disposable(service, result.path)
        result.scratch.SetInParent()
        if owner != service.name:
            reason = f"each replica of {owner} has its own {result.path}; give that volume a name"
            service.refuse("volumes_from", reason)
    service.add_mount(result)


def _check_disposable(service: ServiceReading, target: str) -> None:
    """Refuse a new anonymous volume that goes with its pod, unless it is not meant for data.

    One inside a bind mount only keeps the image's files visible, such as node_modules.
    """
    mounts = service.reading.project.mounts_of(service.name)
    bound = (each["target"] for each in mounts if each["type"] == "bind")
    earlier = service.earlier_mount(target)
    runs_so = earlier.HasField("scratch") and not earlier.scratch.medium
    if not (runs_so or any(target.startswith(f"{each}/") for each in bound)):
        reason = "with several replicas, each release would erase the anonymous volume"
        service.refuse("volumes", f"{reason} {target}; give it a name, or use tmpfs")


def _mount_named(service: ServiceReading, mount: Tree) -> None:
    reading, key, result = service.reading, mount["source"], _volume_mount(mount)
    declared, options_key = reading.project.model["volumes"][key], f"volumes.{key}.driver_opts"
    name, volume = placeholders.volume_for(service, key)
    driver = declared.get("driver_opts", {})
    flags = dict(flag.partition("=")[::2] for flag in driver.get("o", "").split(","))
    if declared.get("driver", "local") != "local":
        reading.refuse(f"volumes.{key}.driver", _OTHER_STORAGE)
    if declared.get("external"):
        volume.external = True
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
    if use := declared.get(EXTENSION, {}).get("use"):
        volume.use = use.capitalize()
    result.volume = reading.add_volume(f'the volume "{name}"', volume)
    service.add_mount(result)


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


def _mount_file(service: ServiceReading, section: str, mount: Tree) -> None:
    reading, key, is_secret = service.reading, mount["source"], section == "secrets"
    declared = reading.project.model[section][key]
    name, file_key = names.object_name(declared["name"]), f"{section}/{names.file_key(key)}"
    mode = int(mount.get("mode", "0444"), 8) & 0o777
    target = posixpath.join("/run/secrets" if is_secret else "/", str(mount.get("target", key)))
    result = ServiceMount(path=target, readOnly=True)
    owner = ",".join(
        f"{each}={mount[each]}" for each in ("uid", "gid") if mount.get(each, "0") != "0"
    )
    earlier = service.earlier_mount(target)
    if "file" in declared:
        is_same = [each.key for each in earlier.files] == [file_key]
        if earlier.exact or not is_same:
            result.exact = True
        elif owner:
            reason = f'root stays the owner of "{key}", and all can read it, as in its running pods'
            service.warn(section, f"{reason}. To apply uid and gid, give it another name")
            owner, mode = "", mode | 0o444
    if owner:
        with located(f"{reading.project.source}: services.{service.name}.{section}"):
            result.options = str(volume_options.parse(owner, is_tmpfs=False))
    if declared.get("external"):
        # The key of an external object is its name in Compose, whatever the project is called.
        result.subPath = data_key = names.file_key(declared["name"])
        items = [core.KeyToPath(key=data_key, path=data_key, mode=mode)]
        if is_secret:
            result.source.secret.CopyFrom(core.SecretVolumeSource(secretName=name, items=items))
        else:
            result.source.configMap.localObjectReference.name = name
            result.source.configMap.items.extend(items)
        service.add_mount(result)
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
    file = result.files.add(key=file_key, mode=mode)
    service.values.files[file.key] = content
    _keep_template(service, file.key, declared)
    service.add_mount(result)


def _keep_template(service: ServiceReading, key: str, declared: Tree) -> None:
    """Let a file that is made of variables change with those that are stored."""
    text, references = declared.get("content"), service.values.references
    if name := declared.get("environment"):
        if not templates.is_single_reference(template := f"${{{name}}}"):
            return
        text = InterpolatedText.of(template, service.reading.project.environment)
    if "file" in declared or not isinstance(text, InterpolatedText) or text.template is None:
        return
    used = {name: templates.to_bytes(value) for name, value in text.values.items()}
    if all(references.get(name, value) == value for name, value in used.items()):
        references.update(used)
        service.values.fileTemplates[key] = templates.to_bytes(text.template)
