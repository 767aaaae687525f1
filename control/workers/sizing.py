"""Choose the number of API workers from the CPUs and the memory that this process may use."""

from __future__ import annotations

import contextlib
import math
import os
from collections.abc import Iterator
from pathlib import Path

CORES_MIN = 8
"""A smaller machine needs its cores for the control process, the store's threads and its pods."""
AUTOMATIC_MAX = 8
"""More workers than this prepare writes faster than the control process can commit them."""
MEMORY_BYTES_EACH = 4 << 30
"""The memory that is set aside for each copy of the cache, including the control process's."""


def workers_for(cores: float, memory_bytes: float) -> int:
    """Return the number of workers that `--api-workers auto` runs on a machine of this size."""
    if cores < CORES_MIN:
        return 0
    return int(max(0, min(cores // 2 - 1, memory_bytes // MEMORY_BYTES_EACH - 1, AUTOMATIC_MAX)))


def automatic_count() -> int:
    """Return the number of workers for this process's CPU affinity, cgroups and machine."""
    return workers_for(*available_resources())


def available_resources() -> tuple[float, float]:
    """Return the cores and the bytes of memory that this process may use."""
    cores = len(os.sched_getaffinity(0))
    memory_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    try:
        membership = Path("/proc/self/cgroup").read_text()
    except OSError:
        membership = ""
    cores_limit, bytes_limit = cgroup_limits(membership, Path("/sys/fs/cgroup"))
    return min(cores, cores_limit), min(memory_bytes, bytes_limit)


def cgroup_limits(membership: str, root: Path) -> tuple[float, float]:
    """Return the lowest limits in cores and in bytes of a process's cgroups, or infinity.

    `membership` is the text of /proc/PID/cgroup, and `root` is where the cgroups are mounted.
    """
    cores = memory_bytes = math.inf
    for directory in _directories(membership, root):
        quota = _numbers(directory, "cpu.max")
        quota = quota or _numbers(directory, "cpu.cfs_quota_us", "cpu.cfs_period_us")
        if len(quota) == 2 and quota[0] > 0:
            cores = min(cores, quota[0] / quota[1])
        for name in ("memory.max", "memory.high", "memory.limit_in_bytes"):
            memory_bytes = min([memory_bytes, *_numbers(directory, name)])
    return cores, memory_bytes


def _directories(membership: str, root: Path) -> Iterator[Path]:
    """Yield the directories of the process's cgroups and of their ancestors, in v1 and v2."""
    for line in membership.splitlines():
        _, controllers, path = line.split(":", 2)
        group = Path(path.lstrip("/"))
        for ancestor in (group, *group.parents):
            yield root / controllers / ancestor


def _numbers(directory: Path, *names: str) -> list[int]:
    """Return the numbers in some files, or none if one of them is missing or says "max"."""
    with contextlib.suppress(OSError, ValueError):
        return [int(word) for name in names for word in (directory / name).read_text().split()]
    return []
