"""Track the devices that plugins offer, and which container has which.

This follows the kubelet's device manager. A container keeps its devices across restarts, later
containers reuse the devices of init containers, and all devices of a disconnected plugin are
unhealthy.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.deviceplugin.v1beta1 import deviceplugin_pb2 as wire
from holdfast.api.objects.requests import is_sidecar
from holdfast.api.values import quantity
from holdfast.runtime.interface import ContainerDevice, ContainerMount, ContainerSpec


class DeviceShortage(Exception):  # noqa: N818  # This is an expected outcome, not an error.
    """A container's device request cannot be met. The message says why."""


class DeviceAllocation(NamedTuple):
    """The devices of one resource that are allocated to a container."""

    devices: tuple[str, ...]
    response: bytes = b""
    """The plugin's serialized ContainerAllocateResponse."""


class DeviceAllocationRequest(NamedTuple):
    """A container's request for devices of one resource, before they are chosen."""

    resource: str
    number: int
    """The number of devices that the container requests."""
    reused: tuple[str, ...]
    """Devices that are reused from init containers and must be included."""
    free: tuple[str, ...]
    """The healthy, unallocated devices to choose from."""

    def choose(self, preferred: Collection[str] = ()) -> tuple[str, ...]:
        """Choose `number` devices: first reused ones, then preferred free ones, then the rest."""
        preferred_free = [device for device in self.free if device in preferred]
        rest = [device for device in self.free if device not in preferred]
        return (*self.reused, *preferred_free, *rest)[: self.number]


