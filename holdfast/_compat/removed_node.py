"""The constructors, members and functions that the node agent and netproxy had in release 0.2.0.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`. A property or
function that is listed under [members] becomes a class member, and so uses that class's private
attributes.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from holdfast._compat.removed import with_released_constructor
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.node.admission import NodeFeatures
from holdfast.node.dependencies import ContainerOwners, NodeDependencies
from holdfast.node.machine import pod_resize
from holdfast.node.machine.containers import ContainerRecord, ContainerResize

if TYPE_CHECKING:
    from holdfast.node.agent.agent import NodeAgent
    from holdfast.node.machine.state import PodState
    from holdfast.node.uplink.session import UplinkSession

Resize = with_released_constructor(
    ContainerResize,
    "has",
    convert=lambda has: {"current": has, "current_pod": core.ResourceRequirements()},
)


class Tools(NodeDependencies):
    """A node's dependencies with the field `abilities`. The agent detects those itself."""

    def __init__(
        self,
        runtime: Any,
        place: Any = None,
        objects: Any = None,
        cgroups: Any = None,
        allocatable: Any = None,
        owners: ContainerOwners | None = None,
        abilities: NodeFeatures | None = None,
        devices: Any = None,
        **current: Any,
    ) -> None:
        # `dataclasses.replace` passes the current fields, and so leaves out `place`.
        place, owners = current.pop("node_context", place), owners or ContainerOwners()
        super().__init__(runtime, place, objects, cgroups, allocatable, owners, devices, **current)
        self.abilities = abilities or NodeFeatures()


def advance_resize(record: ContainerRecord, resize: ContainerResize, now: float, out: Any) -> None:
    """Resize a running container whose pod-level resources stay as they are."""
    state: Any = SimpleNamespace(pod=core.Pod(spec=core.PodSpec(resources=resize.current_pod)))
    pod_resize.advance(state, record, resize, now, out)


def show_resources(record: ContainerRecord, status: core.ContainerStatus) -> None:
    """Write a container's actual and allocated resources into its status, if it has any."""
    pod_resize.fill_container_status(record, status, "BestEffort")


def _previous_pod_resources(state: PodState) -> core.ResourceRequirements | None:
    """Return the pod-level resources that a container still runs with, if they have changed."""
    running = (record.resize.current_pod for record in state.active_containers() if record.resize)
    return next((resources for resources in running if resources != state.pod.spec.resources), None)


previous_pod_resources = property(_previous_pod_resources)


def serve_plugins(self: NodeAgent, directories: Sequence[Path]) -> None:
    """Serve device plugins in these directories. Call it before `run`."""
    manager = self._device_manager(self._deps.node_context.data, directories)
    self._devices = self._deps.devices = manager


def _session_hook(name: str) -> property:
    def write(self: UplinkSession, hook: Any) -> None:
        self._hooks = replace(self._hooks, **{name: hook})

    return property(lambda self: getattr(self._hooks, name), write)


machine_ends = _session_hook("is_shutting_down")
heed = _session_hook("subscribe")


def datagram_received(self: Any, data: bytes, addr: tuple[str, int]) -> None:
    """Have a started DNS server answer a query from its first address."""
    if self._sockets:
        self._sockets[0].get_protocol().datagram_received(data, addr)


def error_received(self: Any, exc: Exception) -> None:
    """Report that a started DNS server's response was not delivered."""
    if self._sockets:
        self._sockets[0].get_protocol().error_received(exc)
