"""Create and start a container on the runtime, and read its exit status.

The executor calls these functions and passes the events that they return to the pod's state
machine. An attempt is one run of a container, numbered from 0 as in CRI.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.terminations import STATUS_UNKNOWN
from holdfast.api.values.names import image_on_node
from holdfast.node import checkpoints, userns
from holdfast.node.agent import kept_files, log_rotation
from holdfast.node.dependencies import ContainerOwner, NodeDependencies
from holdfast.node.directories import PRIVATE_MODE
from holdfast.node.images import ImagePuller
from holdfast.node.images.image_volumes import referenced_images
from holdfast.node.machine import adoption, events
from holdfast.node.machine.containers import UNKNOWN_CODE, StartCheckpoint
from holdfast.node.machine.events import Event
from holdfast.node.machine.instructions import StartContainer
from holdfast.node.machine.transitions import FORCED_GRACE_S
from holdfast.node.specs import builder, environment, mounts, pod_dns
from holdfast.node.specs.environment import ContainerConfigError, EnvSources
from holdfast.node.specs.mounts import SubPath
from holdfast.node.streams import termination_log
from holdfast.node.volumemanager import mounter
from holdfast.node.volumes import env_files, service_accounts, subpaths
from holdfast.node.volumes.files import VolumeError
from holdfast.runtime import traits
from holdfast.runtime.interface import (
    LABEL_UID,
    ContainerRuntimeError,
    ContainerSpec,
    ContainerState,
    Runtime,
    RuntimeErrorCode,
    RuntimeEvent,
    RuntimeEventKind,
    RuntimeImage,
    SandboxSpec,
)

HOST_ETC_HOSTS = Path("/etc/hosts")
HOSTS_READ_BYTES_MAX = 1 << 20
"""How much of a pod's hosts file is read. Its containers can write to it."""
STATUS_POLL_TRIES = 20
STATUS_POLL_S = 0.02
RESUME_TRIES = 120
"""How many times to query the runtime, RESUME_S apart, about a start whose outcome is unknown."""
RESUME_S = 0.5


async def start(
    deps: NodeDependencies,
    pod: core.Pod,
    ip: str,
    instruction: StartContainer,
    *,
    once: bool = False,
    additional_ips: tuple[str, ...] = (),
    images: ImagePuller | None = None,
) -> Event:
    """Start a container and return ContainerStarted or ContainerFailed.

    `ip` is the pod's primary address, or "" on the host network, and `additional_ips` are its other
    addresses. `once` means that the container must not run twice. Its start is then checkpointed,
    and a repeated instruction continues with the first one's container instead of replacing it.
    """
    name, attempt = instruction.container.name, instruction.attempt
    namespace, ips = pod.metadata.namespace, (ip, *additional_ips)
    directory = deps.node_context.pod_directory(pod.metadata.uid)
    earlier_start = (
        (await asyncio.to_thread(checkpoints.read, directory)).get(name) if once else None
    )
    if earlier_start is not None and earlier_start.attempt != attempt:
        earlier_start = None

    def failed(reason: str, message: str) -> Event:
        return events.ContainerFailed(name, attempt, reason, message)

    try:
        image = await deps.runtime.image_status(
            image_on_node(namespace, instruction.container.image)
        )
        if image is None:
            return failed("CreateContainerError", f'image "{instruction.container.image}" is gone')
        await mounter.remount_missing(pod, directory, deps.volume_sources)
        services = () if mirrors.is_static(pod) else await deps.objects.services(namespace)
        spec, sub_paths = await _spec(deps, pod, ips, instruction, image, services)
    except (ContainerConfigError, VolumeError, ApiError) as error:
        return failed("CreateContainerConfigError", str(error))
    except ContainerRuntimeError as failure:
        return failed("CreateContainerError", failure.message)
    first_host_id = userns.first_host_id(pod, deps.node_context.data / "pods")
    sandbox = builder.build_sandbox_spec(
        pod, instruction.sandbox_attempt, deps.node_context, first_host_id
    )
    try:
        if attempt:
            await _remove_earlier_attempts(deps.runtime, pod.metadata.uid, name, attempt)
        await asyncio.to_thread(_prepare, deps, pod, ips, instruction, sub_paths, services)
        if earlier_start is not None and (
            event := await _resume(deps, pod, name, earlier_start, image)
        ):
            return event
        container_id = await _create(deps.runtime, instruction.sandbox_id, spec, sandbox)
        await _check_origins(images, pod, instruction.container)
        await kept_files.take_over(deps.runtime, pod, instruction, image, container_id)
        created = StartCheckpoint(attempt, container_id)
        await asyncio.to_thread(
            log_rotation.create_log_symlink, deps.node_context, pod, name, attempt, container_id
        )
        if once:
            await asyncio.to_thread(checkpoints.write, directory, name, created)
        return await _start_created(deps, pod, name, created, image, at_most_once=once)
    except VolumeError as error:
        return failed("CreateContainerConfigError", str(error))
    except (ContainerRuntimeError, OSError) as error:
        return failed("CreateContainerError", str(error))
    finally:
        if sub_paths:  # The container has its own bind mounts by now.
            await asyncio.to_thread(subpaths.release, sub_paths)


