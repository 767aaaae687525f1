"""Build the runtime specs of a pod's sandbox and containers.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import run_states
from holdfast.api.objects.pods import bandwidth
from holdfast.api.objects.requests import is_sidecar
from holdfast.api.values.names import image_on_node
from holdfast.node.specs import environment, limits, mounts, options, pod_dns, security, slices
from holdfast.node.specs.environment import ContainerConfigError, EnvSources
from holdfast.runtime import traits
from holdfast.runtime.interface import (
    ANNOTATION_GRACE,
    ANNOTATION_HASH,
    ANNOTATION_INIT,
    ANNOTATION_PRE_STOP,
    ANNOTATION_PRIORITY,
    LABEL_CONTAINER,
    LABEL_DATA,
    LABEL_KEEPS_FILES,
    LABEL_NAMESPACE,
    LABEL_POD,
    LABEL_UID,
    ContainerSpec,
    PortMapping,
    RuntimeImage,
    SandboxSpec,
)


@dataclass(frozen=True, slots=True)
class NodeContext:
    """The properties of the node on which a pod's runtime specs depend."""

    node_name: str
    host_ip: str
    data: Path
    """The agent's data directory."""
    cgroup_root: str
    """The cgroup that contains all pod cgroups."""
    memory_bytes: int
    dns: pod_dns.ClusterDns
    systemd: bool = False
    """Whether the runtime uses the systemd cgroup driver."""
    recursive_readonly: bool = False
    """Whether the runtime supports recursive read-only mounts."""
    cdi: bool = False
    """Whether the runtime supports CDI devices."""
    single_process_oom_kill: bool = False
    """Whether an OOM kill hits only one process instead of the whole container."""
    huge_pages: tuple[int, ...] = ()
    """The huge page sizes that cgroups can limit, in bytes."""
    user_namespaces: bool = False
    """Whether the runtime supports user namespaces."""
    additional_ips: tuple[str, ...] = ()
    """The node's address of the other IP family, in a dual-stack cluster."""
    runtime: traits.RuntimeTraits = traits.DEFAULT
    """The conventions of the container runtime."""

    def pod_directory(self, uid: str) -> Path:
        """Return the directory of a pod's volumes and files."""
        return self.data / "pods" / uid

    @property
    def seccomp_profiles(self) -> Path:
        """The directory of Localhost seccomp profiles."""
        return self.data / "seccomp"

    def log_directory(self, pod: core.Pod) -> Path:
        """Return the directory of a pod's logs, which has one subdirectory per container."""
        meta = pod.metadata
        return self.data / "logs" / f"{meta.namespace}_{meta.name}_{meta.uid}"

    def cgroup(self, uid: str) -> str:
        """Return the pod's cgroup parent in the form that the runtime expects."""
        if self.systemd:
            return slices.pod_slice_name(self.cgroup_root, uid)
        return f"{self.cgroup_root}/pod{uid}"


def log_name(container: str, attempt: int) -> str:
    """Return a container's log file, relative to the pod's log directory."""
    return f"{container}/{attempt}.log"


def fingerprint(spec: core.Container) -> str:
    """Return a 16-digit hash that changes when a running container must be replaced.

    The image is the only mutable field that requires a replacement. Hashing more would restart
    every container when a new release of Holdfast adds a default.
    """
    return hashlib.sha256(f"{spec.name}\0{spec.image}".encode()).hexdigest()[:16]


def _labels(pod: core.Pod) -> dict[str, str]:
    meta = pod.metadata
    return {LABEL_POD: meta.name, LABEL_NAMESPACE: meta.namespace, LABEL_UID: meta.uid}


