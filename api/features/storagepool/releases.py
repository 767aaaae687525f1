"""Decides which releases of Ceph can share a pool. A release is the first number of a version.

A pool can be upgraded by two releases at a time, and never downgraded. A new pool requires the
release of the monitor that happens to lead it, so its first monitors must have the same one.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.storagepools.v1.storagepools_pb2 import StoragePoolStatus

RELEASES_AHEAD_MAX = 2


def version_numbers(version: str) -> tuple[int, ...]:
    """Return the numbers of a version, for comparisons."""
    return tuple(map(int, re.findall(r"\d{1,9}", version)))


def release_of(version: str) -> int:
    """Return the release of a version, or 0 if that is unknown."""
    return next(iter(version_numbers(version)), 0)


def pool_release(status: StoragePoolStatus, versions: Mapping[str, str]) -> int:
    """Return the release that the pool requires, or 0. `versions` has what each node runs."""
    voters = [monitor for monitor in status.monitors if monitor.inQuorum] or status.monitors
    if voters:
        return min(release_of(versions.get(monitor.node, "")) for monitor in voters)
    nodes = {item.disk.node for item in status.disks if not item.removing}
    return max((release_of(versions.get(node, "")) for node in nodes), default=0)


def obstacle(node: str, installed: str, required: int) -> str:
    """Return why a node's Ceph cannot serve a pool of this release, or "" if it can or may."""
    release, start = release_of(installed), f"{node} has Ceph {installed}"
    if 0 < release < required:
        return f"{start}, but the pool needs release {required}: upgrade its operating system"
    if required and release > (newest := required + RELEASES_AHEAD_MAX):
        return f"{start}, but the pool accepts at most release {newest} until it is upgraded"
    return ""