async def _check_origins(
    images: ImagePuller | None, pod: core.Pod, container: core.Container
) -> None:
    if images is not None:
        await images.check_origins({container.image, *referenced_images(pod)})


async def _start_created(
    deps: NodeDependencies,
    pod: core.Pod,
    name: str,
    created: StartCheckpoint,
    image: RuntimeImage,
    *,
    at_most_once: bool,
) -> Event:
    """Start a container that was just created, and return ContainerStarted or ContainerFailed."""
    attempt, container_id = created
    deps.owners.add(container_id, ContainerOwner(pod.metadata.uid, name), starting=True)
    try:
        await deps.runtime.start_container(container_id)
    except ContainerRuntimeError as failure:
        deps.owners.forget(container_id)
        outcome_unknown = failure.code in (RuntimeErrorCode.UNAVAILABLE, RuntimeErrorCode.TIMEOUT)
        # While the container counts as starting, the PLEG does not stop it as a duplicate.
        for _ in range(RESUME_TRIES if outcome_unknown and at_most_once else 0):
            with contextlib.suppress(ContainerRuntimeError):
                if event := await _resume(deps, pod, name, created, image):
                    return event
                break
            await asyncio.sleep(RESUME_S)
        # If it is unknown whether the container runs, the same attempt is retried.
        leftover_id = "" if outcome_unknown else container_id
        return events.ContainerFailed(
            name, attempt, "RunContainerError", failure.message, leftover_id
        )
    return events.ContainerStarted(name, attempt, container_id, image.reference, time.time())


async def _resume(
    deps: NodeDependencies, pod: core.Pod, name: str, earlier: StartCheckpoint, image: RuntimeImage
) -> Event | None:
    """Finish a start whose outcome is unknown. Return None if the container certainly never ran.

    Raises ContainerRuntimeError while the outcome cannot be determined.
    """
    deps.owners.add(earlier.id, ContainerOwner(pod.metadata.uid, name), starting=True)
    try:
        status = await deps.runtime.container_status(earlier.id)
        if status.state is ContainerState.CREATED:
            await deps.runtime.start_container(earlier.id)
    except ContainerRuntimeError as failure:
        deps.owners.forget(earlier.id)
        if failure.code is not RuntimeErrorCode.NOT_FOUND:
            raise
        message = adoption.INTERRUPTED
        return events.ContainerFailed(name, earlier.attempt, STATUS_UNKNOWN, message, earlier.id)
    if adoption.never_ran(status):
        deps.owners.forget(earlier.id)
        return None
    # The exit event is held back, and replayed after ContainerStarted has been delivered.
    if status.state is ContainerState.EXITED:
        exit_event = RuntimeEvent(
            RuntimeEventKind.EXITED, earlier.id, status.finished_at, status.exit_code
        )
        deps.owners.hold_if_starting(exit_event)
    started_at = status.started_at or time.time()
    return events.ContainerStarted(name, earlier.attempt, earlier.id, image.reference, started_at)


