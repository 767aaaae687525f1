"""Look at the file systems before any finder concludes from them that data is lost.

A disk that is missing, read-only or full explains every other fault, and a repair could only do
harm there. Each of these problems is therefore reported alone.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from holdfast.api.advice.recovery_steps import RecoveryStep, disk_usage_step, shell_line
from holdfast.api.errors import ApiError
from holdfast.cli.features.machines import (
    installation,
    layout,
    releases,
    system_services,
    systemd,
)
from holdfast.cli.features.machines.repair import services
from holdfast.cli.features.machines.repair.repairs import Repair, RepairOptions
from holdfast.runtime import endpoints
from holdfast.system.files import configured_mounts, mount_table
from holdfast.system.files.configured_mounts import ConfiguredMount

_DATA = (layout.DATA, layout.CONTROL_DIR, layout.NODE_DIR, layout.NODE_DIR / "volumes")
_HIDDEN = tuple(map(Path, ("/home", "/root", "/tmp", "/var/tmp")))  # noqa: S108
"""What the units' ProtectHome and PrivateTmp hide."""
_DATA_FILE_SYSTEMS = ("ext2", "ext3", "ext4", "xfs", "btrfs", "f2fs", "crypto_LUKS")
_AGAIN = "holdfast repair"


def missing_mounts() -> list[ConfiguredMount]:
    """Return the file systems that are not mounted, of Holdfast's and containerd's files."""
    directories = (*_DATA[:3], layout.SETTINGS_DIR, releases.ROOT, endpoints.SYSTEM_ROOT)
    return configured_mounts.missing(directories)


def find(options: RepairOptions) -> Repair | None:
    """Return the first fault of a file system, if there is one."""
    return next(_faults(options), None)


def _faults(options: RepairOptions) -> Iterator[Repair]:
    yield from map(_mounting, missing_mounts())
    for directory in _DATA[:3]:
        yield from _link_faults(directory)
        if not (options.backup or options.token) and _is_blank(directory):
            yield from blank_directory(directory, idle_disks(_block_devices()))
    for directory in filter(Path.is_dir, (*_DATA, endpoints.SYSTEM_ROOT)):
        yield from _write_faults(directory)


def _mounting(mount: ConfiguredMount) -> Repair:
    advice = (
        RecoveryStep(f"attach {mount.source}, which has the data, and try again", (_AGAIN,)),
        RecoveryStep(f"only if that disk is gone for good, take it out of {mount.file}", ()),
    )
    action = f"mount {mount.point}, and restart Holdfast's programs"
    return Repair(mount.problem, action, partial(_mount, mount), advice)


def _mount(mount: ConfiguredMount) -> None:
    systemd.systemctl("daemon-reload")
    if mount.file == configured_mounts.FSTAB:
        systemd.run("mount", "--target", str(mount.point))
    else:
        systemd.systemctl("start", "--", mount.file.name)
    if str(mount.point) not in mount_table.mount_points():  # With `nofail`, mount(8) is silent.
        raise OSError(errno.ENODEV, "the disk is not there", mount.source)
    if configured_mounts.serving([endpoints.SYSTEM_ROOT], [mount]):
        _restart_running_containerd()
    services.restart_programs()
    installation.defer_to_current_release()  # The disk may hold the releases.


def _link_faults(directory: Path) -> Iterator[Repair]:
    if not directory.is_symlink():
        return
    target = Path(os.path.realpath(directory))
    if not target.exists():
        step = RecoveryStep("mount the disk that has it, or correct the link", (_AGAIN,))
        yield Repair(f"{directory} is a link to {target}, which does not exist", advice=(step,))
    elif hidden := next(filter(target.is_relative_to, _HIDDEN), None):
        entry = f"{_escaped(target)} {directory} none bind 0 0"
        commands = (
            shell_line("rm", str(directory)),
            shell_line("mkdir", str(directory)),
            shell_line("printf", r"%s\n", entry) + f" >>{configured_mounts.FSTAB}",
            _AGAIN,
        )
        problem = f"{directory} is a link into {hidden}, which Holdfast's units cannot see"
        yield Repair(problem, advice=(RecoveryStep("use a bind mount instead", commands),))


