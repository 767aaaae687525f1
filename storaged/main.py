"""The storage daemon: reports to the leader, and runs the pool's servers and the CSI driver.

It erases data only when the leader says that this very pool is being deleted. A leader that knows
no pool, or another one, may have been restored from an old backup.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from socket import AF_INET, AF_INET6, create_server
from typing import Any

import structlog

from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.machines.host import boot_id
from holdfast.api.features.storagepool.pools import SERVICE
from holdfast.api.local import machine_identity, storage_files
from holdfast.api.local.directory_lock import locked_by
from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment, VolumeKey, VolumeKeyRequest
from holdfast.api.tls.connection import keep_connected
from holdfast.storaged.clients import kernel
from holdfast.storaged.csi.controller import ReplicatedController
from holdfast.storaged.csi.images import BlockVolumes
from holdfast.storaged.csi.inventory import InventoryTaker
from holdfast.storaged.csi.node import ReplicatedMounter
from holdfast.storaged.csi.server import ReplicatedDriver
from holdfast.storaged.csi.staging import CLIENTS
from holdfast.storaged.csi.subvolumes import SharedVolumes
from holdfast.storaged.pool import addresses
from holdfast.storaged.pool.member import PoolMember
from holdfast.system.files import mount_table
from holdfast.system.process import ready
from holdfast.system.process.concurrency import cancel_and_wait, wait_for_event

CALL_S = 4.0
RETRY_S = 1.0
THREADS_MAX = 128
"""Each command to Ceph, and each disk, can block a thread."""
SOCKET = "kubelet/plugins_registry/pool"

log = structlog.get_logger()


async def run(name: str, directory: Path) -> None:
    """Serve until the pool is gone, or until cancelled, which leaves servers and mounts alone."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(THREADS_MAX))
    work, stop = partial(_run_locked, name, directory), partial(cleanup, name, directory, "stop")
    await machine_identity.run_unless_clone(directory, work, stop)


async def _run_locked(name: str, directory: Path) -> None:
    with locked_by("storaged", directory / storage_files.DIRECTORY):
        ready.announce()
        client = "kernel" if await kernel.is_available() else "fuse"
        log.info("storage daemon started", node=name, client=client)
        daemon = StorageDaemon(name, directory, client)
        await daemon.run()
        log.info("storage daemon retires, because the cluster has no pool")
        await daemon.clean_up("erase")


async def cleanup(name: str, directory: Path, extent: str) -> None:
    """See `StorageDaemon.clean_up`. The daemon must not be running."""
    if (directory / storage_files.DIRECTORY).exists():
        with locked_by("storaged", directory / storage_files.DIRECTORY):
            await StorageDaemon(name, directory, "fuse").clean_up(extent)


