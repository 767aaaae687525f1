"""The device manager, which serves the kubelet's device plugin API (v1beta1).

A plugin registers on the agent's socket and is then called on its own socket in the same directory.
It registers again when it sees that the agent's socket was recreated. Devices are allocated to one
pod at a time, before the pod's sandbox is created.
"""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import structlog

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.deviceplugin.v1beta1 import deviceplugin_pb2 as wire
from holdfast.api.deviceplugin.v1beta1 import deviceplugin_pb2_grpc as calls
from holdfast.api.objects.pods.resources import is_extended
from holdfast.api.tls.credentials import write_private
from holdfast.api.transport import servicers
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.server import GrpcServer
from holdfast.api.transport.servercall import ServerCall
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.node.deviceplugins import allocations
from holdfast.node.deviceplugins.allocations import (
    DeviceAllocation,
    DeviceAllocationRequest,
    DeviceAllocations,
    DeviceShortage,
)
from holdfast.node.specs.environment import ContainerConfigError
from holdfast.runtime.interface import ContainerSpec
from holdfast.system.metrics import unix_socket
from holdfast.system.process.concurrency import TaskSet, cancel_and_wait

VERSION = "v1beta1"
SOCKET = "kubelet.sock"
"""The socket name that plugins expect."""
CONNECT_S = 10.0  # the timeout of the first call to a plugin that has registered
CALL_S = 30.0
"""The timeout of a call to a plugin. It is long because a plugin may have to reset a device."""

log = structlog.get_logger()


class DevicePlugin(NamedTuple):
    """A connected device plugin."""

    stub: calls.DevicePluginStub
    options: wire.DevicePluginOptions
    channel: GrpcChannel


