"""Limits the processes of pods, and reports a pod that has nearly reached a limit as an Event.

The kernel counts threads as processes. The Event repeats while the shortage lasts, and readers rely
on that.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator
from pathlib import Path

from holdfast.node.cgroups import CgroupManager, PidLimits
from holdfast.node.stats.cgroup_stats import read

EVERY_S = 15.0
POD_PIDS_MAX = 8192
"""The default limit of a pod, unless that is more than half of what the machine allows."""
RESERVED_PIDS_MIN = 500
"""What all pods together leave to the system, unless a tenth of the machine's limit is more."""
NEAR_SHARE = 0.95
_KERNEL_LIMITS = ("/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max")


def machine_limit(cgroup_mount: Path) -> int:
    """Return how many processes the machine can have, which may be a container with a limit."""
    limits = []
    for path in (*_KERNEL_LIMITS, cgroup_mount / "pids.max", cgroup_mount / "pids/pids.max"):
        with contextlib.suppress(OSError, ValueError):
            limits.append(int(read(str(path))))
    return min(limits, default=0)


def choose(machine_pids: int, pod_pids: int) -> PidLimits:
    """Return the limits. `pod_pids` is the flag, or 0 for the default."""
    reserved = min(max(RESERVED_PIDS_MIN, machine_pids // 10), machine_pids // 2)
    default = min(POD_PIDS_MAX, machine_pids // 2) or POD_PIDS_MAX
    return PidLimits(pod_pids or default, machine_pids - reserved)


def shortages(cgroups: CgroupManager, uids: Iterable[str]) -> Iterator[tuple[str, str]]:
    """Yield the UID of each pod that is near its limit, with a message.

    If all pods together are near theirs, the one with most processes is yielded too. The
    message has no count, so that its Event repeats.
    """
    top = cgroups.mount / ("pids" if cgroups.version == 1 else "")
    usage = {uid: _usage(top / cgroups.path(uid)) for uid in uids}
    near = [uid for uid, (count, limit) in usage.items() if _is_near(count, limit)]
    for uid in near:
        yield (
            uid,
            f"it has nearly all of the {usage[uid][1]} processes and threads that it may have",
        )
    total, limit = _usage(top / cgroups.top)
    largest = max(usage, key=usage.__getitem__, default="")
    if largest and largest not in near and _is_near(total, limit):
        text = "it has the most processes and threads on its node"
        yield largest, f"{text}, whose pods have nearly all of the {limit} that they may have"


def headrooms(cgroups: CgroupManager) -> Iterator[tuple[int, int]]:
    """Yield the free processes and the limit, of all pods and of a machine that is a container."""
    top = cgroups.mount / ("pids" if cgroups.version == 1 else "")
    for count, limit in map(_usage, (top, top / cgroups.top)):
        if limit:
            yield max(0, limit - count), limit


def _is_near(count: int, limit: int) -> bool:
    return 0 < NEAR_SHARE * limit <= count


def _usage(group: Path) -> tuple[int, int]:
    """Return a cgroup's processes and its limit, with 0 for none."""
    try:
        count, limit = (read(f"{group}/pids.{name}").strip() for name in ("current", "max"))
    except OSError:  # The pod is being created or removed.
        return 0, 0
    return int(count), int(limit) if limit.isdigit() else 0
