"""What the actions on volumes need from the agent, and how they find a volume and its pods."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects.storage import claims
from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeLocation, VolumeTask, VolumeTaskUpdate
from holdfast.node.volumedata import directories
from holdfast.node.volumemanager import deletion_records, pvc

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.repository_relay_pb2 import RepositoryReply, RepositoryRequest
    from holdfast.api.rpc.v1.sessions_pb2 import Frame
    from holdfast.node.cgroups import CgroupManager
    from holdfast.node.machine.pod import PodMachine

RESTIC_AT_ONCE_MAX = 2
"""The most backups and restores that run at once on a node. Others wait."""
COPIES_AT_ONCE_MAX = 2
"""The most snapshots and clones that are made at once on a node. Others wait."""

ReportBytes = Callable[[int, int], None]
"""Takes the bytes that are done, and the total or 0."""


class TaskRelay(Protocol):
    """Carries a task's requests over the stream of whichever leader follows it."""

    async def call(self, request: RepositoryRequest) -> RepositoryReply:
        """Return the leader's reply. Calls must not overlap."""

    def attached(
        self, read: Callable[[], Awaitable[Frame]], write: Callable[[Frame], Awaitable[None]]
    ) -> contextlib.AbstractAsyncContextManager[None]:
        """Use this stream within the block."""


@dataclass(slots=True)
class VolumeContext:
    """The state that all tasks of a node share."""

    node: str
    data: Path
    """The agent's directory."""
    cgroups: CgroupManager
    machines: Mapping[str, PodMachine]
    """The state machines of the node's pods, by UID."""
    reserved_disk_bytes: Callable[[int], int] = lambda _capacity: 0
    """Returns how much of a disk with this many bytes must stay free, lest pods be evicted."""
    expect_volumes: Callable[[], None] = lambda: None
    """Tells the agent that the node may have a volume, although no pod has used one."""
    copy_slots: asyncio.Semaphore = field(
        default_factory=lambda: asyncio.Semaphore(COPIES_AT_ONCE_MAX)
    )
    untouched_disk_bytes: Callable[[int], int] = lambda _capacity: 0
    """Returns how much of such a disk must stay free, lest images or deleted volumes be erased."""
    pause_lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    restic_slots: asyncio.Semaphore = field(
        default_factory=lambda: asyncio.Semaphore(RESTIC_AT_ONCE_MAX)
    )
    repository_links: dict[str, TaskRelay] = field(default_factory=dict)
    """The way to the leader for each running backup or restore, by the task's password."""

    @property
    def work_dir(self) -> Path:
        """The private directory of the tasks' own files."""
        return self.data / "volume-tasks"

    @contextlib.asynccontextmanager
    async def temporary_directory(self) -> AsyncIterator[Path]:
        """Provide an empty directory. If the agent is killed, the next one removes it."""
        parent = pvc.volumes_dir(self.data)
        await asyncio.to_thread(parent.mkdir, parents=True, exist_ok=True)
        async with directories.staging(parent / "temporary") as directory:
            yield directory

    def spare_bytes(self, path: Path) -> int:
        """Return how much more fits on a directory's disk before pods are evicted. Raises OSError.

        Deleted volumes give way, so their space counts as free. The result is negative if the disk
        is already too full.
        """
        disk = shutil.disk_usage(path)
        free_bytes = disk.free + deletion_records.used_bytes(self.data)
        return free_bytes - self.reserved_disk_bytes(disk.total)

    def builtin_path(self, directory: str) -> Path:
        """Return the path of a built-in volume, which need not exist. Raises ApiError."""
        return pvc.volumes_dir(self.data) / _file_name(directory)

    def path_of(self, location: VolumeLocation) -> Path:
        """Return the directory with a volume's data. Blocks, and raises ApiError or OSError."""
        if location.directory:
            path = self.builtin_path(location.directory)
            problem = "" if path.is_dir() else f"has no directory {path}"
        else:
            pod_dir = self.data / "pods" / _file_name(location.pod_uid)
            link = pod_dir / "volumes" / pvc.LINKS / _file_name(location.pod_volume)
            path = pvc.target(link)
            is_mounted = pvc.is_present(link, self.data) and path.is_dir()
            problem = "" if is_mounted else "has not mounted it as a file system"
        if problem:
            claim = f'claim "{location.claim}"'
            raise ApiError(Reason.NOT_FOUND, f"{claim} has no data: node {self.node} {problem}")
        return path

    def pods_using(self, locations: Iterable[VolumeLocation]) -> list[str]:
        """Return the UIDs of this node's pods that use any of the volumes."""
        wanted = {(location.namespace, location.claim) for location in locations}
        return [
            uid
            for uid, machine in self.machines.items()
            if any(
                (machine.pod.metadata.namespace, claim) in wanted
                for claim in claims.used_by(machine.pod)
            )
        ]


Action = Callable[[VolumeContext, VolumeTask, ReportBytes], Awaitable[VolumeTaskUpdate]]
"""Carries out a task, and returns its last update. Raises ApiError or OSError."""


def _file_name(name: str) -> str:
    if not name or name.startswith(".") or "/" in name or "\0" in name:
        raise ApiError(Reason.BAD_REQUEST, f"{name!r} cannot name a volume")
    return name