class DeviceManager:
    """Manages the device plugins of one node. Start `run` as a task.

    Plugins register in `directories`, and `checkpoint` is the file that stores the allocations.
    `report` receives the total and healthy device counts per resource whenever they may have
    changed. `active_pod_uids` returns the UIDs of the pods that keep their devices, or None until
    all pods are known.
    """

    def __init__(
        self,
        directories: Sequence[Path],
        checkpoint: Path,
        report: Callable[[Mapping[str, tuple[int, int]]], None],
        active_pod_uids: Callable[[], Collection[str] | None],
    ) -> None:
        self._directories = directories
        self._path = checkpoint
        self._on_capacity = report
        self._active_pod_uids = active_pod_uids
        self._allocations = DeviceAllocations()
        self._plugins: dict[str, DevicePlugin] = {}
        self._watch_tasks = TaskSet()
        self._admission_lock = asyncio.Lock()
        self._save_lock = asyncio.Lock()

    def load(self) -> None:
        """Load the checkpoint, which must happen before any pod arrives.

        A damaged file is ignored.
        """
        try:
            self._allocations.load(self._path.read_bytes())
        except FileNotFoundError:
            return
        except (OSError, ValueError) as error:
            log.warning(
                "failed to read the device checkpoint", path=str(self._path), why=str(error)
            )
        self._on_capacity(self._allocations.capacity())

    async def run(self) -> None:
        """Serve plugins until cancelled."""
        try:
            async with asyncio.TaskGroup() as group:
                for directory in dict.fromkeys(self._directories):
                    group.create_task(self._serve_forever(directory))
                await asyncio.Event().wait()
        finally:
            await cancel_and_wait(*self._watch_tasks)

    async def _serve_forever(self, directory: Path) -> None:
        try:
            while True:
                async with self._serve_registration(directory):
                    await unix_socket.wait_until_deleted(directory / SOCKET)
        except (OSError, RuntimeError) as error:
            log.warning("cannot serve device plugins", directory=str(directory), why=str(error))

    @contextlib.asynccontextmanager
    async def _serve_registration(self, directory: Path) -> AsyncIterator[None]:
        await asyncio.to_thread(_prepare_directory, directory)
        server = GrpcServer()
        registration = _Registration(self, directory)
        server.add_services([servicers.service_handler(wire, "Registration", registration)])
        await server.listen(f"unix:{directory / SOCKET}")
        try:
            yield
        finally:
            await server.stop()

    async def register(self, request: wire.RegisterRequest, directory: Path) -> None:
        """Connect to a plugin. Raises ValueError if its registration is invalid."""
        resource = request.resource_name
        if request.version != VERSION:
            raise ValueError(f'version "{request.version}" is not supported, only {VERSION}')
        if not is_extended(resource):
            raise ValueError(
                f'"{resource}" is not an extended resource name such as example.com/gpu'
            )
        if Path(request.endpoint).name != request.endpoint:
            raise ValueError(
                f'endpoint "{request.endpoint}" is not a file name in the directory of {SOCKET}'
            )
        address = f"unix:{directory / request.endpoint}"
        channel = GrpcChannel(address)
        stub = calls.DevicePluginStub(channel)
        try:
            options = await stub.GetDevicePluginOptions(
                wire.Empty(), timeout=CONNECT_S, wait_for_ready=True
            )
        except RpcError as error:
            await channel.close()
            raise ValueError(
                f"no plugin answers at {request.endpoint}: {error.details()}"
            ) from None
        plugin = self._plugins[resource] = DevicePlugin(stub, options, channel)
        self._watch_tasks.spawn(self._watch(resource, plugin))
        log.info("device plugin registered", resource=resource)

    async def _watch(self, resource: str, plugin: DevicePlugin) -> None:
        """Watch a plugin's devices until it disconnects or registers again."""
        try:
            async for response in plugin.stub.ListAndWatch(wire.Empty()):
                if self._plugins.get(resource) is not plugin:
                    return
                health = {device.ID: device.health == "Healthy" for device in response.devices}
                is_known = resource in self._allocations.capacity()
                self._allocations.set_devices(resource, health)
                self._on_capacity(self._allocations.capacity())
                if not is_known:
                    await self._save()
        except RpcError as error:
            log.info("device plugin disconnected", resource=resource, why=error.details())
        finally:
            await plugin.channel.close()
            if self._plugins.get(resource) is plugin:
                del self._plugins[resource]
                self._allocations.mark_unhealthy(resource)
                self._on_capacity(self._allocations.capacity())

    async def _save(self) -> str:
        """Write the checkpoint. Return the error message, or "" on success."""
        try:
            async with self._save_lock:
                await asyncio.to_thread(write_private, self._path, self._allocations.dump())
        except OSError as error:
            log.warning("failed to write the device checkpoint", why=str(error))
            return f"failed to write {self._path}: {error.strerror}"
        return ""

    async def admit(self, pod: core.Pod) -> str:
        """Allocate devices to a pod's containers. Return the error message, or "" on success."""
        uid = pod.metadata.uid
        containers = (*pod.spec.initContainers, *pod.spec.containers)
        capacity = self._allocations.capacity()
        if not any(name in capacity for item in containers for name in item.resources.limits):
            return ""
        async with self._admission_lock:
            if (active_pod_uids := self._active_pod_uids()) is not None:
                self._allocations.retain_pods({*active_pod_uids, uid})
            try:
                for container in containers:
                    for pending in self._allocations.pending_requests(pod, container):
                        allocation = await self._allocate(pending)
                        self._allocations.grant(uid, container.name, pending.resource, allocation)
            except DeviceShortage as shortage:
                problem = str(shortage)
            except RpcError as error:
                problem = f"rpc error: code = {error.code().name} desc = {error.details()}"
            else:
                problem = await self._save()
            if problem:
                self._allocations.release(uid)
        return f"Allocate failed due to {problem}, which is unexpected" if problem else ""

    async def _allocate(self, pending: DeviceAllocationRequest) -> DeviceAllocation:
        plugin = self._plugins.get(pending.resource)
        if plugin is None:
            raise DeviceShortage(f"unknown Device Plugin {pending.resource}")
        preferred: Collection[str] = ()
        if (
            plugin.options.get_preferred_allocation_available
            and len(pending.reused) < pending.number
        ):
            preference = wire.ContainerPreferredAllocationRequest(
                available_deviceIDs=[*pending.reused, *pending.free],
                must_include_deviceIDs=pending.reused,
                allocation_size=pending.number,
            )
            answer = await plugin.stub.GetPreferredAllocation(
                wire.PreferredAllocationRequest(container_requests=[preference]), timeout=CALL_S
            )
            preferred = {
                name for response in answer.container_responses[:1] for name in response.deviceIDs
            }
        chosen = pending.choose(preferred)
        request = wire.ContainerAllocateRequest(devices_ids=chosen)
        reply = await plugin.stub.Allocate(
            wire.AllocateRequest(container_requests=[request]), timeout=CALL_S
        )
        if not reply.container_responses:
            raise DeviceShortage("no containers return in allocation response")
        return DeviceAllocation(chosen, reply.container_responses[0].SerializeToString())

    async def add_devices(self, spec: ContainerSpec, uid: str) -> ContainerSpec:
        """Run the PreStartContainer calls, and return the spec with the container's devices.

        Raises ContainerConfigError.
        """
        grants = self._allocations.grants(uid, spec.name)
        if not grants:
            return spec
        for resource, grant in grants.items():
            plugin = self._plugins.get(resource)
            if plugin is not None and plugin.options.pre_start_required:
                request = wire.PreStartContainerRequest(devices_ids=grant.devices)
                try:
                    await plugin.stub.PreStartContainer(request, timeout=CALL_S)
                except RpcError as error:
                    text = f"device plugin PreStartContainer rpc failed with err: {error.details()}"
                    raise ContainerConfigError(text) from None
        return allocations.apply_allocations(spec, (grant.response for grant in grants.values()))


class _Registration:
    """The Registration service for one directory."""

    def __init__(self, devices: DeviceManager, directory: Path) -> None:
        self._devices = devices
        self._directory = directory

    async def Register(  # noqa: N802  # The name is given by gRPC.
        self, request: wire.RegisterRequest, context: ServerCall
    ) -> wire.Empty:
        """Handle a plugin's registration."""
        try:
            await self._devices.register(request, self._directory)
        except ValueError as error:
            log.warning(
                "device plugin registration rejected",
                resource=request.resource_name,
                why=str(error),
            )
            await context.abort(StatusCode.INVALID_ARGUMENT, str(error))
        return wire.Empty()


def _prepare_directory(directory: Path) -> None:
    """Create the directory and remove stale sockets, which makes plugins register again.

    Raises OSError, also if another agent serves this directory.
    """
    directory.mkdir(mode=0o750, parents=True, exist_ok=True)
    with socket.socket(socket.AF_UNIX) as probe:
        if probe.connect_ex(str(directory / SOCKET)) == 0:
            raise OSError("another agent serves device plugins there")
    for path in directory.iterdir():
        if path.is_socket() or path.name == SOCKET:
            path.unlink(missing_ok=True)
