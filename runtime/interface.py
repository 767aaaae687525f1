"""The interface between the node agent and a container runtime, in plain data types.

The terms are CRI's (sandbox, container, attempt), but the agent never sees a runtime's protobuf
messages. Times are Unix seconds as floats, and 0.0 means never. `CriRuntime` and `HollowRuntime`
implement the interface, and every failure is a ContainerRuntimeError.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol, TypeAlias

from holdfast.api.objects.probe_failures import ListeningSocket
from holdfast.runtime.runtime_config import RuntimeConfig
from holdfast.runtime.specs import (
    USERNS_LENGTH,
    ContainerDevice,
    ContainerMount,
    ContainerResources,
    ContainerSecurity,
    ContainerSpec,
    DnsConfig,
    DnsRedirect,
    MountPropagation,
    PortMapping,
    SandboxSpec,
)
from holdfast.system.files.accounts import UserIds

if TYPE_CHECKING:
    import socket
    from asyncio import StreamReader, StreamWriter

__all__ = [
    "ANNOTATION_GRACE",
    "ANNOTATION_HASH",
    "ANNOTATION_INIT",
    "ANNOTATION_PRE_STOP",
    "ANNOTATION_PRIORITY",
    "CRITICAL_PRIORITY",
    "LABEL_CONTAINER",
    "LABEL_DATA",
    "LABEL_NAMESPACE",
    "LABEL_POD",
    "LABEL_UID",
    "USERNS_LENGTH",
    "AttachOptions",
    "Connection",
    "ContainerDevice",
    "ContainerMount",
    "ContainerProcess",
    "ContainerResources",
    "ContainerRuntimeError",
    "ContainerSecurity",
    "ContainerSpec",
    "ContainerState",
    "DnsConfig",
    "ExecCommand",
    "ExecResult",
    "ImageMount",
    "MountPropagation",
    "OutputStream",
    "PortMapping",
    "RegistryCredentials",
    "Runtime",
    "RuntimeCondition",
    "RuntimeContainer",
    "RuntimeErrorCode",
    "RuntimeEvent",
    "RuntimeEventKind",
    "RuntimeImage",
    "RuntimeVersion",
    "Sandbox",
    "SandboxSpec",
]

Connection: TypeAlias = "tuple[StreamReader, StreamWriter]"

LABEL_POD = "io.kubernetes.pod.name"
LABEL_NAMESPACE = "io.kubernetes.pod.namespace"
LABEL_UID = "io.kubernetes.pod.uid"
LABEL_DATA = "holdfast.dev/data"
"""The sandbox label that holds the data directory of the agent that owns the sandbox.

It tells the agent's sandboxes apart from those of other programs that use the same runtime.
"""
LABEL_KEEPS_FILES = "holdfast.dev/keeps-files"
"""On a sandbox: its containers have files that their successors will need."""
LABEL_CONTAINER = "io.kubernetes.container.name"
ANNOTATION_HASH = "holdfast.dev/container-hash"
"""A hash of a container's name and image. The container is replaced when the hash changes."""
ANNOTATION_INIT = "holdfast.dev/init-container"
ANNOTATION_GRACE = "io.kubernetes.pod.terminationGracePeriod"
"""The pod's grace period in seconds.

With the preStop and priority annotations, it allows a graceful stop without the Pod object.
"""
ANNOTATION_PRE_STOP = "holdfast.dev/pre-stop-command"
"""The command of an exec preStop hook, as a JSON list."""
ANNOTATION_PRIORITY = "holdfast.dev/pod-priority"
CRITICAL_PRIORITY = 2_000_000_000
"""The priority of system-cluster-critical; that of system-node-critical is above it."""


class RuntimeErrorCode(StrEnum):
    """The classes of runtime errors that the agent handles differently."""

    NOT_FOUND = "not found"  # There is no such sandbox, container or image.
    UNAVAILABLE = "unavailable"  # The runtime is down or still starting.
    TIMEOUT = "timeout"  # The call exceeded its deadline.
    NOT_SUPPORTED = "not supported"  # The runtime does not implement the call.
    FAILED = "failed"  # Any other failure. See the message.