class DeviceAllocations:
    """Tracks the health of each device, and the devices that are allocated to each container."""

    def __init__(self) -> None:
        self._devices: dict[str, dict[str, bool]] = {}
        self._grants: dict[tuple[str, str], dict[str, DeviceAllocation]] = {}

    def set_devices(self, resource: str, devices: Mapping[str, bool]) -> None:
        """Replace a resource's devices. `devices` maps each ID to whether it is healthy."""
        self._devices[resource] = dict(devices)

    def mark_unhealthy(self, resource: str) -> None:
        """Mark all devices of a resource as unhealthy, because its plugin is gone."""
        self._devices[resource] = dict.fromkeys(self._devices.get(resource, {}), False)

    def capacity(self) -> dict[str, tuple[int, int]]:
        """Return the total and the healthy number of devices for each resource."""
        return {name: (len(health), sum(health.values())) for name, health in self._devices.items()}

    def retain_pods(self, uids: Collection[str]) -> None:
        """Release the devices of all pods except these."""
        self._grants = {key: grants for key, grants in self._grants.items() if key[0] in uids}

    def release(self, uid: str) -> None:
        """Release a pod's devices."""
        self._grants = {key: grants for key, grants in self._grants.items() if key[0] != uid}

    def grants(self, uid: str, container: str) -> Mapping[str, DeviceAllocation]:
        """Return a container's allocations by resource. `uid` is its pod's UID."""
        return self._grants.get((uid, container), {})

    def pending_requests(
        self, pod: core.Pod, container: core.Container
    ) -> Iterable[DeviceAllocationRequest]:
        """Yield a container's unmet requests for known resources. Raises DeviceShortage."""
        uid = pod.metadata.uid
        granted = self.grants(uid, container.name)
        for resource, limit in container.resources.limits.items():
            count = quantity.to_int(limit.string)
            if resource not in self._devices or resource in granted or not count:
                continue
            healthy = [name for name, is_healthy in self._devices[resource].items() if is_healthy]
            if not healthy:
                raise DeviceShortage(
                    f"no healthy devices present; cannot allocate unhealthy devices {resource}"
                )
            reusable = [
                name
                for name in self._reusable_from_init_containers(pod, resource)
                if name in healthy
            ]
            reused = tuple(reusable[:count])
            in_use = self._in_use(resource)
            free = tuple(name for name in healthy if name not in in_use)
            if len(reused) + len(free) < count:
                raise DeviceShortage(
                    f"requested number of devices unavailable for {resource}. Requested:"
                    f" {count - len(reused)}, Available: {len(free)}"
                )
            yield DeviceAllocationRequest(resource, count, reused, free)

    def grant(self, uid: str, container: str, resource: str, allocation: DeviceAllocation) -> None:
        """Record an allocation."""
        self._grants.setdefault((uid, container), {})[resource] = allocation

    def _in_use(self, resource: str) -> set[str]:
        device_lists = (
            grants[resource].devices for grants in self._grants.values() if resource in grants
        )
        return {name for devices in device_lists for name in devices}

    def _reusable_from_init_containers(self, pod: core.Pod, resource: str) -> list[str]:
        """Return the devices that the pod's init containers have and that can be reused.

        Devices that a sidecar or a regular container holds are excluded.
        """

        def devices_of(containers: Iterable[core.Container]) -> list[str]:
            """Return the IDs of the devices that are allocated to these containers."""
            uid = pod.metadata.uid
            grants = (self.grants(uid, item.name).get(resource) for item in containers)
            return [name for grant in grants if grant is not None for name in grant.devices]

        inits = pod.spec.initContainers
        still_used = set(devices_of([*filter(is_sidecar, inits), *pod.spec.containers]))
        init_devices = devices_of(item for item in inits if not is_sidecar(item))
        return [name for name in dict.fromkeys(init_devices) if name not in still_used]

    def dump(self) -> bytes:
        """Serialize the state that must survive a restart of the agent."""
        grants = [
            [uid, container, resource, grant.devices, base64.b64encode(grant.response).decode()]
            for (uid, container), by_resource in self._grants.items()
            for resource, grant in by_resource.items()
        ]
        return json.dumps({"resources": sorted(self._devices), "grants": grants}).encode()

    def load(self, data: bytes) -> None:
        """Restore the output of `dump`. Its resources have no devices until plugins register again.

        Raises ValueError.
        """
        try:
            tree = json.loads(data)
            for uid, container, resource, devices, response in tree["grants"]:
                allocation = DeviceAllocation(tuple(devices), base64.b64decode(response))
                self.grant(uid, container, resource, allocation)
            for resource in tree["resources"]:
                self._devices.setdefault(resource, {})
        except (KeyError, TypeError) as error:
            raise ValueError(f"invalid device checkpoint: {error}") from None


def apply_allocations(spec: ContainerSpec, responses: Iterable[bytes]) -> ContainerSpec:
    """Return the spec extended by the plugins' serialized ContainerAllocateResponses.

    The container's own settings take precedence. If two plugins conflict, the first one wins.
    """
    envs: dict[str, str] = {}
    mounts: dict[str, ContainerMount] = {}
    devices = {device.container_path: device for device in spec.devices}
    annotations: dict[str, str] = {}
    cdi_names: dict[str, None] = {}
    for data in responses:
        response = wire.ContainerAllocateResponse.FromString(data)
        envs = {**response.envs, **envs}
        annotations = {**response.annotations, **annotations}
        for mount in response.mounts:
            new_mount = ContainerMount(mount.container_path, mount.host_path, mount.read_only)
            mounts.setdefault(mount.container_path, new_mount)
        for device in response.devices:
            new_device = ContainerDevice(
                device.container_path, device.host_path, device.permissions
            )
            devices.setdefault(device.container_path, new_device)
        cdi_names.update((device.name, None) for device in response.cdi_devices)
    env_names = {name for name, _ in spec.envs}
    return spec._replace(
        envs=(
            *((name, value) for name, value in envs.items() if name not in env_names),
            *spec.envs,
        ),
        mounts=(*mounts.values(), *spec.mounts),
        annotations={**annotations, **spec.annotations},
        devices=tuple(devices.values()),
        cdi_devices=tuple(cdi_names),
    )