class StorageDaemon:
    """The daemon of the node `name`. It connects new volumes with `client`, a key of `CLIENTS`."""

    def __init__(self, name: str, directory: Path, client: str) -> None:
        self._directory = directory
        self._own_dir = directory / storage_files.DIRECTORY
        self._needs_fuse = client == "fuse"
        self._member = member = PoolMember(name, directory)
        self._mounter = ReplicatedMounter(self._own_dir / "volumes", client, self._login)
        self._shared = SharedVolumes(member.admin, CLIENTS[client], self._own_dir / "copies")
        backends = (BlockVolumes(member.admin), self._shared)
        controller = ReplicatedController(member, *backends)
        self._inventory = InventoryTaker(member.admin, controller, backends)
        self._driver = ReplicatedDriver(name, controller, self._mounter)
        self._leader: Client | None = None
        self._ending = asyncio.Event()
        self._retired = asyncio.Event()
        self._is_erased = False

    async def run(self) -> None:
        """Return when the pool no longer exists, and the node has nothing of it."""
        async with asyncio.TaskGroup() as group:
            reports = group.create_task(
                keep_connected(self._directory / "credentials", self._report_forever)
            )
            servers = self._member.run(needs_fuse=self._needs_fuse)
            jobs = (servers, self._serve_driver(), self._mounter.probe_forever())
            recovery = (self._inventory.run(), self._end_dead_connections())
            tasks = [group.create_task(job) for job in (*jobs, *recovery)]
            await self._ending.wait()
            await cancel_and_wait(*tasks)
            await self._mounter.remove_all()
            await self._member.erase()
            self._is_erased = True
            self._member.changed.set()
            await self._retired.wait()
            reports.cancel()

    async def clean_up(self, extent: str) -> None:
        """Unmount all volumes. With "stop" also stop the servers, and with "erase" delete all."""
        await self._mounter.remove_all()
        await self._shared.end_copies()
        if extent == "stop":
            await self._member.stop()
        elif extent == "erase":
            await self._member.erase()
            (self._directory / SOCKET).unlink(missing_ok=True)
            for point in mount_table.mount_points():
                if Path(point).is_relative_to(self._own_dir):
                    raise ApiError(Reason.CONFLICT, f"{point} is still mounted: unmount it first")
            shutil.rmtree(self._own_dir)

    async def _serve_driver(self) -> None:
        await self._shared.end_copies()
        await self._member.installed.wait()
        socket = self._directory / SOCKET
        socket.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
        await self._driver.serve(socket)

    async def _end_dead_connections(self) -> None:
        """Fail the I/O that would wait for ever, so that its pods can be replaced."""
        old = self._member.assignment
        while True:
            await asyncio.sleep(RETRY_S)
            new = self._member.assignment
            if has_lost_monitors := addresses.has_lost_monitors(old, new):
                await self._member.restart_disks()
            has_moved = old.address not in ("", new.address) and not _is_own_address(old.address)
            if has_lost_monitors or has_moved or new.lost:
                await self._mounter.abort_all()
            old = new

    async def _call(self, method: str, request: Any, reply_type: Any) -> Any:
        if self._leader is None:
            raise ApiError(Reason.UNAVAILABLE, "the node has no credentials")
        path = f"/{SERVICE}/{method}"
        return await self._leader.unary(path, request, reply_type.FromString, timeout_s=CALL_S)

    async def _login(self, volume_id: str) -> tuple[StorageAssignment, VolumeKey]:
        key = await self._call("GetVolumeKey", VolumeKeyRequest(volume_id=volume_id), VolumeKey)
        return self._member.assignment, key

    async def _report_forever(self, leader: Client) -> None:
        self._leader, member = leader, self._member
        while True:
            member.changed.clear()
            report, interval_s = member.report(), RETRY_S
            report.boot_id, report.erased = boot_id(), self._is_erased
            report.broken_pods[:] = self._mounter.broken_pods()
            report.mounts.extend(self._mounter.results.values())
            report.inventory.CopyFrom(self._inventory.answer)
            with contextlib.suppress(ApiError):
                assignment = await self._call("Report", report, StorageAssignment)
                interval_s, assignment.interval_s = assignment.interval_s, 0
                self._inventory.ask(assignment.inventory)
                assignment.ClearField("inventory")
                member.set_problem("assignment", self._follow(assignment))
            await wait_for_event(member.changed, interval_s)

    def _follow(self, assignment: StorageAssignment) -> str:
        """Act on the leader's answer, or return why that is not possible."""
        known = self._member.assignment.cluster_id
        if not assignment.cluster_id or known not in ("", assignment.cluster_id):
            if not self._is_erased and (self._member.has_data() or self._mounter.volumes):
                return "the node has data of a storage pool that the cluster does not know"
            self._ending.set()
            self._retired.set()
        elif assignment.erase:
            self._ending.set()
        else:
            try:
                self._member.assign(assignment)
            except OSError as error:
                return f"cannot write to {self._own_dir}: {error.strerror}"
        return ""


def _is_own_address(address: str) -> bool:
    try:
        create_server((address, 0), family=AF_INET6 if ":" in address else AF_INET).close()
    except OSError:
        return False
    return True