async def _spec(
    deps: NodeDependencies,
    pod: core.Pod,
    ips: tuple[str, ...],
    instruction: StartContainer,
    image: RuntimeImage,
    services: tuple[core.Service, ...],
) -> tuple[ContainerSpec, tuple[SubPath, ...]]:
    """Fetch the objects that a container refers to, and return its spec and subPath mounts."""
    namespace = pod.metadata.namespace
    config_maps, secrets = environment.referenced_objects(pod, instruction.container)
    directory = deps.node_context.pod_directory(pod.metadata.uid)
    volumes = mounter.paths(pod, directory)
    files = environment.files(instruction.container)
    env_sources = EnvSources(
        pod_ip=ips[0] or deps.node_context.host_ip,
        additional_pod_ips=ips[1:] if ips[0] else deps.node_context.additional_ips,
        additional_host_ips=deps.node_context.additional_ips,
        host_ip=deps.node_context.host_ip,
        config_maps=await deps.objects.config_maps(namespace, config_maps),
        secrets=await deps.objects.secrets(namespace, secrets),
        services=services,
        allocatable=deps.allocatable,
        files=await asyncio.to_thread(env_files.read, files, volumes) if files else {},
    )
    account_directory = service_accounts.directory(directory)
    if await asyncio.to_thread(account_directory.exists):
        volumes[mounts.ACCOUNT_FILES] = account_directory
    spec = builder.container(
        pod,
        instruction.container,
        instruction.attempt,
        env_sources,
        deps.node_context,
        volumes,
        image,
    )
    oom_group = deps.cgroups.version == 2 and not deps.node_context.single_process_oom_kill
    pod_cgroup = deps.cgroups.mount / deps.cgroups.path(pod.metadata.uid).lstrip("/")
    has_swap_accounting = await asyncio.to_thread((pod_cgroup / "memory.swap.max").exists)
    resources = spec.resources._replace(oom_group=oom_group, no_swap=has_swap_accounting)
    sub_paths = mounts.sub_paths(instruction.container, dict(spec.envs), volumes, directory)
    if deps.node_context.runtime.mounts_images:
        spec, sub_paths = mounts.delegate_images(pod, spec, sub_paths, volumes)
    if deps.devices is not None:
        spec = await deps.devices.add_devices(spec, pod.metadata.uid)
    if spec.cdi_devices and not deps.node_context.cdi:
        raise ContainerConfigError(f"CDI devices require {traits.CDI_REQUIREMENT}")
    return spec._replace(resources=resources, target=instruction.target_id), sub_paths


def _prepare(
    deps: NodeDependencies,
    pod: core.Pod,
    ips: tuple[str, ...],
    instruction: StartContainer,
    sub_paths: tuple[SubPath, ...],
    services: tuple[core.Service, ...],
) -> None:
    """Create a container's log directory, hosts file, termination log and subPath mounts."""
    name = instruction.container.name
    (deps.node_context.log_directory(pod) / name).mkdir(parents=True, exist_ok=True)
    directory = deps.node_context.pod_directory(pod.metadata.uid)
    directory.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
    ensure_hosts_file(deps, pod, ips)
    own_ips = ips if ips[0] else (deps.node_context.host_ip, *deps.node_context.additional_ips)
    if entries := pod_dns.own_service_entries(pod, own_ips, services):
        _add_hosts(directory / "etc-hosts", entries)
    termination_log.prepare(mounts.termination_file(directory, name, instruction.attempt))
    if instruction.attempt and pod.spec.restartPolicy != "Never":
        mounter.renew_tmpfs(pod, instruction.container, directory)
    subpaths.bind(sub_paths)


