"""Brings the mirrors of volumes to one moment, as a power cut would have left the files.

The mirrors are filled while the pods run. If files keep changing, further passes catch up, and the
pods are paused for the last one. A pass counts only if no file changed during it, so a writer that
was not paused, such as a pod that has just started, cannot make it wrong.
"""

from __future__ import annotations

import asyncio
import errno
import os
import shutil
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from holdfast.node.volumedata import changes, pause
from holdfast.node.volumedata.threads import run_to_end

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.volume_tasks_pb2 import VolumeLocation
    from holdfast.node.volumedata.context import VolumeContext
    from holdfast.node.volumedata.mirror import DirectoryMirror

LIVE_PASSES_MAX = 3
"""How many passes precede a pause. Each has less to copy than the one before."""
PAUSES_MAX = 2
"""The second pause includes the pods that started during the first."""
IN_FLIGHT_NS = 10**9
"""How long after it has set a file's ctime an asynchronous write is expected to arrive."""
HOPELESS_FACTOR = 3
"""No pod is paused if the last live pass took this many times as long as a pause may."""


class CaptureResult(NamedTuple):
    """How an attempt to reach one moment ended."""

    paused_ms: int = 0
    """The longest pause."""
    problem: str = ""
    """Why the mirrors are of no use, as the end of a sentence about changing files, or ""."""


def require_room(context: VolumeContext, directory: Path, count_bytes: int) -> None:
    """Raise ENOSPC if that much more data on a directory's disk would have pods evicted."""
    disk = shutil.disk_usage(directory)
    if disk.free - count_bytes < context.reserved_disk_bytes(disk.total):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


async def capture(
    context: VolumeContext,
    locations: Sequence[VolumeLocation],
    mirrors: Sequence[DirectoryMirror],
    max_pause_s: int,
) -> CaptureResult:
    """Synchronize the mirrors of these volumes until all show the same moment. Raises OSError."""
    shared = await asyncio.to_thread(_shared_sources, locations, mirrors)
    paused_ms = 0
    for _ in range(PAUSES_MAX):
        for _ in range(LIVE_PASSES_MAX):
            since_ns = await asyncio.to_thread(changes.begin_watching, [m.source for m in mirrors])
            began = time.monotonic()
            if await _sync(mirrors, shared, since_ns):
                return CaptureResult(paused_ms)
        if not max_pause_s:
            return CaptureResult(0, "and maxPauseSeconds is 0")
        too_short = f"and a pause of {max_pause_s} s is too short to copy the changes"
        if time.monotonic() - began > HOPELESS_FACTOR * max_pause_s:
            return CaptureResult(paused_ms, too_short)
        try:
            async with pause.paused(context, locations, max_pause_s) as elapsed_ms:
                is_stable = await _sync(mirrors, shared, await asyncio.to_thread(changes.now_ns))
                paused_ms = max(paused_ms, elapsed_ms())
        except TimeoutError:
            return CaptureResult(max_pause_s * 1000, too_short)
        if is_stable:
            return CaptureResult(paused_ms)
    return CaptureResult(paused_ms, "even while this node's pods are paused")


def _shared_sources(
    locations: Sequence[VolumeLocation], mirrors: Sequence[DirectoryMirror]
) -> list[Path]:
    """Return the drivers' volumes that are on no block device, such as those of NFS and CephFS."""
    return [
        mirror.source
        for location, mirror in zip(locations, mirrors, strict=True)
        if not location.directory and not os.major(mirror.source.stat().st_dev)
    ]


async def _sync(
    mirrors: Sequence[DirectoryMirror], shared: Sequence[Path], started_ns: int
) -> bool:
    """Make one pass, and return whether nothing changed during it."""

    def digests() -> list[int]:  # Their ctimes can come from a machine whose clock is behind.
        return [changes.survey(path).digest for path in shared]

    before = await asyncio.to_thread(digests)
    results = [
        await run_to_end(partial(mirror.sync, started_ns, IN_FLIGHT_NS), mirror.stop.set)
        for mirror in mirrors
    ]
    return all(results) and before == await asyncio.to_thread(digests)
