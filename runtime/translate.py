"""Convert between Holdfast's runtime types and the messages of CRI and containerd.

Only the `cri` module of this package uses these functions.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from holdfast.api.containerd.v1 import events_pb2, tasks_pb2
from holdfast.api.cri.v1 import cri_pb2 as cri
from holdfast.runtime.interface import (
    LABEL_CONTAINER,
    USERNS_LENGTH,
    ContainerMount,
    ContainerResources,
    ContainerSecurity,
    ContainerSpec,
    ContainerState,
    MountPropagation,
    RuntimeContainer,
    RuntimeEvent,
    RuntimeEventKind,
    RuntimeImage,
    Sandbox,
    SandboxSpec,
)
from holdfast.runtime.specs import (
    RUNTIME_DEFAULT,
    ImageVolumeMount,
    ProfileKind,
    SecurityProfile,
    SelinuxLabel,
)

_STATES = {
    cri.CONTAINER_CREATED: ContainerState.CREATED,
    cri.CONTAINER_RUNNING: ContainerState.RUNNING,
    cri.CONTAINER_EXITED: ContainerState.EXITED,
}
_TaskEvent = tasks_pb2.TaskStart | tasks_pb2.TaskExit | tasks_pb2.TaskOOM
TOPICS: dict[str, tuple[RuntimeEventKind, type[_TaskEvent]]] = {
    "/tasks/start": (RuntimeEventKind.STARTED, tasks_pb2.TaskStart),
    "/tasks/exit": (RuntimeEventKind.EXITED, tasks_pb2.TaskExit),
    "/tasks/oom": (RuntimeEventKind.OOM, tasks_pb2.TaskOOM),
}
"""The containerd event topics that `from_containerd_event` handles."""
_PROPAGATIONS = {
    MountPropagation.PRIVATE: cri.PROPAGATION_PRIVATE,
    MountPropagation.HOST_TO_CONTAINER: cri.PROPAGATION_HOST_TO_CONTAINER,
    MountPropagation.BIDIRECTIONAL: cri.PROPAGATION_BIDIRECTIONAL,
}
# CRI leaves it to the client to mask these paths, or make them read-only, in ordinary containers.
_MASKED_PATHS = (
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/sys/firmware",
    "/sys/devices/virtual/powercap",
)
_READONLY_PATHS = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")
_PROFILES = {
    ProfileKind.RUNTIME_DEFAULT: cri.SecurityProfile.RuntimeDefault,
    ProfileKind.UNCONFINED: cri.SecurityProfile.Unconfined,
    ProfileKind.LOCALHOST: cri.SecurityProfile.Localhost,
}
# The legacy profile names, for runtimes without the `apparmor` field (containerd before 2).
_APPARMOR_NAMES = {
    ProfileKind.RUNTIME_DEFAULT: "runtime/default",
    ProfileKind.UNCONFINED: "unconfined",
    ProfileKind.LOCALHOST: "localhost/",
}


def _namespaces(spec: SandboxSpec, target: str = "") -> cri.NamespaceOption:
    """Return the namespace options of a sandbox or one of its containers.

    `target` is the container whose PID namespace is joined.
    """
    pid = cri.POD if spec.shared_pid else cri.CONTAINER
    option = cri.NamespaceOption(
        network=cri.NODE if spec.host_network else cri.POD,
        pid=cri.NODE if spec.host_pid else pid,
        ipc=cri.NODE if spec.host_ipc else cri.POD,
    )
    if target:
        option.pid, option.target_id = cri.TARGET, target
    if users := _id_mappings(spec):
        option.userns_options.CopyFrom(cri.UserNamespace(mode=cri.POD, uids=users, gids=users))
    return option


def _id_mappings(spec: SandboxSpec) -> list[cri.IDMapping]:
    """Return the ID mapping of a pod's user namespace, whose first host ID is `spec.users`."""
    return [cri.IDMapping(host_id=spec.users, length=USERNS_LENGTH)] if spec.users else []


def _profile(profile: SecurityProfile) -> cri.SecurityProfile:
    return cri.SecurityProfile(profile_type=_PROFILES[profile.kind], localhost_ref=profile.name)


def _label(label: SelinuxLabel | None) -> cri.SELinuxOption | None:
    return None if label is None else cri.SELinuxOption(**label._asdict())


