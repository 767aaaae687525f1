"""Create a pod's sandbox, and remove everything that a pod left on the host."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.local.dns_clients import DnsClients
from holdfast.api.objects import run_states
from holdfast.node import userns
from holdfast.node.agent import _orphans, host_ports
from holdfast.node.dependencies import ContainerOwner, NodeDependencies
from holdfast.node.directories import PRIVATE_MODE
from holdfast.node.images import image_volumes
from holdfast.node.logs.archive import describe_pod
from holdfast.node.machine.transitions import FORCED_GRACE_S
from holdfast.node.specs import builder, limits
from holdfast.node.specs.environment import ContainerConfigError
from holdfast.node.volumes import mountpoints
from holdfast.runtime.interface import LABEL_DATA, ContainerRuntimeError, Sandbox

log = structlog.get_logger()


async def run(deps: NodeDependencies, pod: core.Pod, attempt: int) -> Sandbox:
    """Start a sandbox and return it with its IP address.

    Raises ContainerRuntimeError, ApiError, OSError, ContainerConfigError or HostPortInUseError.
    """
    uid = pod.metadata.uid
    first_host_id = userns.first_host_id(pod, deps.node_context.data / "pods")
    spec = builder.build_sandbox_spec(pod, attempt, deps.node_context, first_host_id)
    if pod.spec.runtimeClassName:
        runtime_class = await deps.objects.runtime_class(pod.spec.runtimeClassName)
        if runtime_class is None:
            raise ContainerConfigError(f'RuntimeClass "{pod.spec.runtimeClassName}" not found')
        spec = spec._replace(runtime_handler=runtime_class.handler)
    if attempt:
        await _retire_earlier(deps, pod)
    if spec.port_mappings and not pod.spec.hostNetwork:
        # This follows the retirement, because a runtime may hold an earlier sandbox's ports open.
        node = deps.node_context
        addresses = (node.host_ip, *node.additional_ips)
        await asyncio.to_thread(
            host_ports.require_free, spec.port_mappings, node.node_name, addresses
        )
    await asyncio.to_thread(_prepare, deps, pod)
    deps.starting_sandboxes.add(uid)
    try:
        sandbox_id = await deps.runtime.run_sandbox(spec)
    finally:
        deps.starting_sandboxes.discard(uid)
    deps.owners.add(sandbox_id, ContainerOwner(uid, ""))
    return await deps.runtime.sandbox_status(sandbox_id)


async def _retire_earlier(deps: NodeDependencies, pod: core.Pod) -> None:
    """Retire the pod's sandboxes from earlier attempts. The periodic relist retries any failure.

    A sandbox whose start seemed to fail during a runtime outage may still hold an address and
    ports.
    """
    for sandbox in await deps.runtime.list_sandboxes():
        if sandbox.uid == pod.metadata.uid:
            try:
                await retire(deps, pod, sandbox.id)
            except ContainerRuntimeError as failure:
                log.warning(
                    "cleanup failed, will retry", what="remove sandbox", why=failure.message
                )


def _prepare(deps: NodeDependencies, pod: core.Pod) -> None:
    uid = pod.metadata.uid
    deps.node_context.log_directory(pod).mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
    deps.log_archive.register([describe_pod(pod)])
    deps.cgroups.prepare(uid, limits.pod_limits(pod))
    # A new sandbox has a new address, so its first container rewrites the hosts file.
    (deps.node_context.pod_directory(uid) / "etc-hosts").unlink(missing_ok=True)


async def retire(deps: NodeDependencies, pod: core.Pod, sandbox_id: str) -> None:
    """Remove a sandbox that is being replaced. Raises ContainerRuntimeError.

    If the pod keeps its files, the sandbox is only stopped, because its containers have them. The
    periodic relist removes it once their successors run.
    """
    if run_states.keeps_files(pod):
        deps.owners.forget(sandbox_id)
        await deps.runtime.stop_sandbox(sandbox_id)
    else:
        await remove(deps, sandbox_id)


async def remove(deps: NodeDependencies, sandbox_id: str) -> None:
    """Stop and remove one sandbox. Raises ContainerRuntimeError."""
    deps.owners.forget(sandbox_id)
    await deps.runtime.remove_sandbox(sandbox_id)


async def clean(deps: NodeDependencies, uid: str) -> None:
    """Remove a pod's sandboxes, containers, volumes and cgroup, and archive its logs.

    Raises ContainerRuntimeError or OSError.
    """
    for sandbox in await deps.runtime.list_sandboxes():
        if sandbox.uid == uid:
            async with _orphans.ending_if_overdue(deps, uid):
                await remove(deps, sandbox.id)
    await _orphans.stop(deps, uid, lambda: FORCED_GRACE_S)
    # Not in a thread, which could remove the entry of the address's next pod.
    DnsClients(deps.node_context.data).remove_pod(uid)
    deps.owners.forget_pod(uid)
    await deps.drivers.release(uid)
    await image_volumes.release(deps.runtime, uid, deps.node_context.pod_directory(uid))
    await asyncio.to_thread(_remove_files, deps, uid)
    await asyncio.to_thread(deps.cgroups.remove, uid)


def pod_uids_on_node(deps: NodeDependencies, listed: Iterable[Sandbox]) -> set[str]:
    """Return the UIDs of the pods that have a directory or a sandbox on this node.

    This includes running pods; the caller picks those that are leftovers. `listed` holds the
    runtime's sandboxes. They count too, because the runtime may start to list a sandbox only after
    its pod's directory was removed. Sandboxes without this agent's label belong to other users of
    the runtime, and are ignored.
    """
    data = deps.node_context.data
    uids_with_logs = {path.name.rpartition("_")[2] for path in (data / "logs").glob("*_*_*")}
    own_uids = {sandbox.uid for sandbox in listed if sandbox.labels.get(LABEL_DATA) == str(data)}
    return uids_with_logs | own_uids | {path.name for path in (data / "pods").glob("*")}


def _remove_files(deps: NodeDependencies, uid: str) -> None:
    # Remove the logs first, because `pod_uids_on_node` finds a pod by its directory.
    for logs in (deps.node_context.data / "logs").glob(f"*_{uid}"):
        deps.log_archive.keep_pod(logs)
    mountpoints.unmount_and_remove(deps.node_context.pod_directory(uid))