class ContainerRuntimeError(Exception):
    """A runtime call failed. `message` is the runtime's own error message."""

    def __init__(self, code: RuntimeErrorCode, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


class ContainerState(StrEnum):
    """The state of a container, as in CRI."""

    CREATED = "created"
    RUNNING = "running"
    EXITED = "exited"
    UNKNOWN = "unknown"


class RuntimeVersion(NamedTuple):
    """The runtime's name and version, such as ("containerd", "1.6.20")."""

    name: str
    version: str


class RuntimeCondition(NamedTuple):
    """A status condition of the runtime, of type RuntimeReady or NetworkReady."""

    type: str
    ok: bool
    reason: str
    message: str

    def __str__(self) -> str:
        """Format the condition as the kubelet does in a node's Ready message."""
        value = str(self.ok).lower()
        return f"{self.type}={value} reason:{self.reason} message:{self.message}"


class Sandbox(NamedTuple):
    """A sandbox as the runtime reports it. `ip` is "" in listings and on the host network."""

    id: str
    uid: str
    """The pod's UID. `name` and `namespace` are also the pod's."""
    name: str
    namespace: str
    attempt: int
    ready: bool
    created_at: float
    labels: Mapping[str, str]
    ip: str = ""
    additional_ips: tuple[str, ...] = ()
    """The address of the other IP family, in a dual-stack cluster."""


class RuntimeContainer(NamedTuple):
    """A container as the runtime reports it.

    Listings omit start and exit times, exit code and reason.
    """

    id: str
    sandbox_id: str
    name: str
    attempt: int
    state: ContainerState
    image: str
    image_ref: str
    created_at: float
    labels: Mapping[str, str]
    annotations: Mapping[str, str]
    started_at: float = 0.0
    finished_at: float = 0.0
    exit_code: int = 0
    reason: str = ""
    message: str = ""


class RuntimeImage(NamedTuple):
    """An image on the node."""

    id: str
    """The digest of its configuration."""
    tags: tuple[str, ...]
    digests: tuple[str, ...]
    size_bytes: int
    user: int | None = None  # The numeric user that it runs as. None means root or a named user.
    username: str = ""
    pinned: bool = False
    """Whether the runtime itself needs the image."""

    @property
    def reference(self) -> str:
        """The value for `imageID`: REPOSITORY@DIGEST, or the ID if it is not from a registry."""
        return self.digests[0] if self.digests else self.id


class ImageMount(NamedTuple):
    """The arguments for mount(2) that expose an image's files."""

    type: str
    source: str
    options: tuple[str, ...] = ()


class RegistryCredentials(NamedTuple):
    """Credentials for a registry. The repr hides them, so they cannot leak into logs or errors."""

    username: str
    password: str

    def __repr__(self) -> str:
        """Return a placeholder without the secrets."""
        return "Credentials(…)"


class ExecResult(NamedTuple):
    """The exit code and output of a command that ran in a container."""

    exit_code: int
    stdout: bytes
    stderr: bytes


class ExecCommand(NamedTuple):
    """A command to run in a container."""

    arguments: tuple[str, ...]
    stdin: bool = False
    """Whether the client sends input."""
    tty: bool = False
    columns: int = 0
    """The terminal's initial width. Like `rows`, it is 0 if unknown."""
    rows: int = 0
    user: UserIds | None = None
    """It replaces the container's."""
    env: tuple[str, ...] = ()
    """Further variables, each as NAME=VALUE."""
    working_dir: str = ""
    detached: bool = False
    """Whether it has neither input nor output, and keeps running if the process is closed."""


class AttachOptions(NamedTuple):
    """The options for attaching to a container's main process."""

    stdin: bool = False
    tty: bool = False
    """Whether the container was created with a terminal."""
    output: bool = True
    """Whether to receive its output."""
    once: bool = False
    """Whether closing the input closes the container's stdin.

    Otherwise it only detaches the client.
    """


class OutputStream(StrEnum):
    """An output stream of a process. With a terminal, everything is STDOUT."""

    STDOUT = "stdout"
    STDERR = "stderr"


class ContainerProcess(Protocol):
    """An interactive process in a container.

    All methods may raise ContainerRuntimeError. The caller must always call `close`.
    """

    def output(self) -> AsyncIterator[tuple[OutputStream, bytes]]:
        """Yield output until the process and its children have closed their streams.

        Nothing is read ahead, so a slow reader slows the process.
        """

    async def write(self, data: bytes) -> None:
        """Write to stdin, waiting while it is full. Data is dropped if stdin has been closed."""

    async def end_input(self) -> None:
        """Close stdin, which hangs up a terminal."""

    async def resize(self, columns: int, rows: int) -> None:
        """Resize the terminal."""

    async def exit_code(self) -> int:
        """Wait for the exit and return its code, or 128 + N if signal N killed the process."""

    async def close(self) -> None:
        """Release the process. If it is still running, it gets SIGHUP."""


class InboundTraffic(NamedTuple):
    """What the servers in a sandbox's network are doing for their clients."""

    accepted: int = 0
    """How many TCP connections they have ever accepted."""
    may_be_serving: bool = False
    """Whether one of those is open, or they use a protocol that does not show its requests."""


class RuntimeEventKind(StrEnum):
    """The type of a runtime event."""

    STARTED = "started"
    EXITED = "exited"
    OOM = "oom"


class RuntimeEvent(NamedTuple):
    """An event for the container or sandbox with this ID."""

    kind: RuntimeEventKind
    id: str
    at: float
    exit_code: int = 0


class Runtime(Protocol):
    """A container runtime.

    Calls may be concurrent, and all of them can raise ContainerRuntimeError.
    """

    async def version(self) -> RuntimeVersion:
        """Return the runtime's name and version."""

    async def conditions(self) -> list[RuntimeCondition]:
        """Return the runtime's status conditions."""

    async def setup(self) -> RuntimeConfig:
        """Return the runtime's configuration and features. This only reads, and sets nothing up."""

    async def remove_orphans(self, data: Path) -> int:
        """Remove processes and resources that the runtime has lost track of. Return their number.

        Only pods whose logs are below `data`, the agent's data directory, are affected.
        """

    async def run_sandbox(self, spec: SandboxSpec) -> str:
        """Create and start a sandbox with its network, and return its ID."""

    async def sandbox_status(self, sandbox_id: str) -> Sandbox:
        """Return a sandbox, including its IP address."""

    async def stop_sandbox(self, sandbox_id: str) -> None:
        """Kill a sandbox's processes and release its address. This is idempotent."""

    async def remove_sandbox(self, sandbox_id: str) -> None:
        """Stop and remove a sandbox and its containers, if it exists."""

    async def list_sandboxes(self) -> list[Sandbox]:
        """Return all sandboxes, running or not, without their addresses."""

    async def create_container(
        self, sandbox_id: str, spec: ContainerSpec, sandbox: SandboxSpec
    ) -> str:
        """Create a container and return its ID. Its image must be on the node."""

    async def start_container(self, container_id: str) -> None:
        """Start a created container."""

    async def stop_container(self, container_id: str, grace_s: int, stop_signal: str = "") -> None:
        """Send the stop signal, then SIGKILL after `grace_s`, and wait for the exit.

        `stop_signal` is a name such as "SIGINT". It defaults to the image's, or else to SIGTERM.
        """

    async def signal_container(self, container_id: str, name: str) -> None:
        """Send a signal, such as "SIGHUP", to a running container's main process."""

    async def writable_layer(self, container_id: str) -> Path:
        """Return the directory of a container's changes to its image, in overlayfs' format."""

    async def remove_container(self, container_id: str) -> None:
        """Remove a container, even a running one, if it exists."""

    async def container_status(self, container_id: str) -> RuntimeContainer:
        """Return a container with its full status."""

    async def list_containers(self) -> list[RuntimeContainer]:
        """Return all containers, without start and exit times, exit codes or reasons."""

    async def update_resources(self, container_id: str, resources: ContainerResources) -> None:
        """Change a running container's limits in place."""

    async def exec_sync(
        self, container_id: str, command: tuple[str, ...], timeout_s: float
    ) -> ExecResult:
        """Run a command in a container and wait for it.

        Fails with TIMEOUT after a non-zero `timeout_s`.
        """

    async def exec(self, container_id: str, command: ExecCommand) -> ContainerProcess:
        """Start a command in a container and connect to its streams."""

    async def root_directory(self, container_id: str) -> Path:
        """Return a path at which the node sees the files of a running container."""

    async def attach(self, container_id: str, wanted: AttachOptions) -> ContainerProcess:
        """Attach to a container's main process."""

    async def connect(self, sandbox_id: str, port: int, address: str = "") -> Connection:
        """Connect to a TCP port on the sandbox's loopback, falling back to the pod's `address`."""

    async def create_socket(self, sandbox_id: str, family: socket.AddressFamily) -> socket.socket:
        """Return an unconnected TCP socket in the sandbox's network namespace."""

    async def redirect_dns(self, sandbox_id: str, redirect: DnsRedirect) -> None:
        """Redirect DNS queries in the sandbox's network, for as long as the sandbox exists."""

    async def listening_sockets(self, sandbox_id: str) -> list[ListeningSocket]:
        """Return the listening TCP sockets of the sandbox's network, or none if that is unknown."""

    async def has_unix_listener(self, sandbox_id: str) -> bool:
        """Return whether a Unix socket is known to listen in the sandbox's network."""

    async def inbound_traffic(self, sandbox_id: str) -> InboundTraffic:
        """Return the traffic that the host's kernel sees in the sandbox's network."""

    async def has_unanswered_request(self, sandbox_id: str, within_s: float) -> bool:
        """Return whether a client has sent the last data on a connection, at most that long ago."""

    async def reopen_log(self, container_id: str) -> None:
        """Make the runtime reopen a container's log file after it was renamed."""

    async def image_status(self, image: str) -> RuntimeImage | None:
        """Return the image, or None if it is not on the node."""

    async def image_config(self, image_id: str) -> bytes:
        """Return the OCI configuration of an image on the node, as JSON."""

    async def pull_image(self, image: str, credentials: RegistryCredentials | None = None) -> str:
        """Pull an image and return its reference. Without `credentials` the pull is anonymous."""

    async def import_images(self, archive: AsyncIterator[bytes]) -> None:
        """Import the images of a streamed OCI or Docker archive."""

    async def cached_blobs(self, digests: Sequence[str]) -> set[str]:
        """Return those of the layers that an archive for `import_images` may leave out."""

    async def list_images(self) -> list[RuntimeImage]:
        """Return all images on the node."""

    async def remove_image(self, image: str) -> None:
        """Remove an image with all its names, if it exists."""

    async def view_image(self, image: str, key: str) -> ImageMount:
        """Return a mount for the files of an image on the node.

        The files stay until `release_image(key)`, even if the image is removed, except in CRI-O,
        which mounts image volumes itself. The caller chooses `key`, and the same key returns the
        same files.
        """

    async def release_image(self, key: str) -> None:
        """Release the files of `view_image` after they were unmounted. This is idempotent."""

    async def image_directory(self) -> Path:
        """Return the mount point of the image file system."""

    def events(self) -> AsyncIterator[RuntimeEvent]:
        """Yield runtime events from now on.

        Raises ContainerRuntimeError when the runtime disconnects.
        """

    async def close(self) -> None:
        """Close the connection. Containers keep running."""
