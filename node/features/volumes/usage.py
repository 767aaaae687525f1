"""Tells the leader how full a volume is.

A volume without a quota is only a directory, whose files must be counted. That can take minutes,
and a call to an unreachable NFS server can block forever. Each volume is therefore measured in a
daemon thread of its own, for which a request waits only briefly. The next one gets the result.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from concurrent.futures import Future
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of
from holdfast.api.rpc.v1.sessions_pb2 import Frame, Ticket
from holdfast.api.rpc.v1.volume_usage_pb2 import ClaimUsage, NodeVolumeQuery
from holdfast.node.features.volumes import contents
from holdfast.node.machine.pod import PodMachine
from holdfast.node.stats import disks
from holdfast.node.streams.dial import TicketStream
from holdfast.node.volumemanager import mounter
from holdfast.system.process import concurrency
from holdfast.system.process.concurrency import shield

WAIT_S = 3.0
THREADS_MAX = 16
KEPT_S_MAX = 600.0
"""The longest time for which the result of a slow measurement is used again."""


@dataclass(slots=True)
class _Measurement:
    """One thread writes it, and the event loop reads it."""

    usage: ClaimUsage = field(default_factory=lambda: ClaimUsage(unknown="it does not respond"))
    """What is known so far. It is replaced, and never modified."""
    expires_at: Future[float] = field(default_factory=Future)
    """Completes with the monotonic time from which a request starts another measurement."""


class VolumeMeter:
    """Measures the volumes of one node."""

    def __init__(
        self,
        volumes_dir: Path,
        machines: Mapping[str, PodMachine],
        pod_directory: Callable[[str], Path],
        would_keep_deleted: Callable[[int | None], Awaitable[bool]] | None = None,
    ) -> None:
        self._would_keep_deleted = would_keep_deleted
        self._volumes_dir, self._machines = volumes_dir, machines
        self._pod_directory = pod_directory
        self._measurements: dict[tuple[Path, bool, bool], _Measurement] = {}

    async def serve(self, ticket: Ticket, stream: TicketStream) -> None:
        """Answer a ticket. Raises ApiError."""
        usage = await self.measure(ticket.volume_usage)
        await stream.write(Frame(data=usage.SerializeToString(), end=True))

    async def measure(self, query: NodeVolumeQuery) -> ClaimUsage:
        """Return what is known about a volume within `WAIT_S`. Raises ApiError."""
        key, now = (self._path_of(query), query.shares_disk, query.inspect), time.monotonic()
        kept = self._measurements = {
            each: found
            for each, found in self._measurements.items()
            if not found.expires_at.done() or now < found.expires_at.result()
        }
        if (measurement := kept.get(key)) is None:
            if sum(not each.expires_at.done() for each in kept.values()) >= THREADS_MAX:
                raise ApiError(Reason.TOO_MANY_REQUESTS, "its node is busy measuring others")
            measurement = kept[key] = _Measurement()
            threading.Thread(target=_run, args=(*key, measurement), daemon=True).start()
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(WAIT_S):
                await shield(asyncio.wrap_future(measurement.expires_at))
        is_pending = not measurement.expires_at.done()  # The result is stored before that changes.
        usage = copy_of(measurement.usage)
        usage.is_pending = is_pending
        if query.directory and self._would_keep_deleted is not None:
            used_bytes = usage.used_bytes if usage.HasField("used_bytes") else None
            usage.no_room_if_deleted = not await self._would_keep_deleted(used_bytes)
        return usage

    def _path_of(self, query: NodeVolumeQuery) -> Path:
        if query.directory:
            return self._volumes_dir / Path(query.directory).name
        machine = self._machines.get(query.pod_uid)
        if machine is not None and machine.volumes_ready:
            paths = mounter.paths(machine.pod, self._pod_directory(query.pod_uid))
            if query.volume in paths:
                return paths[query.volume]
        raise ApiError(Reason.NOT_FOUND, "nothing that runs has mounted it")


def _run(path: Path, shares_disk: bool, inspects: bool, measurement: _Measurement) -> None:
    started_at = time.monotonic()
    try:
        for usage in _steps(path, shares_disk=shares_disk, inspects=inspects):
            measurement.usage = usage
    except OSError as error:
        measurement.usage = ClaimUsage(unknown=f"it cannot be read: {error.strerror}")
    finally:
        now = time.monotonic()
        rest_s = min(disks.REST_FACTOR * (now - started_at), KEPT_S_MAX)
        measurement.expires_at.set_result(now + rest_s)


def _steps(path: Path, *, shares_disk: bool, inspects: bool) -> Iterator[ClaimUsage]:
    """Yield ever more complete results. Raises OSError."""
    if path.is_block_device():
        yield ClaimUsage(unknown="it is a block device")
        return
    stats = os.statvfs(path)
    used_bytes = (stats.f_blocks - stats.f_bfree) * stats.f_frsize
    available_bytes = stats.f_bavail * stats.f_frsize
    usage = partial(
        ClaimUsage,
        capacity_bytes=used_bytes + available_bytes,
        available_bytes=available_bytes,
        shares_disk=shares_disk,
    )
    if shares_disk:
        yield usage(unknown="its files are still being counted")
        used_bytes = disks.size_of(str(path)).size_bytes
    yield usage(used_bytes=used_bytes)
    if inspects:
        files, unshareable = contents.inspect(str(path))
        yield usage(used_bytes=used_bytes, files=files, unshareable=unshareable)
