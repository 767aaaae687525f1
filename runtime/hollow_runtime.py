"""A fake container runtime, which sleeps for simulated durations and runs no real containers.

"Hollow" means simulated, as in kubemark. The sandboxes, containers and images are plain data in a
`HollowMachine`. The agent's tests run on this runtime, and the conformance suite checks it against
containerd's behaviour. Tests inject failures with `kill`, `out_of_memory` and `set_unavailable`.
"""

from __future__ import annotations

import asyncio
import random
import socket
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path

from holdfast.api.objects.probe_failures import ListeningSocket
from holdfast.runtime import hollow_processes
from holdfast.runtime.hollow import SIGKILLED, SIGTERMED, HollowMachine, HollowTimings
from holdfast.runtime.interface import (
    AttachOptions,
    Connection,
    ContainerProcess,
    ContainerResources,
    ContainerRuntimeError,
    ContainerSpec,
    ExecCommand,
    ExecResult,
    ImageMount,
    InboundTraffic,
    RegistryCredentials,
    RuntimeCondition,
    RuntimeContainer,
    RuntimeErrorCode,
    RuntimeEvent,
    RuntimeEventKind,
    RuntimeImage,
    RuntimeVersion,
    Sandbox,
    SandboxSpec,
)
from holdfast.runtime.runtime_config import RuntimeConfig
from holdfast.runtime.specs import DnsRedirect

EVENTS_WAITING_MAX = 10_000