def sandbox_config(spec: SandboxSpec) -> cri.PodSandboxConfig:
    """Return the sandbox config, which CRI requires for the sandbox and for each container."""
    config = cri.PodSandboxConfig(
        metadata=cri.PodSandboxMetadata(
            name=spec.name, uid=spec.uid, namespace=spec.namespace, attempt=spec.attempt
        ),
        # On the host network the UTS namespace is the host's, and runc refuses to set a name.
        hostname="" if spec.host_network else spec.hostname,
        log_directory=spec.log_directory,
        labels=spec.labels,
        annotations=spec.annotations,
    )
    if spec.dns is not None:
        dns = spec.dns
        config.dns_config.servers.extend(dns.servers)
        config.dns_config.searches.extend(dns.searches)
        config.dns_config.options.extend(dns.options)
    for port in spec.port_mappings:
        config.port_mappings.add(
            protocol=cri.Protocol.Value(port.protocol),
            container_port=port.container_port,
            host_port=port.host_port,
            host_ip=port.host_ip,
        )
    config.linux.cgroup_parent = spec.cgroup_parent
    config.linux.sysctls.update(spec.sysctls)
    context = cri.LinuxSandboxSecurityContext(
        namespace_options=_namespaces(spec),
        privileged=spec.privileged,
        selinux_options=_label(spec.selinux),
        # The sandbox only sleeps, so it does not need its containers' profiles.
        seccomp=_profile(RUNTIME_DEFAULT),
    )
    config.linux.security_context.CopyFrom(context)
    return config


def to_cri_resources(wanted: ContainerResources) -> cri.LinuxContainerResources:
    """Convert a container's cgroup settings."""
    return cri.LinuxContainerResources(
        cpu_shares=wanted.cpu_shares,
        cpu_quota=wanted.cpu_quota_us,
        cpu_period=wanted.cpu_period_us,
        memory_limit_in_bytes=wanted.memory_limit_bytes,
        oom_score_adj=wanted.oom_score_adj,
        unified={
            **({"memory.oom.group": "1"} if wanted.oom_group else {}),
            **({"memory.swap.max": "0"} if wanted.no_swap else {}),
        },
        hugepage_limits=[
            cri.HugepageLimit(page_size=_page_size(size), limit=limit)
            for size, limit in wanted.huge_pages
        ],
    )


def _page_size(size_bytes: int) -> str:
    """Format a page size as cgroup file names do: "64KB", "2MB" or "1GB"."""
    for shift, unit in ((30, "GB"), (20, "MB")):
        if size_bytes >> shift:
            return f"{size_bytes >> shift}{unit}"
    return f"{size_bytes >> 10}KB"


def _security(
    security: ContainerSecurity, sandbox: SandboxSpec, target: str
) -> cri.LinuxContainerSecurityContext:
    context = cri.LinuxContainerSecurityContext(
        privileged=security.privileged,
        readonly_rootfs=security.readonly_rootfs,
        no_new_privs=security.no_new_privileges,
        supplemental_groups=security.supplemental_groups,
        supplemental_groups_policy=cri.Strict if security.strict_groups else cri.Merge,
        namespace_options=_namespaces(sandbox, target),
        selinux_options=_label(security.selinux),
        seccomp=_profile(security.seccomp),
    )
    context.capabilities.add_capabilities.extend(security.capabilities_add)
    context.capabilities.drop_capabilities.extend(security.capabilities_drop)
    if security.user is not None:
        context.run_as_user.value = security.user
    if security.username:
        context.run_as_username = security.username
    if security.group is not None:
        context.run_as_group.value = security.group
    if security.apparmor is not None:
        context.apparmor.CopyFrom(_profile(security.apparmor))
        context.apparmor_profile = _APPARMOR_NAMES[security.apparmor.kind] + security.apparmor.name
    if not (security.privileged or security.unmasked_proc):
        context.masked_paths.extend(_MASKED_PATHS)
        context.readonly_paths.extend(_READONLY_PATHS)
    return context


def _image_spec(name: str) -> cri.ImageSpec:
    """CRI-O checks signatures against the name that the user gave, and fails without it."""
    return cri.ImageSpec(image=name, user_specified_image=name)


def _mount(mount: ContainerMount | ImageVolumeMount, sandbox: SandboxSpec) -> cri.Mount:
    if isinstance(mount, ImageVolumeMount):
        return cri.Mount(
            container_path=mount.container_path,
            image=_image_spec(mount.image),
            image_sub_path=mount.sub_path,
            readonly=True,
        )
    id_mappings = _id_mappings(sandbox)
    return cri.Mount(
        uidMappings=id_mappings,
        gidMappings=id_mappings,
        container_path=mount.container_path,
        host_path=mount.host_path,
        readonly=mount.readonly,
        selinux_relabel=mount.relabel,
        propagation=_PROPAGATIONS[mount.propagation],
        recursive_read_only=mount.recursive_readonly,
    )


