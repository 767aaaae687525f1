"""Parse the kernel's statistics files for the host and its cgroups.

`cgroup_stats` and `collector` read the files. The formats are described in the kernel's
cgroup-v1/memory, cgroup-v2 and filesystems/proc documents.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import NamedTuple

_DEVICE_LAYER = re.compile(rb"^\d+ \d+ (\d+:\d+) .* - overlay .*[ ,]upperdir=([^, ]+)")
_LAYER = re.compile(rb"/([0-9a-f]{64})/rootfs .* - overlay .*[ ,]upperdir=([^, ]+)")
"""Matches a container's root mount, and captures the container's ID and its writable layer."""
_ESCAPED = re.compile(rb"\\([0-7]{3})")


def parse_value(text: bytes, name: str) -> int:
    """Return a value from a table of "name number" lines, or 0 if the name is missing."""
    match = re.search(rf"^{re.escape(name)}\s+(\d+)".encode(), text, re.MULTILINE)
    return int(match[1]) if match else 0


class CpuTime(NamedTuple):
    """The busy time of all CPUs since `booted_at`, which is in Unix seconds."""

    busy_s: float
    booted_at: int


def parse_cpu_time(stat: bytes, ticks_a_second: int) -> CpuTime:
    """Return the CPUs' busy time and the boot time from /proc/stat. Steal time is not busy time."""
    user, nice, system, _idle, _iowait, irq, softirq = map(int, stat.split(None, 8)[1:8])
    busy = user + nice + system + irq + softirq
    return CpuTime(busy / ticks_a_second, parse_value(stat, "btime"))


class HostMemory(NamedTuple):
    """The host's memory. `used_bytes` is the working set, which excludes inactive file pages."""

    total_bytes: int
    used_bytes: int


def parse_meminfo(meminfo: bytes) -> HostMemory:
    """Parse /proc/meminfo."""
    total, free, inactive_file = (
        parse_value(meminfo, name) << 10 for name in ("MemTotal:", "MemFree:", "Inactive(file):")
    )
    return HostMemory(total, total - free - inactive_file)


def memory_available(meminfo: bytes) -> tuple[int, int]:
    """Return MemAvailable and MemTotal in bytes from /proc/meminfo.

    MemAvailable is the kernel's estimate of what is usable without swapping, and includes the page
    cache.
    """
    available, total = (parse_value(meminfo, name) << 10 for name in ("MemAvailable:", "MemTotal:"))
    return available, total


def parse_task_count(loadavg: bytes) -> int:
    """Return the number of processes and threads from /proc/loadavg."""
    return int(loadavg.split()[3].partition(b"/")[2])


def parse_network_bytes(dev: bytes, only_interface: str = "") -> tuple[int, int]:
    """Return the bytes received and sent from /proc/net/dev, without loopback.

    `only_interface` selects one interface.
    """
    received = sent = 0
    for line in dev.split(b"\n")[2:]:
        name, colon, rest = line.partition(b":")
        link = name.strip()
        if not colon or link == b"lo" or (only_interface and link != only_interface.encode()):
            continue
        numbers = rest.split(None, 9)
        received, sent = received + int(numbers[0]), sent + int(numbers[8])
    return received, sent


def default_route_interface(route: bytes) -> str:
    """Return the interface of the default route from /proc/net/route, or ""."""
    for line in route.split(b"\n")[1:]:
        words = line.split()
        if len(words) > 7 and words[1] == words[7] == b"00000000":
            return words[0].decode()
    return ""


def parse_writable_layers(mountinfo: bytes) -> dict[str, str]:
    """Map container IDs to their writable layers, from /proc/self/mountinfo.

    This covers containers on overlayfs whose mount point contains their ID.
    """
    return _upper_directories(_LAYER, mountinfo)


def parse_layers_by_device(mountinfo: bytes) -> dict[str, str]:
    """Map the device of each overlay mount, as "MAJOR:MINOR", to its writable layer."""
    return _upper_directories(_DEVICE_LAYER, mountinfo)


def _upper_directories(pattern: re.Pattern[bytes], mountinfo: bytes) -> dict[str, str]:
    paths = {}
    for line in mountinfo.split(b"\n"):
        if match := pattern.search(line):
            path = _ESCAPED.sub(lambda code: bytes([int(code[1], 8)]), match[2])
            paths[match[1].decode()] = path.decode(errors="surrogateescape")
    return paths
