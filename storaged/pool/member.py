"""This node's part in the pool: keeps its servers as the assignment says, and describes them.

The assignment is saved, so the servers start and restart without the control plane (I7). Each disk
has a task of its own, because a failing one can block for minutes.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from pathlib import Path

import structlog
from google.protobuf.message import DecodeError

from holdfast.api.errors import ApiError
from holdfast.api.features.storagepool import keys
from holdfast.api.features.storagepool.pools import PoolDiskState
from holdfast.api.local import storage_files
from holdfast.api.rpc.v1.storage_reports_pb2 import (
    PoolMeasurement,
    PoolObservation,
    StorageAssignment,
    StorageReport,
)
from holdfast.api.storagepools.v1.storagepools_pb2 import PoolDiskStatus, PoolMonitor
from holdfast.storaged import packages
from holdfast.storaged.ceph import config
from holdfast.storaged.ceph.user import CephUser
from holdfast.storaged.commands import EngineError
from holdfast.storaged.pool import operator, rekeying, state, usage, versions
from holdfast.storaged.pool.disks import LocalDisk
from holdfast.storaged.pool.monitors import LocalMonitor
from holdfast.storaged.pool.servers import CephServer
from holdfast.storaged.processes import DetachedProcess
from holdfast.system.files import atomic_files
from holdfast.system.process.side_work import log_failure

SYNC_S = 1.0
OBSERVE_S = 2.0
OBSERVATION_AGE_S_MAX = 6.0
INSTALL_RETRY_S = 30.0
VERSIONS_S = 10.0

log = structlog.get_logger()


class PoolMember:
    """The servers of the node `name`, whose directory is `directory`."""

    def __init__(self, name: str, directory: Path) -> None:
        self.name = name
        self._disks_dir = directory / storage_files.DISKS
        self._monitors_dir = directory / storage_files.MONITORS
        self._saved = directory / storage_files.DIRECTORY / "assignment"
        self.admin = CephUser(config.ADMIN, directory / storage_files.CEPH_CONFIG)
        """It can be used only while the node has a monitor."""
        self.installed = asyncio.Event()
        """Set once the programs that mount volumes are installed."""
        self.changed = asyncio.Event()
        """Set when there is something new to report."""
        self._problems: dict[str, str] = {}
        self._disks: dict[str, PoolDiskStatus | None] = {}
        self._observation: tuple[float, PoolObservation] | None = None
        self._operates_until = 0.0
        self._stuck_since: float | None = None
        self._growing_disk, self._grows_until = "", 0.0
        self._measurement_id = 0
        self._measurement: PoolMeasurement | None = None
        self._installed_version = self._running_version = ""
        self._has_aes256k = False
        self._importer = rekeying.KeyImporter(self.admin)
        self._has_newer_keys = False
        self._unknown_monitor: PoolMonitor | None = None
        self._monitors: dict[str, LocalMonitor] = {}
        self._preparing = asyncio.Lock()
        self._installed_roles: dict[str, bool] = {}
        try:
            self.assignment = StorageAssignment.FromString(self._saved.read_bytes())
        except (FileNotFoundError, DecodeError):
            self.assignment = StorageAssignment()

    @property
    def monitor(self) -> PoolMonitor | None:
        """This node's monitor, if it has one."""
        return next((each for each in self.assignment.monitors if each.node == self.name), None)

    def has_data(self) -> bool:
        """Return whether the node has a disk or a monitor's store."""
        return any((*self._disks_dir.glob("*"), *self._monitors_dir.glob("*")))

    def assign(self, assignment: StorageAssignment) -> None:
        """Save an assignment and follow it. Raises OSError."""
        self._operates_until = time.monotonic() + OBSERVATION_AGE_S_MAX * assignment.operates
        assignment.operates = False
        self._growing_disk, assignment.growing_disk = assignment.growing_disk, ""
        self._grows_until = time.monotonic() + 2 * SYNC_S
        self._measurement_id, assignment.measurement_id = assignment.measurement_id, 0
        if self._measurement and self._measurement.id != self._measurement_id:
            self._measurement = None
        self._has_newer_keys = rekeying.keep_newer_keys(assignment, self.assignment)
        named = {disk.uid for disk in assignment.disks}
        for uid, disk in self._own_disks().items():
            # A leader that was restored from an older backup does not know the newer disks.
            if uid not in named and disk.formatted and disk.state != PoolDiskState.RELEASED:
                assignment.disks.append(disk)
                assignment.disk_keys[uid] = self.assignment.disk_keys.get(uid, "")
        for disk in assignment.disks:  # A new leader learns the numbers only from a quorum.
            if (number := self.assignment.osd_ids.get(disk.uid)) is not None:
                assignment.osd_ids[disk.uid] = number
        if assignment != self.assignment:
            data = assignment.SerializeToString()
            atomic_files.write(self._saved, data, atomic_files.Durability.NEW)
            self.assignment = assignment

    def report(self) -> StorageReport:
        """Return the state of the servers, and any recent observation that was not reported."""
        observed_at, observation = self._observation or (0.0, None)
        self._observation = None
        is_recent = time.monotonic() < observed_at + OBSERVATION_AGE_S_MAX
        key_state = self.assignment.keys
        return StorageReport(
            cluster_id=self.assignment.cluster_id,
            problem=next(filter(None, self._problems.values()), ""),
            disks=filter(None, self._disks.values()),
            observation=observation if is_recent else None,
            keys=key_state if self._has_newer_keys else keys.without_secrets(key_state),
            keys_applied=self._has_applied_keys(),
            unknown_monitor=self._unknown_monitor,
            installed_version=self._installed_version,
            running_version=self._running_version,
            has_aes256k=self._has_aes256k,
            measurement=self._measurement,
        )

    def _has_applied_keys(self) -> bool:
        assignment, monitor = self.assignment, self.monitor
        if not any(keys.progress(assignment.keys)):
            return True
        with contextlib.suppress(OSError):
            applied = [
                CephServer("osd", self._disks_dir / uid).runs_with(
                    assignment.disk_keys.get(uid, ""), config.SILENCE_S
                )
                for uid, disk in self._own_disks().items()
                if disk.formatted
            ]
            if monitor:
                applied.append(not self._importer.pending(assignment))
                applied.append(
                    self._local_monitor(monitor.name).has_applied_keys(monitor, assignment)
                )
            return all(applied)
        return False

    def set_problem(self, subject: str, problem: str) -> None:
        """Record what is wrong with one part of the work, or "" if nothing is."""
        if problem and problem != self._problems.get(subject):
            log.warning(problem)
        self._problems[subject] = problem

    async def run(self, *, needs_fuse: bool) -> None:
        """Keep the servers running until cancelled, which does not stop them."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._install(needs_fuse=needs_fuse))
            group.create_task(self._keep_monitor())
            group.create_task(self._operate())
            group.create_task(self._watch_versions())
            group.create_task(self._measure())
            while True:
                if self._installed_roles.get("has_disks"):
                    for uid in self._own_disks().keys() - self._disks.keys():
                        self._disks[uid] = None
                        group.create_task(self._keep_disk(uid))
                await asyncio.sleep(SYNC_S / 4)

    async def stop(self) -> None:
        """Stop the servers. The monitor is last, so that the others can sign off."""
        others = (*self._disks_dir.glob("*"), *self._monitors_dir.glob("*/m[dg][sr]"))
        for directories in (others, self._monitors_dir.glob("*/mon")):
            await asyncio.gather(*(DetachedProcess(path).stop() for path in directories))

    async def restart_disks(self) -> None:
        """Have the disks' servers start again, with the monitors' addresses of the assignment."""
        for uid in self._own_disks():
            server = CephServer("osd", self._disks_dir / uid)
            with contextlib.suppress(OSError):
                if server.process.is_running():
                    server.configure(self.assignment)
                    await server.process.stop(kill=True)

    async def erase(self) -> None:
        """Stop the servers, and delete their data."""
        await self.stop()
        for path in list(self._disks_dir.glob("*")):
            await LocalDisk(path, self._preparing).erase()
        for path in list(self._monitors_dir.glob("*")):
            await LocalMonitor(path).erase()

    def _own_disks(self) -> dict[str, PoolDiskStatus]:
        return {disk.uid: disk for disk in self.assignment.disks if disk.disk.node == self.name}

    async def _install(self, *, needs_fuse: bool) -> None:
        while True:
            roles = {"has_disks": bool(self._own_disks()), "has_monitor": bool(self.monitor)}
            if self.assignment.cluster_id and roles != self._installed_roles:
                try:
                    await asyncio.to_thread(packages.ensure, needs_fuse=needs_fuse, **roles)
                except ApiError as error:
                    self.set_problem("packages", error.message)
                    await asyncio.sleep(INSTALL_RETRY_S)
                    continue
                # The leader needs the version with the first report of a disk.
                await self._read_versions()
                self._installed_roles = roles
                self.installed.set()
            self.set_problem("packages", "")
            await asyncio.sleep(SYNC_S)

    async def _watch_versions(self) -> None:
        await self.installed.wait()
        while True:
            await asyncio.sleep(VERSIONS_S)
            await self._read_versions()

    async def _read_versions(self) -> None:
        servers = [*self._disks_dir.glob("*"), *self._monitors_dir.glob("*/*")]
        self._has_aes256k = await asyncio.to_thread(versions.has_aes256k)
        self._installed_version = await asyncio.to_thread(versions.installed)
        self._running_version = await asyncio.to_thread(versions.oldest_running, servers)

    async def _measure(self) -> None:
        while True:
            await asyncio.sleep(SYNC_S)
            if self._measurement_id and self._measurement is None:
                self._measurement = await usage.measure(self.admin, self._measurement_id)
                self.changed.set()

    async def _keep_disk(self, uid: str) -> None:
        disk = LocalDisk(self._disks_dir / uid, self._preparing)
        while wanted := self._own_disks().get(uid):
            has_turn = uid == self._growing_disk and time.monotonic() < self._grows_until
            status = await disk.sync(wanted, self.assignment, may_restart=has_turn)
            if status != self._disks[uid]:
                log.info("disk", name=wanted.disk.name, state=status.state, why=status.message)
                self._disks[uid] = status
                self.changed.set()
            await asyncio.sleep(SYNC_S)
        del self._disks[uid]

    async def _keep_monitor(self) -> None:
        await self.installed.wait()
        while True:
            try:
                problem = await self._sync_monitor()
            except (EngineError, OSError) as error:
                problem = f"the monitor cannot join the others: {error}"
            self.set_problem("monitor", problem)
            await asyncio.sleep(SYNC_S)

    async def _sync_monitor(self) -> str:
        """Run the assigned monitor, after erasing any other that Ceph has confirmed as removed."""
        assignment, wanted = self.assignment, self.monitor
        if wanted and self._installed_roles["has_monitor"]:
            self.admin.configure(assignment, rekeying.admin_key(assignment))
        for path in list(self._monitors_dir.glob("*")):
            if wanted is None or path.name != wanted.name:
                if not await self._local_monitor(path.name).retire(self.admin):
                    self._unknown_monitor = self._local_monitor(path.name).describe()
                    return "the node has a monitor that the cluster does not know"
                del self._monitors[path.name]
        self._unknown_monitor = None
        if wanted is None:
            self.admin.forget()
        elif self._installed_roles["has_monitor"]:
            try:
                return await self._local_monitor(wanted.name).sync(wanted, assignment, self.admin)
            finally:
                with contextlib.suppress(EngineError):  # It needs a quorum, and is repeated.
                    await self._importer.sync(assignment)
        return ""

    def _local_monitor(self, name: str) -> LocalMonitor:
        return self._monitors.setdefault(name, LocalMonitor(self._monitors_dir / name))

    async def _operate(self) -> None:
        while True:
            await asyncio.sleep(OBSERVE_S)
            if self.monitor and self.admin.path.exists():
                # An answer that another version of Ceph words differently must not end the mounts.
                with log_failure("the pool was not observed"), contextlib.suppress(EngineError):
                    await self._observe_and_act()

    async def _observe_and_act(self) -> None:
        assignment, started_at = self.assignment, time.monotonic()
        found = await operator.observe(self.admin, assignment)
        is_stuck = state.STUCK in found.status["health"]["checks"]
        self._stuck_since = (self._stuck_since or started_at) if is_stuck else None
        found.stuck_s = started_at - (self._stuck_since or started_at)
        self._observation = (started_at, state.describe(found, assignment))
        self.changed.set()
        if assignment.initialized and time.monotonic() < self._operates_until:
            await operator.act(self.admin, assignment, found)