def build_sandbox_spec(
    pod: core.Pod, attempt: int, node_context: NodeContext, users: int = 0
) -> SandboxSpec:
    """Build the sandbox spec. Raises ContainerConfigError.

    `users` is the first host UID/GID that the pod's user namespace maps to, or 0 if the pod has no
    user namespace of its own (hostUsers).
    """
    spec, meta = pod.spec, pod.metadata
    options.node_names(pod)  # The hosts file is written later, and must not fail then.
    if users and not node_context.user_namespaces:
        raise ContainerConfigError(
            "the runtime of this node has no user namespaces (hostUsers: false): it needs"
            f" {traits.USER_NAMESPACES_REQUIREMENT}"
        )
    mappings = tuple(
        PortMapping(port.protocol or "TCP", port.containerPort, port.hostPort, port.hostIP)
        for port in host_ports(spec)
    )
    contexts = [item.securityContext for item in (*spec.containers, *spec.initContainers)]
    contexts += [
        ephemeral.ephemeralContainerCommon.securityContext for ephemeral in spec.ephemeralContainers
    ]
    keeps_files = {LABEL_KEEPS_FILES: "true"} if run_states.keeps_files(pod) else {}
    return SandboxSpec(
        name=meta.name,
        namespace=meta.namespace,
        uid=meta.uid,
        attempt=attempt,
        hostname=pod_dns.uts_hostname(pod, node_context.node_name, node_context.dns.domain),
        log_directory=str(node_context.log_directory(pod)),
        dns=pod_dns.dns_config(pod, node_context.dns),
        port_mappings=() if spec.hostNetwork else mappings,
        labels={**_labels(pod), **keeps_files, LABEL_DATA: str(node_context.data)},
        annotations={} if spec.hostNetwork else bandwidth.valid_limits(pod),
        cgroup_parent=node_context.cgroup(meta.uid),
        host_network=spec.hostNetwork,
        host_pid=spec.hostPID,
        host_ipc=spec.hostIPC,
        privileged=any(context.privileged for context in contexts),
        shared_pid=spec.shareProcessNamespace,
        sysctls=options.sysctls(pod) | security.kernel_settings(pod),
        selinux=security.selinux_label(spec.securityContext),
        users=users,
    )


def container(
    pod: core.Pod,
    wanted: core.Container,
    attempt: int,
    env_sources: EnvSources,
    node_context: NodeContext,
    volumes: Mapping[str, Path],
    image: RuntimeImage,
) -> ContainerSpec:
    """Build the runtime spec for the container `wanted`.

    `attempt` is its restart count, and `volumes` maps volume names to host paths. Raises
    ContainerConfigError.
    """
    variables = environment.resolve(pod, wanted, env_sources)
    init = any(item.name == wanted.name for item in pod.spec.initContainers)
    annotations = {ANNOTATION_HASH: fingerprint(wanted), **_stop_annotations(pod.spec, wanted)}
    if init:
        annotations[ANNOTATION_INIT] = "true"
    directory = node_context.pod_directory(pod.metadata.uid)
    spec = ContainerSpec(
        name=wanted.name,
        attempt=attempt,
        image=image_on_node(pod.metadata.namespace, wanted.image),
        command=environment.expand_all(wanted.command, variables),
        args=environment.expand_all(wanted.args, variables),
        working_dir=wanted.workingDir,
        envs=tuple(variables.items()),
        mounts=(
            *mounts.container_mounts(
                pod,
                wanted,
                volumes,
                directory,
                data_dir=node_context.data,
                recursive=node_context.recursive_readonly,
            ),
            *mounts.termination_log(wanted, directory, attempt),
        ),
        devices=mounts.devices(pod, wanted, volumes),
        labels={**_labels(pod), LABEL_CONTAINER: wanted.name},
        annotations=annotations,
        log_path=log_name(wanted.name, attempt),
        stdin=wanted.stdin,
        stdin_once=wanted.stdinOnce,
        tty=wanted.tty,
        resources=limits.container_limits(
            pod, wanted, node_context.memory_bytes, node_context.huge_pages
        ),
        security=security.container_security(pod, wanted, image, node_context.seccomp_profiles),
    )
    return options.apply(pod, wanted, spec)


def _stop_annotations(spec: core.PodSpec, container: core.Container) -> dict[str, str]:
    """Return the annotations that allow a graceful stop without access to the Pod object."""
    annotations = {}
    if spec.HasField("terminationGracePeriodSeconds"):
        annotations[ANNOTATION_GRACE] = str(spec.terminationGracePeriodSeconds)
    if spec.priority:
        annotations[ANNOTATION_PRIORITY] = str(spec.priority)
    if command := container.lifecycle.preStop.exec.command:
        annotations[ANNOTATION_PRE_STOP] = json.dumps(list(command))
    return annotations


def host_ports(spec: core.PodSpec) -> list[core.ContainerPort]:
    """Return the host ports that a pod holds for as long as it runs."""
    long_running = (*filter(is_sidecar, spec.initContainers), *spec.containers)
    return [port for item in long_running for port in item.ports if port.hostPort]
