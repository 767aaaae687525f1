"""The standard process_* metrics of the calling process, read from /proc."""

from __future__ import annotations

import functools
import os
import resource
import time
from pathlib import Path

from holdfast.system.metrics.exposition import MetricFamily, MetricsText


def add_process_metrics(text: MetricsText, prefix: str = "") -> None:
    """Add the metrics, with `prefix` before each name. Raises OSError."""
    virtual_pages, resident_pages = map(int, Path("/proc/self/statm").read_bytes().split()[:2])
    page_bytes = resource.getpagesize()
    open_fds = sum(1 for _ in Path("/proc/self/fd").iterdir())
    for name, help_text, value in (
        ("cpu_seconds_total", "User and system CPU time.", time.process_time()),
        ("resident_memory_bytes", "Resident memory.", resident_pages * page_bytes),
        ("virtual_memory_bytes", "Virtual memory.", virtual_pages * page_bytes),
        ("start_time_seconds", "Start time of the process, in Unix seconds.", _started_at()),
        ("open_fds", "Open file descriptors.", open_fds),
        ("max_fds", "Limit on file descriptors.", resource.getrlimit(resource.RLIMIT_NOFILE)[0]),
    ):
        text.add(MetricFamily(f"{prefix}process_{name}", help_text), value)


@functools.cache
def _started_at() -> int:
    """Return the start time. It is cached, because a value that changes reads as a restart."""
    ticks = int(Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[19])
    age_s = time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK")
    return round(time.time() - age_s)