def container_config(spec: ContainerSpec, sandbox: SandboxSpec) -> cri.ContainerConfig:
    """Return the CRI config of a container in its sandbox."""
    return cri.ContainerConfig(
        metadata=cri.ContainerMetadata(name=spec.name, attempt=spec.attempt),
        image=_image_spec(spec.image),
        command=spec.command,
        args=spec.args,
        working_dir=spec.working_dir,
        envs=[cri.KeyValue(key=key, value=value.encode()) for key, value in spec.envs],
        mounts=[_mount(mount, sandbox) for mount in spec.mounts],
        devices=[cri.Device(**device._asdict()) for device in spec.devices],
        CDI_devices=[cri.CDIDevice(name=name) for name in spec.cdi_devices],
        labels=spec.labels,
        annotations=spec.annotations,
        log_path=spec.log_path,
        stdin=spec.stdin,
        stdin_once=spec.stdin_once,
        tty=spec.tty,
        linux=cri.LinuxContainerConfig(
            resources=to_cri_resources(spec.resources),
            security_context=_security(spec.security, sandbox, spec.target),
        ),
    )


def sandbox(found: cri.PodSandbox | cri.PodSandboxStatus) -> Sandbox:
    """Convert a sandbox from a listing or a status."""
    return Sandbox(
        id=found.id,
        uid=found.metadata.uid,
        name=found.metadata.name,
        namespace=found.metadata.namespace,
        attempt=found.metadata.attempt,
        ready=found.state == cri.SANDBOX_READY,
        created_at=found.created_at / 1e9,
        labels=dict(found.labels),
    )


def from_cri_container(found: cri.Container) -> RuntimeContainer:
    """Convert a container from a listing."""
    return RuntimeContainer(
        id=found.id,
        sandbox_id=found.pod_sandbox_id,
        name=found.metadata.name or found.labels.get(LABEL_CONTAINER, ""),
        attempt=found.metadata.attempt,
        state=_STATES.get(found.state, ContainerState.UNKNOWN),
        image=found.image.image,
        image_ref=found.image_ref,
        created_at=found.created_at / 1e9,
        labels=dict(found.labels),
        annotations=dict(found.annotations),
    )


def container_status(found: cri.ContainerStatus) -> RuntimeContainer:
    """Convert a container's status, which does not include the sandbox ID."""
    return RuntimeContainer(
        id=found.id,
        sandbox_id="",
        name=found.metadata.name,
        attempt=found.metadata.attempt,
        state=_STATES.get(found.state, ContainerState.UNKNOWN),
        image=found.image.image,
        image_ref=found.image_ref,
        created_at=found.created_at / 1e9,
        labels=dict(found.labels),
        annotations=dict(found.annotations),
        # CRI-O reports Go's zero time, which is negative, for a container that never ran.
        started_at=max(0, found.started_at) / 1e9,
        finished_at=max(0, found.finished_at) / 1e9,
        exit_code=found.exit_code,
        reason=found.reason,
        message=found.message,
    )


def process_id(info: Mapping[str, str]) -> int:
    """Return the PID from the `info` of a verbose sandbox or container status, or 0."""
    pid = json.loads(info.get("info", "{}")).get("pid", 0)
    return pid if isinstance(pid, int) else 0


def image_config(info: Mapping[str, str]) -> bytes:
    """Return the OCI configuration in the `info` of a verbose image status."""
    return json.dumps(json.loads(info.get("info", "{}")).get("imageSpec") or {}).encode()


def network_namespace(info: Mapping[str, str]) -> Path | None:
    """Return the network namespace path from the `info` of a verbose sandbox status, or None."""
    linux = (json.loads(info.get("info", "{}")).get("runtimeSpec") or {}).get("linux") or {}
    paths = [
        item.get("path") for item in linux.get("namespaces") or () if item["type"] == "network"
    ]
    return Path(paths[0]) if paths and paths[0] else None


def image(found: cri.Image) -> RuntimeImage:
    """Convert an image."""
    return RuntimeImage(
        id=found.id,
        tags=tuple(found.repo_tags),
        digests=tuple(found.repo_digests),
        size_bytes=found.size,
        user=found.uid.value if found.HasField("uid") else None,
        username=found.username,
        pinned=found.pinned,
    )


def from_containerd_event(envelope: events_pb2.Envelope) -> RuntimeEvent | None:
    """Convert a containerd event. Return None for the exit of an exec process."""
    kind, message_type = TOPICS[envelope.topic]
    # The Any's type_url is containerd's short name, so parse by topic instead of unpacking.
    body = message_type()
    body.ParseFromString(envelope.event.value)
    timestamp = envelope.timestamp.seconds + envelope.timestamp.nanos / 1e9
    if isinstance(body, tasks_pb2.TaskExit):
        if body.id != body.container_id:
            return None
        timestamp = body.exited_at.seconds + body.exited_at.nanos / 1e9
        return RuntimeEvent(kind, body.container_id, timestamp, body.exit_status)
    return RuntimeEvent(kind, body.container_id, timestamp)
