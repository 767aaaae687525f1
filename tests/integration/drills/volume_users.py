"""Count the containers that have processes on each volume, from the host's /proc.

This asks neither Holdfast nor the container runtime, which may both have lost track of a process.
"""

from __future__ import annotations

import contextlib
import re
from collections import defaultdict
from pathlib import Path

from tests.machines.sets import Machines

_IN_CONTAINER = re.compile(r"^NSpid:(\t\d+){3,}$", re.MULTILINE)
"""A container's process has an ID on the host, one on the machine and one of its own."""
_DISK_MOUNT = re.compile(r"^\d+ \d+ (\S+) (\S+) .* - \S+ /dev/", re.MULTILINE)
"""Finds the device and the directory of a mount from a disk, in a line of mountinfo."""
_MACHINES_OWN = re.compile(r"^\d+ \d+ \S+ /var/lib/containerd ", re.MULTILINE)
"""A container that runc is still creating has all mounts of the machine."""
_CLAIMED = re.compile(r"/(pvc-[0-9a-f-]+)")
_NOT_A_VOLUME = re.compile(r"/pods/|/containerd/")


def count(machines: Machines) -> dict[str, list[str]]:
    """Return, for each volume in use, one process of each container that has mounted it."""
    users = defaultdict(list)
    for member in machines.members:
        for pid, mountinfo in _containers(machines.pids(member.name)).items():
            for volume in _volumes(member.name, mountinfo):
                users[volume].append(f"process {pid} on {member.name}")
    return dict(users)


def shared_volumes(machines: Machines) -> dict[str, list[str]]:
    """Return the part of `count` with several containers, unless one was just ending."""
    for _ in range(2):
        shared = {volume: users for volume, users in count(machines).items() if len(users) > 1}
        if not shared:
            break
    return shared


def _containers(pids: list[int]) -> dict[int, str]:
    """Return the mountinfo of the first process in each container's mount namespace."""
    found: dict[Path, tuple[int, str]] = {}
    for pid in pids:
        with contextlib.suppress(OSError):  # The process has exited.
            folder = Path(f"/proc/{pid}")
            namespace = (folder / "ns/mnt").readlink()
            if namespace not in found and _IN_CONTAINER.search((folder / "status").read_text()):
                found[namespace] = pid, (folder / "mountinfo").read_text()
    return dict(found.values())


def _volumes(machine: str, mountinfo: str) -> set[str]:
    if _MACHINES_OWN.search(mountinfo):
        return set()
    volumes = set()
    for device, directory in _DISK_MOUNT.findall(mountinfo):
        if claimed := _CLAIMED.search(directory):
            volumes.add(claimed[1])
        elif not _NOT_A_VOLUME.search(directory):
            volumes.add(f"{directory} of the device {device} on {machine}")
    return volumes
