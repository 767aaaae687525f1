"""Discover CSI drivers through the sockets in the plugin registration directory.

A socket belongs either to the driver itself or to a registrar (node-driver-registrar) that speaks
the kubelet's registration protocol and names the driver's socket. A driver stays registered until
its socket is removed, and one that does not respond yet is retried. The directory is watched with
inotify.
"""

from __future__ import annotations

import asyncio
import stat
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

import structlog

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.api.csi.v1 import registration_pb2 as registration
from holdfast.node.csi import layout, sockets
from holdfast.node.csi.sockets import QUERY_S, CsiClient, CsiRpcError
from holdfast.system.files import inotify
from holdfast.system.process.concurrency import wait_for_event

RETRY_S = 1.0  # the delay between scans while a driver does not respond
DRIVERS_MAX = 64
"""Sockets beyond this number are ignored."""

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class CsiDriver:
    """A registered CSI driver."""

    name: str
    socket: CsiClient
    """The gRPC client for the driver's socket."""
    view: Path
    """The path under which the driver sees the node's equivalent of /var/lib/kubelet."""
    node_id: str = ""
    """The ID from NodeGetInfo, or "" if the driver has no node service."""
    volumes_max: int = 0
    """The `max_volumes_per_node` from NodeGetInfo, or 0 if the driver reports no limit."""
    topology: Mapping[str, str] = field(default_factory=dict)
    node: frozenset[str] = frozenset()
    """The capabilities of its node service."""
    controller: frozenset[str] | None = None
    """The capabilities of its controller service, or None if it has none."""
    endpoint: str = ""
    """Its socket path as the registrar names it, or "" if it has no registrar."""


