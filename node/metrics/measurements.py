"""Measure the host and the cgroups of its pods. These functions block, so call them in a thread."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from holdfast.node.cgroups import CgroupManager
from holdfast.node.metrics.containers import (
    CPU,
    SWAP,
    WORKING_SET,
    CgroupMeasurement,
    CgroupSubject,
)
from holdfast.node.stats import kernel
from holdfast.node.stats.cgroup_metrics import CgroupMetricsReader
from holdfast.node.stats.cgroup_stats import CgroupReader, read

INTERFACES_MAX = 16
"""The most interfaces that are reported for one pod, which may be able to create its own."""


def measure(
    cgroups: CgroupManager, subjects: Iterable[CgroupSubject]
) -> Iterator[CgroupMeasurement]:
    """Yield the statistics of the host, and of each subject whose cgroup still exists."""
    with contextlib.suppress(OSError):
        yield _measure_host()
    reader = CgroupMetricsReader(cgroups.mount, cgroups.version)
    processes = CgroupReader(cgroups.mount, cgroups.version)
    for subject in subjects:
        path = cgroups.path(subject.uid, subject.runtime_id)
        if subject.runtime_id and not subject.container:
            # A sandbox gets no other series, which would double sums by pod.
            if interfaces := _interfaces(processes.process(path)):
                yield CgroupMeasurement(subject, path, {}, interfaces=interfaces)
        elif values := reader.values(path):
            disks = reader.disk_io(path) if subject.container else {}
            named = {_device_path(number): disk_io for number, disk_io in disks.items()}
            yield CgroupMeasurement(subject, path, values, named)


def _measure_host() -> CgroupMeasurement:
    """Measure the host from /proc, because the root cgroup of v2 lacks most files."""
    busy_s, booted_at = kernel.parse_cpu_time(read("/proc/stat"), os.sysconf("SC_CLK_TCK"))
    meminfo = read("/proc/meminfo")
    swap_kib = kernel.parse_value(meminfo, "SwapTotal:") - kernel.parse_value(meminfo, "SwapFree:")
    used_bytes = kernel.parse_meminfo(meminfo).used_bytes
    values = {CPU: busy_s, WORKING_SET: used_bytes, SWAP: swap_kib << 10}
    return CgroupMeasurement(CgroupSubject(started_at=booted_at), "", values)


def _interfaces(pid: int) -> dict[str, list[int]]:
    """Return the counters of the interfaces in a process' network namespace, except loopback."""
    try:
        lines = read(f"/proc/{pid}/net/dev").split(b"\n")[2:]
    except OSError:
        return {}
    rows = (line.rpartition(b":") for line in lines[: INTERFACES_MAX + 1])
    return {
        name.strip().decode(errors="backslashreplace"): list(map(int, columns.split()))
        for name, _, columns in rows
        if name.strip() not in (b"", b"lo")
    }


def _device_path(number: str) -> str:
    try:
        return f"/dev/{Path('/sys/dev/block', number).readlink().name}"
    except OSError:
        return f"/dev/block/{number}"
