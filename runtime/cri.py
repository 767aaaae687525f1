"""The client of a real container runtime, which speaks CRI v1.

Calls are not ordered here; the agent serializes those for one container. Calls have deadlines, so a
hung runtime causes a TIMEOUT error rather than a hung agent.

For events, exec and signals, containerd's own API on the same socket does more than CRI, so it is
tried first. Any other runtime answers UNIMPLEMENTED, and the standard way follows.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from holdfast.api.containerd.v1 import events_pb2, events_pb2_grpc
from holdfast.api.cri.v1 import cri_pb2 as cri
from holdfast.api.cri.v1 import cri_pb2_grpc
from holdfast.api.objects.probe_failures import ListeningSocket
from holdfast.api.transport.channel import GrpcChannel
from holdfast.api.transport.status import RpcError, StatusCode
from holdfast.runtime import (
    attach,
    dns_redirect,
    oci_limits,
    podports,
    processes,
    runtime_config,
    traits,
    translate,
)
from holdfast.runtime.images import ctr, image_settings, snapshots
from holdfast.runtime.images.snapshots import SnapshotViews
from holdfast.runtime.interface import (
    AttachOptions,
    Connection,
    ContainerProcess,
    ContainerResources,
    ContainerRuntimeError,
    ContainerSpec,
    ContainerState,
    ExecCommand,
    ExecResult,
    ImageMount,
    InboundTraffic,
    RegistryCredentials,
    RuntimeCondition,
    RuntimeContainer,
    RuntimeErrorCode,
    RuntimeEvent,
    RuntimeImage,
    RuntimeVersion,
    Sandbox,
    SandboxSpec,
)
from holdfast.runtime.leftovers import sweep
from holdfast.runtime.polling import EventPoller
from holdfast.runtime.processes import NAMESPACE, TaskService
from holdfast.runtime.runtime_config import RuntimeConfig
from holdfast.runtime.specs import DnsRedirect
from holdfast.system.network import ip_families
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import shield

_Reply = TypeVar("_Reply")

CALL_TIMEOUT_S = 30.0
SANDBOX_TIMEOUT_S = 120.0  # This includes the CNI plugins.
PULL_TIMEOUT_S = 900.0
STATUS_POLL_TRIES, STATUS_POLL_S = 200, 0.05
EXEC_MARGIN_S = 10.0  # Time to kill a command that timed out.
_ERROR_CODES = {
    StatusCode.NOT_FOUND: RuntimeErrorCode.NOT_FOUND,
    StatusCode.UNAVAILABLE: RuntimeErrorCode.UNAVAILABLE,
    StatusCode.CANCELLED: RuntimeErrorCode.UNAVAILABLE,
    StatusCode.DEADLINE_EXCEEDED: RuntimeErrorCode.TIMEOUT,
    StatusCode.UNIMPLEMENTED: RuntimeErrorCode.NOT_SUPPORTED,
}
_LEFTOVER_TASK = re.compile(r"cannot delete running task (\w+)")
_BEING_REMOVED = "already in removing state"
"""How containerd refuses to remove a container while another call is doing so."""
_REMOVAL_POLL_S = 0.05
_CRI_O_TIMEOUT = (-1, b"command timed out")
"""The exit code and error output with which CRI-O reports that ExecSync timed out."""
_FILTERS = [f'namespace==k8s.io,topic=="{topic}"' for topic in translate.TOPICS]


class CriRuntime:
    """The `Runtime` implementation for CRI runtimes."""

    def __init__(self, socket: Path, primary_family: str = ip_families.IPV4) -> None:
        """`socket` is the path of the runtime's socket, which must be shorter than 108 bytes.

        The connection opens on first use. If a sandbox has an address of the IP family
        `primary_family`, that address is its `ip`.
        """
        self._primary_family = primary_family
        self._socket = socket
        self._channel = GrpcChannel(f"unix:{socket.absolute()}")
        self._runtime = cri_pb2_grpc.RuntimeServiceStub(self._channel)
        self._images = cri_pb2_grpc.ImageServiceStub(self._channel)
        self._events = events_pb2_grpc.EventsStub(self._channel)
        # The directory is next to the socket, so that containerd's shims see it at the same path.
        pipes = socket.absolute().parent / "holdfast-exec"
        self._processes = TaskService(self._channel, pipes, self._call)
        self._views = SnapshotViews(self._channel, self._call)
        # When each RunPodSandbox call that is still in progress began, in seconds since boot.
        self._starting: dict[object, float] = {}
        self._container_started = asyncio.Event()
        self._name = ""  # The runtime's name, once it has answered Version.

    async def _call(self, call: Awaitable[_Reply]) -> _Reply:
        try:
            return await call
        except RpcError as error:
            raise self._to_error(error) from None

    async def _stop(self, method: Any, request: Any, timeout_s: float) -> None:
        """Make a stop call, ignoring NotFound and retrying once.

        containerd fails with "ttrpc: closed" if the process exits on its own at that moment. The
        retry finds it stopped.
        """
        try:
            await self._call(_ignore_not_found(method(request, timeout=timeout_s)))
        except ContainerRuntimeError as failure:
            if failure.code is not RuntimeErrorCode.FAILED:
                raise
            await self._call(_ignore_not_found(method(request, timeout=timeout_s)))

    async def _remove(self, method: Any, request: Any) -> None:
        """Make a remove call, ignoring NotFound.

        An abandoned start may leave a task that CRI considers exited but cannot remove. Each such
        task is killed here once. A removal that is under way, as of a container that is restarting,
        is waited for.
        """
        ended_tasks: set[str] = set()
        deadline = time.monotonic() + SANDBOX_TIMEOUT_S
        while True:
            try:
                await self._call(_ignore_not_found(method(request, timeout=SANDBOX_TIMEOUT_S)))
            except ContainerRuntimeError as failure:
                if _BEING_REMOVED in failure.message and time.monotonic() < deadline:
                    await asyncio.sleep(_REMOVAL_POLL_S)
                    continue
                leftover = _LEFTOVER_TASK.search(failure.message)
                if leftover is None or leftover[1] in ended_tasks:
                    raise
                ended_tasks.add(leftover[1])
                await self._processes.discard(leftover[1])
            else:
                return

    def _to_error(self, error: RpcError) -> ContainerRuntimeError:
        code = _ERROR_CODES.get(error.code(), RuntimeErrorCode.FAILED)
        message = error.details() or error.code().name
        if code is RuntimeErrorCode.UNAVAILABLE:
            message = f"the runtime does not answer on {self._socket}: {message}"
        return ContainerRuntimeError(code, message)

    async def version(self) -> RuntimeVersion:
        """Return the runtime's name and version."""
        reply = await self._call(self._runtime.Version(cri.VersionRequest(), timeout=5))
        self._name = reply.runtime_name
        return RuntimeVersion(reply.runtime_name, reply.runtime_version)

    async def _runtime_name(self) -> str:
        if not self._name:
            with _if_supported():
                await self.version()
        return self._name

    async def _is_crio(self) -> bool:
        return await self._runtime_name() == traits.CRI_O.name

    async def conditions(self) -> list[RuntimeCondition]:
        """Return the runtime's status conditions."""
        reply = await self._call(self._runtime.Status(cri.StatusRequest(), timeout=5))
        return [
            RuntimeCondition(condition.type, condition.status, condition.reason, condition.message)
            for condition in reply.status.conditions
        ]

    async def setup(self) -> RuntimeConfig:
        """Return the runtime's configuration and features. This only reads, and sets nothing up."""
        request = cri.StatusRequest(verbose=True)
        reply = await self._call(self._runtime.Status(request, timeout=5))
        defaults = [handler.features for handler in reply.runtime_handlers if not handler.name]
        config = runtime_config.parse(reply.info)
        if config.state is None:  # Only containerd reports its whole configuration there.
            config = await self._complete_config(config)
        elif not config.sandbox_image:
            name, snapshotter = await asyncio.to_thread(image_settings.find, self._socket)
            config = config._replace(
                sandbox_image=name, snapshotter=snapshotter or config.snapshotter
            )
        return config._replace(
            strict_groups=reply.features.supplemental_groups_policy,
            recursive_readonly=any(features.recursive_read_only_mounts for features in defaults),
            user_namespaces=any(features.user_namespaces for features in defaults),
        )

    async def _complete_config(self, config: RuntimeConfig) -> RuntimeConfig:
        if await self._is_crio():
            from holdfast.runtime import crio

            return crio.to_runtime_config(await crio.read_config(self._socket))
        with _if_supported():
            call = self._runtime.RuntimeConfig(cri.RuntimeConfigRequest(), timeout=5)
            if (reply := await self._call(call)).HasField("linux"):
                return config._replace(systemd_cgroup=reply.linux.cgroup_driver == cri.SYSTEMD)
        return config

    async def remove_orphans(self, data: Path) -> int:
        """Remove the shims, networks and tasks left by interrupted starts, and return their number.

        `data` is the agent's data directory, which identifies its pods.
        """
        oldest_start_s = min([*self._starting.values(), time.clock_gettime(time.CLOCK_BOOTTIME)])
        return await sweep.remove_orphans(self, self._socket, data, oldest_start_s)

    async def has_container(self, container_id: str) -> bool:
        """Return whether the runtime may have this container, even if CRI does not list it."""
        with _if_supported():
            return await self._processes.has_container(container_id)
        return True

    async def network_namespace(self, sandbox_id: str) -> Path | None:
        """Return the path of a sandbox's network namespace, or None."""
        request = cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox_id, verbose=True)
        call = self._runtime.PodSandboxStatus(request, timeout=CALL_TIMEOUT_S)
        try:
            return translate.network_namespace((await self._call(call)).info)
        except ContainerRuntimeError as failure:
            if failure.code is RuntimeErrorCode.NOT_FOUND:  # It was removed after it was listed.
                return None
            raise

    async def run_sandbox(self, spec: SandboxSpec) -> str:
        """Create and start a sandbox with its network, and return its ID."""
        request = cri.RunPodSandboxRequest(
            config=translate.sandbox_config(spec), runtime_handler=spec.runtime_handler
        )
        start_key = object()
        self._starting[start_key] = time.clock_gettime(time.CLOCK_BOOTTIME)
        try:
            call = self._runtime.RunPodSandbox(request, timeout=SANDBOX_TIMEOUT_S)
            return (await self._call(call)).pod_sandbox_id
        finally:
            del self._starting[start_key]

    async def sandbox_status(self, sandbox_id: str) -> Sandbox:
        """Return a sandbox, including its IP addresses."""
        request = cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox_id)
        call = self._runtime.PodSandboxStatus(request, timeout=CALL_TIMEOUT_S)
        status = (await self._call(call)).status
        ips = [status.network.ip, *(entry.ip for entry in status.network.additional_ips)]
        # containerd lists IPv4 first, whichever family is the node's primary one.
        ips.sort(key=lambda ip: ip_families.family_of(ip) != self._primary_family)
        others = [ip for ip in ips if ip_families.family_of(ip) != ip_families.family_of(ips[0])]
        return translate.sandbox(status)._replace(ip=ips[0], additional_ips=tuple(others[:1]))

    async def stop_sandbox(self, sandbox_id: str) -> None:
        """Kill a sandbox's processes and release its address. This is idempotent."""
        if await self._is_crio():  # It would use the call's whole deadline as a grace period.
            for container_id in await self._running_containers(sandbox_id):
                with contextlib.suppress(ContainerRuntimeError):  # It may have exited meanwhile.
                    await self.signal_container(container_id, "SIGKILL")
                await self.stop_container(container_id, 0)
        request = cri.StopPodSandboxRequest(pod_sandbox_id=sandbox_id)
        await self._stop(self._runtime.StopPodSandbox, request, SANDBOX_TIMEOUT_S)

    async def remove_sandbox(self, sandbox_id: str) -> None:
        """Stop and remove a sandbox and its containers, if it exists.

        containerd's removal includes a stop, which runs the CNI plugins even if they have run.
        """
        request = cri.RemovePodSandboxRequest(pod_sandbox_id=sandbox_id)
        if await self._runtime_name() == traits.DEFAULT.name:
            try:
                await self._remove(self._runtime.RemovePodSandbox, request)
            except ContainerRuntimeError as failure:
                if failure.code is not RuntimeErrorCode.FAILED:  # See `_stop`.
                    raise
            else:
                return
        await self.stop_sandbox(sandbox_id)
        await self._remove(self._runtime.RemovePodSandbox, request)

    async def list_sandboxes(self) -> list[Sandbox]:
        """Return all sandboxes, without their addresses."""
        call = self._runtime.ListPodSandbox(cri.ListPodSandboxRequest(), timeout=CALL_TIMEOUT_S)
        return [translate.sandbox(item) for item in (await self._call(call)).items]

    async def create_container(
        self, sandbox_id: str, spec: ContainerSpec, sandbox: SandboxSpec
    ) -> str:
        """Create a container and return its ID. Its image must be on the node."""
        has_limits = bool(spec.ulimits or spec.pids_limit)
        if has_limits and await self._is_crio():
            message = "ulimits and a limit on processes need containerd, but this node has CRI-O"
            raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)
        request = cri.CreateContainerRequest(
            pod_sandbox_id=sandbox_id,
            config=translate.container_config(spec, sandbox),
            sandbox_config=translate.sandbox_config(sandbox),
        )
        call = self._runtime.CreateContainer(request, timeout=SANDBOX_TIMEOUT_S)
        container_id: str = (await self._call(call)).container_id
        # containerd knows the field for strict groups only from version 2 on.
        if has_limits or (spec.security.strict_groups and not await self._is_crio()):
            edit = partial(oci_limits.with_limits, wanted=spec)
            await self._processes.edit_spec(container_id, edit)
        return container_id

    async def start_container(self, container_id: str) -> None:
        """Start a created container."""
        request = cri.StartContainerRequest(container_id=container_id)
        try:
            await self._call(self._runtime.StartContainer(request, timeout=SANDBOX_TIMEOUT_S))
        except ContainerRuntimeError as failure:
            raise ContainerRuntimeError(failure.code, oci_limits.explain(failure.message)) from None
        self._container_started.set()

    async def stop_container(self, container_id: str, grace_s: int, stop_signal: str = "") -> None:
        """Send SIGTERM, then SIGKILL after `grace_s`, and wait for the exit. NotFound is ignored.

        Before CRI 1.33, a runtime knows only the image's stop signal. A custom `stop_signal` is
        therefore sent from here, and the runtime kills what is left after the grace period.
        """
        if stop_signal and grace_s:
            pid = await self._main_pid(container_id)
            if pid and await self._processes.end(pid, container_id, stop_signal, grace_s):
                grace_s = 0
        request = cri.StopContainerRequest(container_id=container_id, timeout=grace_s)
        await self._stop(self._runtime.StopContainer, request, grace_s + CALL_TIMEOUT_S)

    async def signal_container(self, container_id: str, name: str) -> None:
        """Send a signal to a container's main process. CRI has no call for that."""
        with _if_supported():
            await self._processes.send_signal(container_id, name)
            return
        processes.signal_process(await self._running_pid(container_id), container_id, name)

    async def writable_layer(self, container_id: str) -> Path:
        """Return the directory of a container's changes to its image. CRI has no call for that."""
        snapshotter = (await self.setup()).snapshotter
        with _if_supported():
            return await self._views.upper_directory(snapshotter, container_id)
        message = "keeping a container's files needs containerd with overlayfs"
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)

    async def _running_pid(self, container_id: str) -> int:
        """Return the PID of a container's main process. Fail if there is none."""
        request = cri.ContainerStatusRequest(container_id=container_id, verbose=True)
        reply = await self._call(self._runtime.ContainerStatus(request, timeout=CALL_TIMEOUT_S))
        if reply.status.state != cri.CONTAINER_RUNNING:
            raise ContainerRuntimeError(RuntimeErrorCode.NOT_FOUND, "the container is not running")
        if pid := translate.process_id(reply.info):
            return pid
        message = "this is unavailable, because the runtime does not report the container's process"
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)

    async def _main_pid(self, container_id: str) -> int:
        """Return the PID of a container's main process, or 0 if it has none."""
        request = cri.ContainerStatusRequest(container_id=container_id, verbose=True)
        call = self._runtime.ContainerStatus(request, timeout=CALL_TIMEOUT_S)
        try:
            return translate.process_id((await self._call(call)).info)
        except ContainerRuntimeError as failure:
            if failure.code is RuntimeErrorCode.NOT_FOUND:
                return 0
            raise

    async def remove_container(self, container_id: str) -> None:
        """Remove a container, even a running one, if it exists."""
        if await self._is_crio():  # See `stop_sandbox`.
            await self.stop_container(container_id, 0)
        request = cri.RemoveContainerRequest(container_id=container_id)
        await self._remove(self._runtime.RemoveContainer, request)

    async def container_status(self, container_id: str) -> RuntimeContainer:
        """Return a container with its full status."""
        request = cri.ContainerStatusRequest(container_id=container_id)
        call = self._runtime.ContainerStatus(request, timeout=CALL_TIMEOUT_S)
        return translate.container_status((await self._call(call)).status)

    async def list_containers(self) -> list[RuntimeContainer]:
        """Return all containers, without start and exit times, exit codes or reasons."""
        call = self._runtime.ListContainers(cri.ListContainersRequest(), timeout=CALL_TIMEOUT_S)
        return [translate.from_cri_container(item) for item in (await self._call(call)).containers]

    async def update_resources(self, container_id: str, resources: ContainerResources) -> None:
        """Change a running container's limits in place."""
        request = cri.UpdateContainerResourcesRequest(
            container_id=container_id, linux=translate.to_cri_resources(resources)
        )
        call = self._runtime.UpdateContainerResources(request, timeout=CALL_TIMEOUT_S)
        await self._call(call)

    async def exec_sync(
        self, container_id: str, command: tuple[str, ...], timeout_s: float
    ) -> ExecResult:
        """Run a command in a container and wait for it. A `timeout_s` of 0 means no timeout."""
        whole_timeout_s = max(1, round(timeout_s)) if timeout_s else 0
        request = cri.ExecSyncRequest(
            container_id=container_id, cmd=command, timeout=whole_timeout_s
        )
        call = asyncio.create_task(self._call(self._runtime.ExecSync(request)))
        try:
            reply = await self._exec_reply(call, timeout_s + EXEC_MARGIN_S if timeout_s else None)
        finally:
            call.cancel()
        if (reply.exit_code, reply.stderr) == _CRI_O_TIMEOUT:
            raise ContainerRuntimeError(RuntimeErrorCode.TIMEOUT, reply.stderr.decode())
        return ExecResult(reply.exit_code, reply.stdout, reply.stderr)

    async def _exec_reply(self, call: asyncio.Task[_Reply], limit_s: float | None) -> _Reply:
        """Return the reply of an ExecSync call, which should come within `limit_s` unless None.

        containerd kills a command that times out, but then waits until the command's children have
        closed its output. That is a TIMEOUT. A containerd that hangs is UNAVAILABLE instead, since
        the command may be fine, and one that has just recovered gets `limit_s` once more.
        """
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(limit_s):
                return await shield(call)
        try:
            await self.version()
        except ContainerRuntimeError:
            message = f"the runtime does not answer on {self._socket}"
            raise ContainerRuntimeError(RuntimeErrorCode.UNAVAILABLE, message) from None
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(limit_s):
                return await call
        message = "the command timed out, and its output is still open"
        raise ContainerRuntimeError(RuntimeErrorCode.TIMEOUT, message)

    async def exec(self, container_id: str, command: ExecCommand) -> ContainerProcess:
        """Start a command in a container and connect to its streams."""
        with _if_supported():
            return await self._processes.start(container_id, command)
        if command.user or command.env or command.working_dir or command.detached:
            message = "only containerd can detach a command, or set its user, variables or folder"
            raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)
        request = cri.ExecRequest(
            container_id=container_id,
            cmd=command.arguments,
            tty=command.tty,
            stdin=command.stdin,
            stdout=True,
            stderr=not command.tty,
        )
        url = (await self._call(self._runtime.Exec(request, timeout=CALL_TIMEOUT_S))).url
        process = await attach.attach(url, _stream_names(request), None, once=True)
        if command.columns and command.rows:
            await process.resize(command.columns, command.rows)
        return process

    async def root_directory(self, container_id: str) -> Path:
        """Return a path at which the node sees the files of a running container."""
        return Path(f"/proc/{await self._running_pid(container_id)}/root")

    async def attach(self, container_id: str, wanted: AttachOptions) -> ContainerProcess:
        """Attach to a container's main process, with the streams that `wanted` selects."""
        stdin, tty, output, stdin_once = wanted
        stderr = output and not tty
        request = cri.AttachRequest(
            container_id=container_id, stdin=stdin, tty=tty, stdout=output, stderr=stderr
        )
        url = (await self._call(self._runtime.Attach(request, timeout=CALL_TIMEOUT_S))).url
        return await attach.attach(
            url, _stream_names(request), partial(self._exit_code, container_id), once=stdin_once
        )

    async def _exit_code(self, container_id: str) -> int:
        """Return the exit code after the output has closed.

        The runtime reports the exit with a delay, which is long under load, so this polls.
        """
        for _ in range(STATUS_POLL_TRIES):
            status = await self.container_status(container_id)
            if status.state is ContainerState.EXITED:
                return status.exit_code
            await asyncio.sleep(STATUS_POLL_S)
        raise ContainerRuntimeError(
            RuntimeErrorCode.FAILED, "the runtime did not report the container's exit code"
        )

    async def connect(self, sandbox_id: str, port: int, address: str = "") -> Connection:
        """Connect to a TCP port on the sandbox's loopback, falling back to the pod's `address`."""
        return await podports.connect(await self._sandbox_pid(sandbox_id), port, address)

    async def create_socket(self, sandbox_id: str, family: socket.AddressFamily) -> socket.socket:
        """Return an unconnected TCP socket in the sandbox's network namespace."""
        return await podports.create_socket(await self._sandbox_pid(sandbox_id), family)

    async def redirect_dns(self, sandbox_id: str, redirect: DnsRedirect) -> None:
        """Redirect DNS queries in the sandbox's network, for as long as the sandbox exists."""
        # Not the namespace of its process, whose PID a process of the host may have taken over.
        if (namespace := await self.network_namespace(sandbox_id)) is None:
            message = "the runtime does not report the pod's network namespace"
            raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)
        await dns_redirect.redirect(namespace, redirect)

    async def listening_sockets(self, sandbox_id: str) -> list[ListeningSocket]:
        """Return the listening TCP sockets of the sandbox's network, or none if that is unknown."""
        return await asyncio.to_thread(
            podports.listening_sockets, await self._sandbox_pid(sandbox_id)
        )

    async def has_unix_listener(self, sandbox_id: str) -> bool:
        """Return whether a Unix socket is known to listen in the sandbox's network."""
        process = await self._sandbox_pid(sandbox_id)
        return await asyncio.to_thread(podports.has_unix_listener, process)

    async def inbound_traffic(self, sandbox_id: str) -> InboundTraffic:
        """Return the traffic that the host's kernel sees in the sandbox's network."""
        tables = Path(f"/proc/{await self._sandbox_pid(sandbox_id)}/net")
        return await asyncio.to_thread(podports.inbound_traffic, tables)

    async def has_unanswered_request(self, sandbox_id: str, within_s: float) -> bool:
        """Ask the host's kernel about the connections in the sandbox's network."""
        return await podports.has_unanswered_request(await self._sandbox_pid(sandbox_id), within_s)

    async def _sandbox_pid(self, sandbox_id: str) -> int:
        """Return a process in a sandbox's network: its pause process, or else a container's."""
        request = cri.PodSandboxStatusRequest(pod_sandbox_id=sandbox_id, verbose=True)
        call = self._runtime.PodSandboxStatus(request, timeout=CALL_TIMEOUT_S)
        reply = await self._call(call)
        if pid := translate.process_id(reply.info):
            return pid
        if reply.status.state != cri.SANDBOX_READY:
            raise ContainerRuntimeError(RuntimeErrorCode.NOT_FOUND, "the pod's sandbox has exited")
        if not (running := await self._running_containers(sandbox_id)):
            raise ContainerRuntimeError(RuntimeErrorCode.FAILED, "the pod has no running container")
        return await self._running_pid(running[0])

    async def _running_containers(self, sandbox_id: str) -> list[str]:
        """Return the IDs of a sandbox's running containers, the oldest first."""
        request = cri.ListContainersRequest(filter=cri.ContainerFilter(pod_sandbox_id=sandbox_id))
        request.filter.state.state = cri.CONTAINER_RUNNING
        reply = await self._call(self._runtime.ListContainers(request, timeout=CALL_TIMEOUT_S))
        return [item.id for item in sorted(reply.containers, key=lambda item: item.created_at)]

    async def reopen_log(self, container_id: str) -> None:
        """Make the runtime reopen a container's log file after it was renamed."""
        request = cri.ReopenContainerLogRequest(container_id=container_id)
        await self._call(self._runtime.ReopenContainerLog(request, timeout=CALL_TIMEOUT_S))

    async def image_status(self, image: str) -> RuntimeImage | None:
        """Return the image, or None if it is not on the node."""
        request = cri.ImageStatusRequest(image=cri.ImageSpec(image=image))
        reply = await self._call(self._images.ImageStatus(request, timeout=CALL_TIMEOUT_S))
        return translate.image(reply.image) if reply.HasField("image") else None

    async def image_config(self, image_id: str) -> bytes:
        """Return an image's configuration. CRI's own copy lacks Docker's health check."""
        from holdfast.api.containerd.v1 import content_pb2, content_pb2_grpc

        async def read_blob() -> bytes:
            stub = content_pb2_grpc.ContentStub(self._channel)
            blob = content_pb2.ReadContentRequest(digest=image_id)
            pieces = stub.Read(blob, metadata=NAMESPACE, timeout=CALL_TIMEOUT_S)
            return b"".join([piece.data async for piece in pieces])

        with contextlib.suppress(ContainerRuntimeError):  # Only containerd has this service.
            return await self._call(read_blob())
        return translate.image_config((await self._verbose_image_status(image_id)).info)

    async def _verbose_image_status(self, image: str) -> cri.ImageStatusResponse:
        request = cri.ImageStatusRequest(image=cri.ImageSpec(image=image), verbose=True)
        reply: cri.ImageStatusResponse = await self._call(
            self._images.ImageStatus(request, timeout=CALL_TIMEOUT_S)
        )
        if not reply.HasField("image"):
            message = f'image "{image}" is not on the machine'
            raise ContainerRuntimeError(RuntimeErrorCode.NOT_FOUND, message)
        return reply

    async def pull_image(self, image: str, credentials: RegistryCredentials | None = None) -> str:
        """Pull an image and return its reference."""
        request = cri.PullImageRequest(image=cri.ImageSpec(image=image))
        if credentials is not None:
            request.auth.username, request.auth.password = credentials
        reply = await self._call(self._images.PullImage(request, timeout=PULL_TIMEOUT_S))
        return reply.image_ref

    async def import_images(self, archive: AsyncIterator[bytes]) -> None:
        """Import the images of an archive. CRI has no call for this, so it uses `ctr` or skopeo."""
        with _if_supported():
            await self._processes.has_container("none")  # This shows that `ctr` can work.
            await ctr.import_stream(self._socket, archive)
            return
        if not await self._is_crio():
            message = "the runtime of this node cannot import images: push them to a registry"
            raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)
        from holdfast.runtime import crio
        from holdfast.runtime.images import skopeo

        config = await crio.read_config(self._socket)
        await skopeo.import_stream(crio.image_store(config), Path(config["root"]), archive)

    async def cached_blobs(self, digests: Sequence[str]) -> set[str]:
        """Return those of the layers that an archive for `import_images` may leave out."""
        from holdfast.api.containerd.v1 import content_pb2, content_pb2_grpc

        stub, cached = content_pb2_grpc.ContentStub(self._channel), set()
        for digest in digests:
            with contextlib.suppress(ContainerRuntimeError):  # Only containerd has this service.
                request = content_pb2.ContentDigest(digest=digest)
                await self._call(stub.Info(request, metadata=NAMESPACE, timeout=CALL_TIMEOUT_S))
                cached.add(digest)
        return cached

    async def list_images(self) -> list[RuntimeImage]:
        """Return all images on the node."""
        call = self._images.ListImages(cri.ListImagesRequest(), timeout=CALL_TIMEOUT_S)
        return [translate.image(item) for item in (await self._call(call)).images]

    async def remove_image(self, image: str) -> None:
        """Remove an image with all its names, if it exists."""
        request = cri.RemoveImageRequest(image=cri.ImageSpec(image=image))
        call = self._images.RemoveImage(request, timeout=CALL_TIMEOUT_S)
        await self._call(_ignore_not_found(call))

    async def view_image(self, image: str, key: str) -> ImageMount:
        """Return a mount for an image's files, which stay available until `release_image(key)`."""
        reply = await self._verbose_image_status(image)
        if await self._is_crio():
            from holdfast.runtime import crio

            config = await crio.read_config(self._socket)
            return await asyncio.to_thread(crio.image_mount, config, reply.image.id)
        snapshotter = (await self.setup()).snapshotter
        with _if_supported():
            return await self._views.make(snapshotter, snapshots.chain(reply.info), key)
        message = "image volumes are unavailable with the runtime of this node"
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)

    async def release_image(self, key: str) -> None:
        """Release a snapshot that `view_image` created."""
        with _if_supported():
            await self._views.remove((await self.setup()).snapshotter, key)

    async def image_directory(self) -> Path:
        """Return the mount point of the image file system."""
        call = self._images.ImageFsInfo(cri.ImageFsInfoRequest(), timeout=CALL_TIMEOUT_S)
        (filesystem, *_) = (await self._call(call)).image_filesystems
        return Path(filesystem.fs_id.mountpoint)

    async def events(self) -> AsyncIterator[RuntimeEvent]:
        """Yield runtime events from now on.

        Raises ContainerRuntimeError when the runtime disconnects.
        """
        stream = self._events.Subscribe(events_pb2.SubscribeRequest(filters=_FILTERS))
        try:
            async for envelope in stream:
                event = translate.from_containerd_event(envelope)
                if event is not None:
                    yield event
        except RpcError as error:
            if error.code() is not StatusCode.UNIMPLEMENTED:
                raise self._to_error(error) from None
        else:
            message = "containerd ended its stream of events"
            raise ContainerRuntimeError(RuntimeErrorCode.UNAVAILABLE, message)
        finally:
            stream.cancel()
        async for event in EventPoller(self).events(self._container_started):
            yield event

    async def close(self) -> None:
        """Close the connection. Containers keep running."""
        await self._channel.close()


class _if_supported:  # noqa: N801 (like contextlib.suppress)
    """Skips the rest of the block if the runtime does not implement one of its calls."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        code = error.code if isinstance(error, ContainerRuntimeError) else None
        return code is RuntimeErrorCode.NOT_SUPPORTED


def _stream_names(request: cri.ExecRequest | cri.AttachRequest) -> tuple[str, ...]:
    names = tuple(name for name in ("stdin", "stdout", "stderr") if getattr(request, name))
    return (*names, "resize") if request.tty else names


async def _ignore_not_found(call: Awaitable[object]) -> None:
    try:
        await call
    except RpcError as error:
        if error.code() is not StatusCode.NOT_FOUND:
            raise
