"""Recognizes a directory whose file system is not mounted, before a repository is created in it.

Such a repository would be on the disk that it is to protect, and would vanish behind the mount. A
directory that was meant to be on the machine's own disk, as for a first try, is accepted.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from holdfast.system.files import mount_table
from holdfast.system.files.mount_table import MountEntry

MOUNT_FOLDERS = (Path("/mnt"), Path("/media"), Path("/run/media"))
"""The directories that by convention hold only mount points."""
_WHERE = re.compile(r"^Where\s*=\s*(/.*?)\s*$", re.MULTILINE)


def problem(directory: Path, etc: Path = Path("/etc")) -> str:
    """Return why no repository may be created in a directory, or "". It can block on a mount."""
    real = directory.resolve()
    if text := missing_mount(real, mount_table.read(), set(_declared_points(etc))):
        return text
    with contextlib.suppress(OSError):  # restic words the other errors.
        if not real.parent.exists():
            return f"{real.parent} does not exist: mount the file system that has it, or create it"
    return ""


def missing_mount(path: Path, mounts: Sequence[MountEntry], declared: Collection[Path]) -> str:
    """Return which mount a real path lacks, or "". `declared` has the configured mount points."""
    above = (path, *path.parents[:-1])
    mounted = [point for point in above if _is_mounted(point, mounts)]
    if absent := [point for point in above if point in declared and point not in mounted]:
        return f"{absent[-1]} is not mounted, although it is configured: mount it first"
    for folder in filter(path.is_relative_to, MOUNT_FOLDERS):
        if not any(point.is_relative_to(folder) for point in mounted):
            return (
                f"nothing is mounted at {path}, so the backups would be on this machine's own"
                f" disk: mount the file system first, or choose a directory outside {folder}"
            )
    return ""


def _is_mounted(point: Path, mounts: Sequence[MountEntry]) -> bool:
    """Return whether a path shows something else than its parent's directory of that name.

    Being a mount point proves nothing: systemd binds each of a service's ReadWritePaths to itself.
    """
    own, parent = (mount_table.locate(mounts, each) for each in (point, point.parent))
    if own is None or parent is None:
        return own is not None
    return (own.device, Path(own.root)) != (parent.device, Path(parent.root, point.name))


def _declared_points(etc: Path) -> Iterator[Path]:
    """Yield the mount points of fstab and of the administrator's mount units."""
    for line in _read(etc / "fstab").splitlines():
        fields = line.split()
        if len(fields) > 1 and not fields[0].startswith("#") and fields[1].startswith("/"):
            yield Path(mount_table.unescape(fields[1]))
    for unit in (etc / "systemd/system").glob("*.mount"):
        yield from map(Path, _WHERE.findall(_read(unit)))


def _read(path: Path) -> str:
    try:
        return path.read_text(errors="surrogateescape")
    except OSError:
        return ""