class HollowRuntime:
    """A `Runtime` implementation without real containers."""

    def __init__(
        self,
        machine: HollowMachine,
        clock: Callable[[], float],
        timings: HollowTimings,
        rng: random.Random,
    ) -> None:
        self._machine = machine
        self._clock = clock
        self._timings = timings
        self._rng = rng
        # One event queue per subscriber. None in a queue ends that subscription.
        self._listeners: list[asyncio.Queue[RuntimeEvent | None]] = []
        self._unavailable = False
        self._logs: dict[str, Path] = {}

    def kill(self, container_id: str, exit_code: int = SIGKILLED, reason: str = "") -> None:
        """Simulate a container that exits on its own."""
        if self._machine.exit(container_id, exit_code, self._clock(), reason):
            self._emit(RuntimeEventKind.EXITED, container_id, exit_code)

    def out_of_memory(self, container_id: str) -> None:
        """Simulate an OOM kill."""
        self._emit(RuntimeEventKind.OOM, container_id)
        self.kill(container_id, SIGKILLED, "OOMKilled")

    def set_unavailable(self, away: bool) -> None:
        """Start a simulated outage of the runtime if `away` is true, or else end it.

        Containers keep running.
        """
        self._unavailable = away
        if away:
            for listener in self._listeners:
                listener.put_nowait(None)

    def _emit(self, kind: RuntimeEventKind, runtime_id: str, exit_code: int = 0) -> None:
        event = RuntimeEvent(kind, runtime_id, self._clock(), exit_code)
        for listener in self._listeners:
            if listener.qsize() < EVENTS_WAITING_MAX:
                listener.put_nowait(event)

    async def _simulate_call(self, mean_s: float = 0.0) -> float:
        """Sleep for a call's simulated duration, and return the time afterwards."""
        if self._unavailable:
            raise ContainerRuntimeError(
                RuntimeErrorCode.UNAVAILABLE, "the hollow container runtime is unavailable"
            )
        if mean_s:
            await asyncio.sleep(self._timings.draw(mean_s, self._rng))
        return self._clock()

    async def version(self) -> RuntimeVersion:
        """Return the runtime's name and version."""
        await self._simulate_call()
        return RuntimeVersion("hollow", "1")

    async def conditions(self) -> list[RuntimeCondition]:
        """Report the runtime and its network as ready."""
        await self._simulate_call()
        return [RuntimeCondition(kind, True, "", "") for kind in ("RuntimeReady", "NetworkReady")]

    async def setup(self) -> RuntimeConfig:
        """Return the default configuration."""
        await self._simulate_call()
        return RuntimeConfig()

    async def remove_orphans(self, data: Path) -> int:  # noqa: ARG002
        """Return 0, because a simulated runtime never leaves orphans."""
        return 0

    async def run_sandbox(self, spec: SandboxSpec) -> str:
        """Create and start a sandbox, and return its ID."""
        sandbox = self._machine.run_sandbox(
            spec, await self._simulate_call(self._timings.sandbox_s)
        )
        self._emit(RuntimeEventKind.STARTED, sandbox.id)
        return sandbox.id

    async def sandbox_status(self, sandbox_id: str) -> Sandbox:
        """Return a sandbox, including its IP address."""
        await self._simulate_call()
        return self._machine.sandbox(sandbox_id)

    async def stop_sandbox(self, sandbox_id: str) -> None:
        """Kill a sandbox's containers."""
        now = await self._simulate_call(self._timings.stop_s)
        sandbox = self._machine.sandboxes.get(sandbox_id)
        for container_id in self._machine.stop_sandbox(sandbox_id, now):
            self._emit(RuntimeEventKind.EXITED, container_id, SIGKILLED)
        if sandbox is not None and sandbox.ready:
            self._emit(RuntimeEventKind.EXITED, sandbox_id, SIGKILLED)

    async def remove_sandbox(self, sandbox_id: str) -> None:
        """Remove a sandbox and its containers."""
        await self.stop_sandbox(sandbox_id)
        self._machine.remove_sandbox(sandbox_id, self._clock())

    async def list_sandboxes(self) -> list[Sandbox]:
        """Return all sandboxes, without their addresses."""
        await self._simulate_call()
        return [sandbox._replace(ip="") for sandbox in self._machine.sandboxes.values()]

    async def create_container(
        self, sandbox_id: str, spec: ContainerSpec, sandbox: SandboxSpec
    ) -> str:
        """Create a container and return its ID."""
        now = await self._simulate_call(self._timings.create_s)
        for existing in self._machine.containers.values():
            if (existing.sandbox_id, existing.name, existing.attempt) == (
                sandbox_id,
                spec.name,
                spec.attempt,
            ):
                name = f"{spec.name}_{sandbox.name}"
                raise ContainerRuntimeError(
                    RuntimeErrorCode.FAILED, f'container name "{name}" is reserved'
                )
        container_id = self._machine.create(sandbox_id, spec, now)
        if sandbox.log_directory and spec.log_path:
            self._logs[container_id] = Path(sandbox.log_directory, spec.log_path)
        return container_id

    def _open_log(self, container_id: str) -> None:
        if container_id in self._logs:
            self._logs[container_id].touch()

    async def start_container(self, container_id: str) -> None:
        """Start a created container."""
        self._machine.start(container_id, await self._simulate_call(self._timings.start_s))
        self._open_log(container_id)
        self._emit(RuntimeEventKind.STARTED, container_id)

    async def stop_container(self, container_id: str, grace_s: int, stop_signal: str = "") -> None:  # noqa: ARG002
        """Stop a container. Its exit code is that of SIGTERM, or of SIGKILL if `grace_s` is 0."""
        now = await self._simulate_call(self._timings.stop_s)
        exit_code = SIGTERMED if grace_s else SIGKILLED
        if self._machine.exit(container_id, exit_code, now):
            self._emit(RuntimeEventKind.EXITED, container_id, exit_code)

    async def signal_container(self, container_id: str, name: str) -> None:
        """Send a signal. A simulated container ignores all but SIGTERM and SIGKILL."""
        now = await self._simulate_call()
        exit_code = {"SIGTERM": SIGTERMED, "SIGKILL": SIGKILLED}.get(name)
        if exit_code is not None and self._machine.exit(container_id, exit_code, now):
            self._emit(RuntimeEventKind.EXITED, container_id, exit_code)

    async def writable_layer(self, container_id: str) -> Path:  # noqa: ARG002
        """Fail, because simulated containers have no files."""
        message = "a simulated container has no files to keep"
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)

    async def remove_container(self, container_id: str) -> None:
        """Remove a container, even a running one."""
        now = await self._simulate_call()
        if self._machine.exit(container_id, SIGKILLED, now):
            self._emit(RuntimeEventKind.EXITED, container_id, SIGKILLED)
        self._machine.remove(container_id)

    async def container_status(self, container_id: str) -> RuntimeContainer:
        """Return a container with its full status."""
        await self._simulate_call()
        return self._machine.container(container_id)

    async def list_containers(self) -> list[RuntimeContainer]:
        """Return all containers, without start and exit times, exit codes or reasons."""
        await self._simulate_call()
        return [
            existing._replace(started_at=0.0, finished_at=0.0, exit_code=0, reason="")
            for existing in self._machine.containers.values()
        ]

    async def update_resources(self, container_id: str, resources: ContainerResources) -> None:
        """Change a running container's limits in place."""
        await self._simulate_call()
        self._machine.resize(container_id, resources)

    async def exec_sync(
        self, container_id: str, command: tuple[str, ...], timeout_s: float
    ) -> ExecResult:
        """Simulate `true`, `false` or `echo`. A `sleep` beyond the timeout fails with TIMEOUT."""
        await self._simulate_call()
        if command[0] == "sleep" and 0 < timeout_s < float(command[1]):
            raise ContainerRuntimeError(
                RuntimeErrorCode.TIMEOUT, f"command timed out after {timeout_s:g} s"
            )
        return self._machine.exec(container_id, command)

    async def exec(self, container_id: str, command: ExecCommand) -> ContainerProcess:
        """Start a simulated command (see `hollow_processes`)."""
        await self._simulate_call()
        return hollow_processes.start(self._machine, container_id, command)

    async def root_directory(self, container_id: str) -> Path:
        """Fail, because a simulated container has no files."""
        message = f"the simulated container {container_id} has no files"
        raise ContainerRuntimeError(RuntimeErrorCode.NOT_SUPPORTED, message)

    async def attach(self, container_id: str, wanted: AttachOptions) -> ContainerProcess:
        """Attach to a simulated process that echoes its input."""
        await self._simulate_call()
        return hollow_processes.attach(self._machine, container_id, stdin=wanted.stdin)

    async def connect(self, sandbox_id: str, port: int, address: str = "") -> Connection:  # noqa: ARG002
        """Connect to the simulated echo port (RFC 862) or HTTP port. Other ports refuse."""
        await self._simulate_call()
        return await hollow_processes.connect(self._machine, sandbox_id, port)

    async def create_socket(self, sandbox_id: str, family: socket.AddressFamily) -> socket.socket:
        """Return an ordinary TCP socket, because a hollow sandbox has no network of its own."""
        await self._simulate_call()
        if sandbox_id not in self._machine.sandboxes:
            raise ContainerRuntimeError(RuntimeErrorCode.NOT_FOUND, "the pod's sandbox has exited")
        return socket.socket(family)

    async def redirect_dns(self, sandbox_id: str, redirect: DnsRedirect) -> None:
        """Do nothing, because a hollow sandbox has no network of its own."""

    async def listening_sockets(self, sandbox_id: str) -> list[ListeningSocket]:  # noqa: ARG002
        """Return no socket, because a hollow sandbox has no network of its own."""
        return []

    async def has_unix_listener(self, sandbox_id: str) -> bool:  # noqa: ARG002
        """Return False, because a hollow sandbox has no network of its own."""
        return False

    async def inbound_traffic(self, sandbox_id: str) -> InboundTraffic:  # noqa: ARG002
        """Return no traffic, because a hollow sandbox has no network of its own."""
        return InboundTraffic()

    async def has_unanswered_request(self, sandbox_id: str, within_s: float) -> bool:  # noqa: ARG002
        """Return False, because a hollow sandbox has no clients."""
        return False

    async def reopen_log(self, container_id: str) -> None:
        """Create the container's log file, which stays empty."""
        await self._simulate_call()
        self._machine.running(container_id)  # Raises an error unless the container is running.
        self._open_log(container_id)

    async def image_status(self, image: str) -> RuntimeImage | None:
        """Return the image, or None if it is not on the node."""
        await self._simulate_call()
        return self._machine.find_image(image)

    async def image_config(self, image_id: str) -> bytes:  # noqa: ARG002
        """Return a configuration that declares nothing."""
        await self._simulate_call()
        return b"{}"

    async def pull_image(self, image: str, credentials: RegistryCredentials | None = None) -> str:
        """Pull an image and return its reference."""
        await self._simulate_call(self._timings.pull_s)
        return self._machine.pull(image, credentials)

    async def import_images(self, archive: AsyncIterator[bytes]) -> None:  # noqa: ARG002
        """Fail with NOT_SUPPORTED, because hollow images have no files."""
        raise ContainerRuntimeError(
            RuntimeErrorCode.NOT_SUPPORTED, "a hollow runtime cannot import images"
        )

    async def cached_blobs(self, digests: Sequence[str]) -> set[str]:  # noqa: ARG002
        """Return those of the layers that an archive for `import_images` may leave out."""
        return set()

    async def list_images(self) -> list[RuntimeImage]:
        """Return the images that were preloaded by name or pulled."""
        await self._simulate_call()
        return self._machine.images()

    async def remove_image(self, image: str) -> None:
        """Remove an image by its ID."""
        await self._simulate_call()
        self._machine.drop(image)

    async def view_image(self, image: str, key: str) -> ImageMount:  # noqa: ARG002
        """Return an empty read-only tmpfs, because hollow images have no files."""
        if await self.image_status(image) is None:
            raise ContainerRuntimeError(
                RuntimeErrorCode.NOT_FOUND, f'image "{image}" is not on the machine'
            )
        return ImageMount("tmpfs", "hollow", ("ro", "mode=755"))

    async def release_image(self, key: str) -> None:
        """Do nothing, because there are no snapshots."""

    async def image_directory(self) -> Path:
        """Return the root directory. Hollow images use no disk space."""
        return Path("/")

    async def events(self) -> AsyncIterator[RuntimeEvent]:
        """Yield runtime events from now on."""
        await self._simulate_call()
        listener: asyncio.Queue[RuntimeEvent | None] = asyncio.Queue()
        self._listeners.append(listener)
        try:
            while (event := await listener.get()) is not None:
                yield event
        finally:
            self._listeners.remove(listener)
        raise ContainerRuntimeError(RuntimeErrorCode.UNAVAILABLE, "the hollow runtime went away")

    async def close(self) -> None:
        """Do nothing, because there is no connection."""
