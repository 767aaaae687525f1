"""Measure each pod's ephemeral storage: writable layers, logs and emptyDirs on disk.

The kernel does not track this, so directories are walked one at a time. A slow directory is walked
less often, so that each costs at most 1% of a core. The walk never follows symlinks or crosses file
systems, because pods control the contents.
"""

from __future__ import annotations

import contextlib
import os
import stat
import time
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from holdfast.node.stats.counters import PodDiskUsage

EVERY_S = 10.0
"""The pause between two passes over all pods' directories."""
REST_FACTOR = 100
"""After a walk, a directory is skipped for this multiple of the time that the walk took."""


class PodDirectories(NamedTuple):
    """The directories that count towards a pod's ephemeral storage."""

    containers: Mapping[str, tuple[str, ...]]
    """The log directory and the writable layer of each container, by name."""
    volumes: Mapping[str, str]
    """The directory of each emptyDir, by volume name."""
    layers: tuple[str, ...] = ()
    """The writable layers of all containers. `containers` lists these directories too."""

    def paths(self) -> Iterator[str]:
        """Yield every directory."""
        yield from self.volumes.values()
        for paths in self.containers.values():
            yield from paths


class DirectorySize(NamedTuple):
    """The disk usage of a directory tree."""

    size_bytes: int = 0
    inodes: int = 0


class DiskUsageCache:
    """Caches directory sizes.

    `count` walks the directories and blocks, so run it in a thread. `usage` only reads the cache,
    and can be called from any thread.
    """

    def __init__(self) -> None:
        # Path → its size, and the monotonic time at which to walk it again.
        self._sizes: dict[str, tuple[DirectorySize, float]] = {}

    def count(self, pods: Iterable[PodDirectories], *, force: bool = False) -> None:
        """Walk the directories that are due, or all with `force`, and drop those that are gone."""
        sizes = {}
        for path in (path for directories in pods for path in directories.paths()):
            size, due_at = self._sizes.get(path, (DirectorySize(), 0.0))
            start = time.monotonic()
            if force or start >= due_at:
                size = size_of(path)
                due_at = start + REST_FACTOR * (time.monotonic() - start)
            sizes[path] = size, due_at
        self._sizes = sizes

    def usage(self, directories: PodDirectories) -> PodDiskUsage:
        """Return a pod's disk usage from the cache."""
        sizes = self._sizes

        def total_bytes(paths: Iterable[str]) -> int:
            return sum(sizes[path][0].size_bytes for path in paths if path in sizes)

        def inodes(paths: Iterable[str]) -> int:
            return sum(sizes[path][0].inodes for path in paths if path in sizes)

        return PodDiskUsage(
            {name: total_bytes(paths) for name, paths in directories.containers.items()},
            {name: total_bytes((path,)) for name, path in directories.volumes.items()},
            total_bytes(directories.layers),
            inodes(directories.paths()),
            inodes(directories.layers),
        )


def size_of(top: str) -> DirectorySize:
    """Return the disk usage of a directory tree.

    Files that vanish during the walk, or whose paths are too long, are not counted.
    """
    blocks, inodes, hard_linked_inodes = 0, 0, set()
    for _, entry_stat in walk(top):
        if entry_stat.st_nlink > 1 and not stat.S_ISDIR(entry_stat.st_mode):
            if entry_stat.st_ino in hard_linked_inodes:
                continue
            hard_linked_inodes.add(entry_stat.st_ino)
        blocks += entry_stat.st_blocks
        inodes += 1
    return DirectorySize(blocks * 512, inodes)


def walk(top: str) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the path and the status of all that is below a directory, on its file system."""
    pending = [top]
    with contextlib.suppress(OSError):
        device = os.lstat(top).st_dev
        while pending:
            for path, entry_stat in _scan_directory(pending.pop()):
                if entry_stat.st_dev != device:
                    continue
                if stat.S_ISDIR(entry_stat.st_mode):
                    pending.append(path)
                yield path, entry_stat


def _scan_directory(path: str) -> Iterator[tuple[str, os.stat_result]]:
    with contextlib.suppress(OSError), os.scandir(path) as entries:
        for entry in entries:
            with contextlib.suppress(OSError):
                yield entry.path, entry.stat(follow_symlinks=False)