def ensure_hosts_file(deps: NodeDependencies, pod: core.Pod, ips: tuple[str, ...]) -> None:
    """Write a missing or empty hosts file in place, because it may be mounted. Raises OSError."""
    hosts = deps.node_context.pod_directory(pod.metadata.uid) / "etc-hosts"
    if not hosts.exists() or not hosts.stat().st_size:
        host_file_text = ""
        if pod.spec.hostNetwork:
            host_file_text = HOST_ETC_HOSTS.read_text("utf-8", errors="surrogateescape")
        text = pod_dns.hosts_file(
            pod, ips[0], deps.node_context.dns.domain, host_file_text, ips[1:]
        )
        text += pod_dns.node_entries(pod, deps.node_context.host_ip)
        hosts.write_text(text, "utf-8", errors="surrogateescape")
        # Every user in the container must be able to read it, whatever the agent's umask.
        hosts.chmod(0o644)


def _add_hosts(hosts: Path, entries: list[str]) -> None:
    """Append the entries that a hosts file lacks. A Service may be younger than its pod."""
    with hosts.open("r+b") as file:
        present = set(file.read(HOSTS_READ_BYTES_MAX).decode(errors="replace").splitlines())
        if missing := [entry for entry in entries if entry not in present]:
            file.seek(0, os.SEEK_END)
            file.write("\n".join(["", "# The pod's own Services.", *missing, ""]).encode())


async def _remove_earlier_attempts(runtime: Runtime, uid: str, name: str, attempt: int) -> None:
    """Stop and remove earlier attempts that are running or may still start.

    Their start was treated as failed, or was reported to an agent that has exited since. Exited
    attempts are removed too. The previous attempt is kept if it has run: the state machine removes
    it later, and the runtime may still list it as running after its exit, and then fails to remove
    it. Raises ContainerRuntimeError while one of them is being started.
    """
    for container in await runtime.list_containers():
        if (
            container.labels.get(LABEL_UID) == uid
            and container.name == name
            and container.attempt < attempt
            and (container.attempt < attempt - 1 or container.state is not ContainerState.EXITED)
        ):
            await runtime.stop_container(container.id, FORCED_GRACE_S)
            if container.attempt < attempt - 1 or container.state is not ContainerState.RUNNING:
                await runtime.remove_container(container.id)


async def _create(
    runtime: Runtime, sandbox_id: str, spec: ContainerSpec, sandbox: SandboxSpec
) -> str:
    """Create the container, replacing one that an earlier try of this attempt left behind."""
    try:
        return await runtime.create_container(sandbox_id, spec, sandbox)
    except ContainerRuntimeError as failure:
        if failure.code is not RuntimeErrorCode.FAILED:
            raise
        leftover_ids = [
            container.id
            for container in await runtime.list_containers()
            if container.labels.get(LABEL_UID) == sandbox.uid
            and (container.name, container.attempt) == (spec.name, spec.attempt)
        ]
        if not leftover_ids:
            raise
    for container_id in leftover_ids:
        await runtime.remove_container(container_id)
    return await runtime.create_container(sandbox_id, spec, sandbox)


async def read_exit_status(runtime: Runtime, name: str, container_id: str) -> Event:
    """Return ContainerExited from the runtime's status, or StopFailed if no exit is confirmed.

    The status may lag the exit event, so it is polled.
    """
    try:
        for _ in range(STATUS_POLL_TRIES):
            status = await runtime.container_status(container_id)
            if status.state is ContainerState.EXITED:
                return events.ContainerExited(
                    name,
                    container_id,
                    status.exit_code,
                    status.reason,
                    status.message,
                    status.started_at,
                    status.finished_at,
                )
            await asyncio.sleep(STATUS_POLL_S)
    except ContainerRuntimeError as failure:
        if failure.code is not RuntimeErrorCode.NOT_FOUND:
            return events.StopFailed(name, container_id, failure.message)
    else:
        return events.StopFailed(
            name, container_id, "the runtime reports that the container is still running"
        )
    message = "The container could not be located when the pod was terminated"
    return events.ContainerExited(
        name, container_id, UNKNOWN_CODE, STATUS_UNKNOWN, message, 0.0, time.time()
    )