def _escaped(path: Path) -> str:
    return "".join(f"\\{ord(each):03o}" if each in " \t\n\\" else each for each in str(path))


def _is_blank(directory: Path) -> bool:
    return directory.is_dir() and not any(directory.iterdir())


def _block_devices() -> list[dict[str, Any]]:
    with contextlib.suppress(OSError, ApiError, ValueError):
        listing = systemd.run("lsblk", "--json", "--paths", "--output=NAME,FSTYPE,MOUNTPOINT")
        return list(json.loads(listing)["blockdevices"])
    return []


def idle_disks(devices: Sequence[dict[str, Any]]) -> Iterator[str]:
    """Yield the devices in the output of lsblk whose file system is not in use."""
    for device in devices:
        if device.get("children"):
            yield from idle_disks(device["children"])
        elif device["fstype"] in _DATA_FILE_SYSTEMS and not device["mountpoint"]:
            yield device["name"]


def blank_directory(directory: Path, disks: Iterator[str]) -> Iterator[Repair]:
    """Suspect a disk that someone had mounted by hand, and that a reboot has left out."""
    if not (names := list(disks)):
        return
    mounts = (
        RecoveryStep(
            f"if the data is on {name}, mount it, and also add it to {configured_mounts.FSTAB}",
            (shell_line("mount", name, str(directory)), _AGAIN),
        )
        for name in names
    )
    denial = RecoveryStep(
        "if the data was on no other disk, say so",
        (shell_line("touch", str(directory / "no-other-disk")), _AGAIN),
    )
    problem = f"{directory} is empty, and these disks are not mounted: {', '.join(names)}"
    yield Repair(problem, advice=(*mounts, denial))


def _write_faults(directory: Path) -> Iterator[Repair]:
    try:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
            file.write(b"\0")
    except OSError as error:
        yield unwritable(directory, error)


def unwritable(directory: Path, error: OSError) -> Repair:
    """Return what to do about a directory in which root cannot create a file."""
    point = mount_table.mount_point_of(directory)
    subject = f"the file system of {directory}"
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        stats = os.statvfs(directory)
        lacks_inodes = bool(stats.f_files and not stats.f_ffree)
        problem = f"{subject} has no {'inodes' if lacks_inodes else 'space'} left"
        return Repair(problem, advice=(disk_usage_step(directory, of_inodes=lacks_inodes),))
    advice = (
        RecoveryStep("look for errors of the disk", ("dmesg --level=crit,err | tail",)),
        RecoveryStep("have the file system checked during a reboot", ("systemctl reboot",)),
    )
    if error.errno != errno.EROFS:
        return Repair(f"{subject} cannot be written: {error.strerror}", advice=advice)
    if _has_errors(directory):  # More writes could spread the damage.
        return Repair(f"{subject} is read-only, because the kernel found errors", advice=advice)
    action = f"mount {point} for writing, and restart Holdfast's programs"
    return Repair(f"{subject} is read-only", action, partial(_remount, point), advice)


def _has_errors(directory: Path) -> bool:
    """Return whether ext4 has counted errors. XFS and Btrfs refuse the remount themselves."""
    device = directory.stat().st_dev
    name = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}").resolve().name
    with contextlib.suppress(OSError, ValueError):
        return int(Path("/sys/fs/ext4", name, "errors_count").read_text()) > 0
    return False


def _remount(point: Path) -> None:
    systemd.run("mount", "--options=remount,rw", str(point))
    _restart_running_containerd()
    services.restart_programs()


def _restart_running_containerd() -> None:
    if systemd.state(system_services.CONTAINERD_UNIT) == "active":
        system_services.restart_containerd()
