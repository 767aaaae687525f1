"""Read the cgroup statistics that cAdvisor exports, on cgroup v1 and v2.

Only a scrape reads them. A controller that the host lacks, or that is not enabled for a cgroup,
gives no values rather than zeros.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from holdfast.node.stats.cgroup_stats import read

_NO_LIMIT = 1 << 62
"""cgroup v1 reports "no limit" as the largest whole number of pages."""
_USER_HZ = 100


class DiskIo(NamedTuple):
    """A cgroup's I/O on one block device."""

    reads: int
    writes: int
    read_bytes: int
    written_bytes: int


class CgroupMetricsReader:
    """Reads the cgroup hierarchies below a mount point. `version` is 1 or 2."""

    def __init__(self, mount: Path, version: int) -> None:
        self._mount = str(mount)
        self._is_v2 = version == 2

    def values(self, path: str) -> dict[str, float]:
        """Return a cgroup's values by cAdvisor's metric name without "container_".

        The result is empty if the cgroup is gone.
        """
        values: dict[str, float] = {}
        cpu, memory = (
            (self._cpu_v2, self._memory_v2) if self._is_v2 else (self._cpu_v1, self._memory_v1)
        )
        for controller in (cpu, self._throttling, memory, self._threads):
            # A missing file ends a controller's values, so those of optional files come last.
            with contextlib.suppress(OSError, KeyError, ValueError):
                values.update(controller(path))
        return values

    def disk_io(self, path: str) -> dict[str, DiskIo]:
        """Return a cgroup's I/O by device number, as MAJOR:MINOR."""
        try:
            if self._is_v2:
                return _parse_io_stat(self._read("io", path, "io.stat"))
            operations, sizes = (
                _parse_blkio(self._read("blkio", path, f"blkio.throttle.{name}"))
                for name in ("io_serviced", "io_service_bytes")
            )
        except (OSError, ValueError):
            return {}
        return {
            device: DiskIo(*counts, *sizes.get(device, (0, 0)))
            for device, counts in operations.items()
        }

    def _read(self, controller: str, path: str, name: str) -> str:
        hierarchy = self._mount if self._is_v2 else f"{self._mount}/{controller}"
        return read(f"{hierarchy}/{path}/{name}").decode()

    def _table(self, controller: str, path: str, name: str) -> dict[str, int]:
        words = self._read(controller, path, name).split()
        return dict(zip(words[::2], map(int, words[1::2]), strict=False))

    def _cpu_v1(self, path: str) -> Iterator[tuple[str, float]]:
        yield "cpu_usage_seconds_total", int(self._read("cpuacct", path, "cpuacct.usage")) / 1e9
        ticks = self._table("cpuacct", path, "cpuacct.stat")
        yield "cpu_user_seconds_total", ticks["user"] / _USER_HZ
        yield "cpu_system_seconds_total", ticks["system"] / _USER_HZ
        yield "spec_cpu_shares", int(self._read("cpu", path, "cpu.shares"))
        yield "spec_cpu_period", int(self._read("cpu", path, "cpu.cfs_period_us"))
        if (quota_us := int(self._read("cpu", path, "cpu.cfs_quota_us"))) > 0:
            yield "spec_cpu_quota", quota_us

    def _cpu_v2(self, path: str) -> Iterator[tuple[str, float]]:
        stat = self._table("cpu", path, "cpu.stat")
        yield "cpu_usage_seconds_total", stat["usage_usec"] / 1e6
        yield "cpu_user_seconds_total", stat["user_usec"] / 1e6
        yield "cpu_system_seconds_total", stat["system_usec"] / 1e6
        weight = int(self._read("cpu", path, "cpu.weight"))
        yield "spec_cpu_shares", 2 + (weight - 1) * 262142 // 9999
        quota_us, period_us = self._read("cpu", path, "cpu.max").split()
        yield "spec_cpu_period", int(period_us)
        if quota_us != "max":
            yield "spec_cpu_quota", int(quota_us)

    def _throttling(self, path: str) -> Iterator[tuple[str, float]]:
        stat = self._table("cpu", path, "cpu.stat")
        throttled_s = stat["throttled_usec"] / 1e6 if self._is_v2 else stat["throttled_time"] / 1e9
        yield "cpu_cfs_periods_total", stat["nr_periods"]
        yield "cpu_cfs_throttled_periods_total", stat["nr_throttled"]
        yield "cpu_cfs_throttled_seconds_total", throttled_s

    def _memory_v1(self, path: str) -> Iterator[tuple[str, float]]:
        stat = self._table("memory", path, "memory.stat")
        usage = int(self._read("memory", path, "memory.usage_in_bytes"))
        limit = int(self._read("memory", path, "memory.limit_in_bytes"))
        yield "memory_usage_bytes", usage
        yield "memory_working_set_bytes", max(0, usage - stat["total_inactive_file"])
        yield "memory_rss", stat["total_rss"]
        yield "memory_cache", stat["total_cache"]
        yield "memory_mapped_file", stat["total_mapped_file"]
        yield "memory_swap", stat.get("total_swap", 0)
        yield "spec_memory_limit_bytes", limit if limit < _NO_LIMIT else 0
        yield "oom_events_total", self._table("memory", path, "memory.oom_control")["oom_kill"]
        yield "memory_max_usage_bytes", int(self._read("memory", path, "memory.max_usage_in_bytes"))

    def _memory_v2(self, path: str) -> Iterator[tuple[str, float]]:
        stat = self._table("memory", path, "memory.stat")
        usage = int(self._read("memory", path, "memory.current"))
        limit = self._read("memory", path, "memory.max").strip()
        swap = 0
        with contextlib.suppress(FileNotFoundError):  # The kernel does not account for swap.
            swap = int(self._read("memory", path, "memory.swap.current"))
        yield "memory_usage_bytes", usage
        yield "memory_working_set_bytes", max(0, usage - stat["inactive_file"])
        yield "memory_rss", stat["anon"]
        yield "memory_cache", stat["file"]
        yield "memory_mapped_file", stat["file_mapped"]
        yield "memory_swap", swap
        yield "spec_memory_limit_bytes", 0 if limit == "max" else int(limit)
        yield "oom_events_total", self._table("memory", path, "memory.events")["oom_kill"]
        yield "memory_max_usage_bytes", int(self._read("memory", path, "memory.peak"))

    def _threads(self, path: str) -> Iterator[tuple[str, float]]:
        yield "threads", int(self._read("pids", path, "pids.current"))


def _parse_io_stat(text: str) -> dict[str, DiskIo]:
    """Parse lines such as "8:0 rbytes=4096 wbytes=0 rios=1 wios=0"."""
    devices = {}
    for device, *fields in filter(None, map(str.split, text.splitlines())):
        counters = dict(field.split("=", 1) for field in fields if "=" in field)
        names = ("rios", "wios", "rbytes", "wbytes")
        devices[device] = DiskIo(*(int(counters.get(name, 0)) for name in names))
    return devices


def _parse_blkio(text: str) -> dict[str, tuple[int, int]]:
    """Return the read and written amounts by device, from lines such as "8:0 Read 4096"."""
    rows = (words for words in map(str.split, text.splitlines()) if len(words) == 3)
    amounts = {(device, operation): int(amount) for device, operation, amount in rows}
    return {
        device: (amount, amounts.get((device, "Write"), 0))
        for (device, operation), amount in amounts.items()
        if operation == "Read"
    }
