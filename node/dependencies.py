"""The dependencies that the node agent's components share, like the kubelet's `Dependencies`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from holdfast.api.core.v1.core_pb2 import Pod
from holdfast.api.log_files.log_retention import ArchiveBudget
from holdfast.node.cgroups import CgroupManager
from holdfast.node.csi.publisher import CsiPublisher
from holdfast.node.csi.registry import CsiDriverRegistry
from holdfast.node.deviceplugins.manager import DeviceManager
from holdfast.node.logs.archive import LogArchive
from holdfast.node.object_cache import NodeObjectCache
from holdfast.node.specs.builder import NodeContext
from holdfast.node.volumemanager.mounter import VolumeSources
from holdfast.runtime import traits
from holdfast.runtime.interface import Runtime, RuntimeEvent
from holdfast.runtime.runtime_config import RuntimeConfig

StoredImageSource = Callable[[Pod, str], Awaitable[Callable[[], Awaitable[None]]]]
"""Finds a pod's image among those that the cluster keeps, and returns what pulls it.

Both steps raise ApiError.
"""


class ContainerOwner(NamedTuple):
    """The pod and container that a runtime ID belongs to. `container` is "" for a sandbox."""

    uid: str
    container: str


class ContainerOwners:
    """Maps sandbox and container IDs to their owners, and holds back early events.

    A container can exit before StartContainer returns. Its events are then held until the method
    `started` is called for it.
    """

    def __init__(self) -> None:
        self._owners: dict[str, ContainerOwner] = {}
        self._starting: dict[str, list[RuntimeEvent]] = {}

    def add(self, runtime_id: str, owner: ContainerOwner, *, starting: bool = False) -> None:
        """Record the owner of an ID. With `starting`, hold its events until `started`."""
        self._owners[runtime_id] = owner
        if starting:
            self._starting[runtime_id] = []

    def get(self, runtime_id: str) -> ContainerOwner | None:
        """Return the owner, or None if the ID is not one of this agent's, or was forgotten."""
        return self._owners.get(runtime_id)

    def hold_if_starting(self, event: RuntimeEvent) -> bool:
        """Hold the event if its container is still starting, and return whether it was held."""
        held_events = self._starting.get(event.id)
        if held_events is None:
            return False
        held_events.append(event)
        return True

    def started(self, runtime_id: str) -> list[RuntimeEvent]:
        """Stop holding a container's events, because its pod has been notified of the start.

        Return the events that were held, for the caller to replay.
        """
        return self._starting.pop(runtime_id, [])

    def forget(self, runtime_id: str) -> None:
        """Forget a sandbox or container."""
        self._owners.pop(runtime_id, None)
        self._starting.pop(runtime_id, None)

    def forget_pod(self, uid: str) -> None:
        """Forget all sandboxes and containers of a pod."""
        for runtime_id in [key for key, owner in self._owners.items() if owner.uid == uid]:
            self.forget(runtime_id)


@dataclass(slots=True)
class NodeDependencies:
    """The container runtime, and everything else that is needed to run pods on it."""

    runtime: Runtime
    node_context: NodeContext
    """The node's name, address, directories and runtime features."""
    objects: NodeObjectCache
    """The cache of the API objects that pods refer to, such as ConfigMaps and Secrets."""
    cgroups: CgroupManager
    allocatable: dict[str, str]
    owners: ContainerOwners = field(default_factory=ContainerOwners)
    devices: DeviceManager | None = None
    """The device manager, or None if device plugins are not served."""
    log_retention: ArchiveBudget = field(default_factory=lambda: ArchiveBudget(0, 0))
    """The budget of the log archive. By default nothing is archived."""
    stored_images: StoredImageSource | None = field(default=None, init=False)
    starting_sandboxes: set[str] = field(default_factory=set, init=False)
    """The UIDs of the pods whose new sandbox may have a process before the runtime lists it."""
    log_archive: LogArchive = field(init=False)
    drivers: CsiPublisher = field(init=False)
    """Mounts and unmounts volumes through the node's CSI drivers."""

    def __post_init__(self) -> None:
        """Create the log archive and the CSI publisher in the agent's directory."""
        data = self.node_context.data
        self.log_archive = LogArchive(data, self.log_retention)
        self.drivers = CsiPublisher(
            CsiDriverRegistry(data), self.objects, self.node_context.node_name, data
        )

    @property
    def volume_sources(self) -> VolumeSources:
        """The sources from which pod volumes are filled."""
        return VolumeSources(self.objects, self.allocatable, self.drivers)

    async def identify_runtime(self) -> str:
        """Adopt the runtime's conventions, and return NAME://VERSION for the Node's status."""
        name, version = await self.runtime.version()
        self.node_context = replace(self.node_context, runtime=traits.named(name))
        self.cgroups.runtime = self.node_context.runtime
        return f"{name}://{version}"

    def apply_runtime_config(self, setup: RuntimeConfig) -> None:
        """Adopt the runtime's cgroup driver and features, which are known once it answers."""
        self.node_context = replace(
            self.node_context,
            systemd=setup.systemd_cgroup,
            recursive_readonly=setup.recursive_readonly,
            cdi=setup.cdi,
            user_namespaces=setup.user_namespaces,
        )
        self.cgroups.select_driver(systemd=setup.systemd_cgroup)