class CsiDriverRegistry:
    """The CSI drivers of this node. Start `run` as a task.

    `scanned` is set after the first scan, and `changed` whenever the set of drivers changes.
    """

    def __init__(self, data: Path) -> None:
        self.scanned = asyncio.Event()
        self.changed = asyncio.Event()
        self._data = data
        self._folder = layout.registration_dir(data)
        # Keyed by the socket's name, inode and ctime. None marks a socket that is not a CSI driver.
        self._drivers_by_socket: dict[tuple[str, int, int], CsiDriver | None] = {}

    @property
    def drivers(self) -> list[CsiDriver]:
        """The registered drivers, sorted by name."""
        registered = [driver for driver in self._drivers_by_socket.values() if driver is not None]
        return sorted(registered, key=lambda driver: (driver.name, str(driver.socket.path)))

    def node_plugin(self, name: str) -> CsiDriver | None:
        """Return the instance of this driver that has the node service."""
        return next(
            (driver for driver in self.drivers if driver.name == name and driver.node_id), None
        )

    def controller_plugin(self, name: str) -> CsiDriver | None:
        """Return the instance of this driver that has the controller service."""
        matching = [driver for driver in self.drivers if driver.name == name]
        return next((driver for driver in matching if driver.controller is not None), None)

    async def run(self) -> None:
        """Watch the directory until cancelled. Raises OSError if it cannot be created."""
        await asyncio.to_thread(_make_kubelet_root, self._data)
        with inotify.watching(self._folder) as folder_changed:
            while True:
                folder_changed.clear()
                all_responded = await self.scan()
                self.scanned.set()
                await wait_for_event(folder_changed, None if all_responded else RETRY_S)

    async def scan(self) -> bool:
        """Register new sockets and drop removed ones. Return whether all new ones responded."""
        present = await asyncio.to_thread(_list_sockets, self._folder)
        for key in [key for key in self._drivers_by_socket if key not in present]:
            await self._forget(key)
        new = [key for key in present if key not in self._drivers_by_socket]
        responded = await asyncio.gather(*(self._register(key) for key in new))
        return all(responded)

    async def _forget(self, key: tuple[str, int, int]) -> None:
        driver = self._drivers_by_socket.pop(key)
        if driver is not None:
            log.info("CSI driver unregistered", driver=driver.name)
            self.changed.set()
            await driver.socket.close()

    async def _register(self, key: tuple[str, int, int]) -> bool:
        path = self._folder / key[0]
        registrar = CsiClient(path)
        try:
            try:
                plugin_info = await registrar.call("GetInfo", registration.InfoRequest(), QUERY_S)
            except CsiRpcError as error:
                if not error.unimplemented:
                    raise
                driver: CsiDriver | None = await self._identify(path)
            else:
                driver = await self._register_from_registrar(registrar, plugin_info)
        except (CsiRpcError, OSError) as error:
            log.warning("CSI driver does not respond", socket=str(path), why=str(error))
            return False
        finally:
            await registrar.close()
        self._drivers_by_socket[key] = driver
        if driver is not None:
            log.info("CSI driver registered", driver=driver.name)
            self.changed.set()
        return True

    async def _register_from_registrar(
        self, registrar: CsiClient, plugin_info: registration.PluginInfo
    ) -> CsiDriver | None:
        """Register the driver that a registrar names, and notify the registrar of the outcome."""
        if plugin_info.type != "CSIPlugin":
            return None
        status = registration.RegistrationStatus(plugin_registered=True)
        try:
            driver = await self._identify(layout.host_path(plugin_info.endpoint, self._data))
            return replace(driver, endpoint=plugin_info.endpoint)
        except (CsiRpcError, OSError) as error:
            status = registration.RegistrationStatus(error=str(error))
            raise
        finally:
            await registrar.call("NotifyRegistrationStatus", status, QUERY_S)

    async def _identify(self, path: Path) -> CsiDriver:
        """Query a driver's identity and capabilities. Raises CsiRpcError or OSError."""
        client = CsiClient(path)
        try:
            view = await asyncio.to_thread(sockets.kubelet_root_of_peer, path, self._data)
            name = (await client.call("GetPluginInfo", csi.GetPluginInfoRequest(), QUERY_S)).name
            controller = await _capabilities(client, "ControllerGetCapabilities", "Controller")
            try:
                info = await client.call("NodeGetInfo", csi.NodeGetInfoRequest(), QUERY_S)
            except CsiRpcError as error:
                if not error.unimplemented:
                    raise
                return CsiDriver(name, client, view, controller=controller)
            return CsiDriver(
                name,
                client,
                view,
                info.node_id,
                info.max_volumes_per_node,
                dict(info.accessible_topology.segments),
                await _capabilities(client, "NodeGetCapabilities", "Node") or frozenset(),
                controller,
            )
        except BaseException:
            await client.close()
            raise


async def _capabilities(driver: CsiClient, method: str, service: str) -> frozenset[str] | None:
    """Return the names of a service's capabilities, or None if the driver lacks the service."""
    try:
        reply = await driver.call(method, getattr(csi, f"{method}Request")(), QUERY_S)
    except CsiRpcError as error:
        if error.unimplemented:
            return None
        raise
    rpc_types = getattr(csi, f"{service}ServiceCapability").RPC.Type
    known_types = rpc_types.values()
    return frozenset(
        rpc_types.Name(capability.rpc.type)
        for capability in reply.capabilities
        if capability.rpc.type and capability.rpc.type in known_types
    )


def _make_kubelet_root(data: Path) -> None:
    """Create the node's equivalent of /var/lib/kubelet in the agent's directory `data`."""
    root = layout.kubelet_dir(data)  # Driver manifests expect all three directories to exist.
    for path in (layout.registration_dir(data), root / "pods", root / "plugins"):
        path.mkdir(mode=0o750, parents=True, exist_ok=True)


def _list_sockets(folder: Path) -> list[tuple[str, int, int]]:
    """Return each socket's name, inode and ctime. A restarted driver creates a new socket."""
    sockets = []
    for path in sorted(folder.iterdir()):
        try:
            status = path.lstat()
        except FileNotFoundError:
            continue  # removed since the directory was listed
        if stat.S_ISSOCK(status.st_mode):
            sockets.append((path.name, status.st_ino, status.st_ctime_ns))
    return sockets[:DRIVERS_MAX]
