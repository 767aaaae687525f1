"""Takes one of this node's disks into the pool, serves it, and erases it once it has left.

A disk is served only after the leader has recorded that it is formatted, and from then on it is
never formatted again. A disk that has lost its data is reported, and left as it is (I12).

A server that starts on an enlarged disk counts the new space as used. The disk is therefore
expanded first, which is possible only while its server is stopped.
"""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
import stat
from pathlib import Path
from typing import TYPE_CHECKING

import structlog

from holdfast.api.features.storagepool.pools import PoolDiskState
from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDisk, PoolDiskStatus
from holdfast.api.values import quantity
from holdfast.storaged.ceph import config
from holdfast.storaged.commands import EngineError
from holdfast.storaged.pool import devices, servers
from holdfast.storaged.pool.devices import DiskRejectedError
from holdfast.system.files import atomic_files

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment

_BLOCK = f"{config.HERE}/block"
_READS_MAX = 3
"""One failed read of the label is no reason to stop a running server."""

log = structlog.get_logger()


class LocalDisk:
    """The disk whose UID is the name of `directory`."""

    def __init__(self, directory: Path, preparing: asyncio.Lock) -> None:
        self._uid = directory.name
        self._server = servers.CephServer("osd", directory)
        self._block = directory / "block"
        self._alias = Path(f"/dev/holdfast-disk-{self._uid}")
        """A second node of the device. Its owner is the server's user, which udev would undo."""
        self._preparing = preparing
        """Shared by the node's disks, because two paths can name one device."""
        self._growth_bytes = 0
        self._growth_error = ""
        """A failed expansion is repeated only for another size, or by the daemon's next run."""

    async def sync(
        self, wanted: PoolDiskStatus, assignment: StorageAssignment, *, may_restart: bool = False
    ) -> PoolDiskStatus:
        """Take the next step, and return what to report. `may_restart` is its turn to grow."""
        try:
            if wanted.state == PoolDiskState.RELEASED:
                await self.erase()
                state, message = PoolDiskState.RELEASED, ""
            elif wanted.formatted:
                state, message = await self._serve(wanted.disk, assignment, may_restart)
            else:
                state, message = PoolDiskState.PREPARING, ""
                if not (wanted.removing or self._server.has("formatted")):
                    async with self._preparing:
                        await self._prepare(wanted.disk, assignment)
        except (DiskRejectedError, EngineError, OSError) as error:
            state = PoolDiskState.DOWN if wanted.formatted else PoolDiskState.REJECTED
            message = str(error)
        formatted = self._server.has("formatted")
        status = PoolDiskStatus(uid=self._uid, state=state, message=message, formatted=formatted)
        if state == PoolDiskState.UP:
            status.growthBytes, status.growthError = self._growth_bytes, self._growth_error
        return status

    async def erase(self) -> None:
        """Stop the server, and give up the device or the file."""
        await self._server.process.stop()
        if self._server.has("device"):
            named = Path((self._server.directory / "device").read_text())
            if device := await asyncio.to_thread(devices.find, self._uid, named):
                try:
                    await asyncio.to_thread(devices.wipe, device)
                except OSError as error:
                    if error.errno == errno.EBUSY:
                        raise
                    log.warning("a worn-out disk was not wiped", disk=str(device), why=str(error))
        self._alias.unlink(missing_ok=True)
        await self._server.remove()

    async def _prepare(self, disk: PoolDisk, assignment: StorageAssignment) -> None:
        """Check the disk, and format it once the monitors have given it a number."""
        if self._server.has("block") or self._server.has("device"):
            await self.erase()  # An earlier attempt was interrupted.
        self._server.configure(assignment)
        if disk.device:
            await devices.check_empty(Path(disk.device))
        else:
            devices.check_room(self._server.directory, quantity.to_int(disk.size))
        if (number := assignment.osd_ids.get(self._uid)) is None:
            return
        if disk.device:
            self._link(Path(disk.device))
        else:
            await asyncio.to_thread(devices.allocate, self._block, quantity.to_int(disk.size))
            shutil.chown(self._block, servers.USER)
        self._write_key(number, assignment)
        flags = ("--osd-uuid", self._uid, "--no-mon-config", "--bluestore-block-path", _BLOCK)
        await self._server.format(str(number), *flags, "--bluestore-block-size", "0")

    async def _serve(
        self, disk: PoolDisk, assignment: StorageAssignment, may_restart: bool
    ) -> tuple[PoolDiskState, str]:
        server = self._server
        server.configure(assignment)
        if not await self._has_label():
            await server.process.stop(kill=True)
            found = None
            if disk.device:
                found = await asyncio.to_thread(devices.find, self._uid, Path(disk.device))
            if not found:
                subject = disk.device or "its file"
                return PoolDiskState.LOST, f"{subject} is missing, unreadable or overwritten"
            self._link(found)
        if (number := assignment.osd_ids.get(self._uid)) is None:
            return PoolDiskState.DOWN, ""
        if server.has_other_key(assignment.disk_keys.get(self._uid, "")):
            await server.process.stop()
        self._write_key(number, assignment)
        if not server.has("formatted"):  # The machine was reinstalled, and has kept the device.
            flags = ("--dev", _BLOCK, "--path", "data", "--no-mon-config", "--conf=ceph.conf")
            await server.run_tool("ceph-bluestore-tool", "prime-osd-dir", *flags)
            await server.run_tool("ln", "-sfn", _BLOCK, "data/block")
            server.write("formatted", b"")
        if server.process.is_flapping():
            return PoolDiskState.DOWN, "its server keeps failing, and is stopped for 15 minutes"
        await self._grow(may_restart)
        failure = await server.keep_running(
            str(number),
            assignment.address,
            *("--cluster-addr", f"v2:{config.host(assignment.address)}"),
            *("--crush-location", f"root=default host=host-{disk.node}"),
        )
        # Until then, the monitors may still describe the server's previous run.
        is_up = server.process.has_run_for(config.SILENCE_S)
        state = PoolDiskState.UP if is_up else PoolDiskState.DOWN
        return state, failure and f"its server keeps exiting: {failure}"

    async def _grow(self, may_restart: bool) -> None:
        """Expand an enlarged disk, if its server is stopped or may be."""
        growth = await asyncio.to_thread(devices.growth_bytes, self._block)
        if growth != self._growth_bytes:
            self._growth_bytes, self._growth_error = growth, ""
        is_needed = self._server.process.is_running() and not may_restart
        if not growth or self._growth_error or is_needed:
            return
        log.info("expanding a disk", uid=self._uid, growth_bytes=growth)
        await self._server.process.stop()
        why = "Ceph has left its size unchanged"
        try:
            flags = ("--path", f"{config.HERE}/data", "--no-mon-config", "--conf=ceph.conf")
            await self._server.run_tool("ceph-bluestore-tool", "bluefs-bdev-expand", *flags)
        except (EngineError, OSError) as error:
            log.warning("the expansion of a disk failed", uid=self._uid, why=(why := str(error)))
        self._growth_bytes = await asyncio.to_thread(devices.growth_bytes, self._block)
        self._growth_error = why if self._growth_bytes == growth else ""

    async def _has_label(self) -> bool:
        for _ in range(_READS_MAX):
            if await asyncio.to_thread(devices.has_label, self._block, self._uid):
                return True
            await asyncio.sleep(0.5 * self._server.process.is_running())
        return False

    def _write_key(self, number: int, assignment: StorageAssignment) -> None:
        key = assignment.disk_keys.get(self._uid, "")
        self._server.write("keyring", config.keyring(f"osd.{number}", key))

    def _link(self, device: Path) -> None:
        self._server.write("device", os.fsencode(device))
        self._alias.unlink(missing_ok=True)
        os.mknod(self._alias, stat.S_IFBLK | 0o600, device.stat().st_rdev)
        shutil.chown(self._alias, servers.USER)
        if not self._block.is_symlink():
            self._block.symlink_to(self._alias)
            atomic_files.sync(self._server.directory)
