"""Reads a process's mounts without touching them, because a mount's server may hang."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

_ESCAPED = re.compile(r"\\([0-7]{3})")
_DELETED = "//deleted"


class MountEntry(NamedTuple):
    """A directory of a file system, and where a process sees it."""

    device: str
    root: str
    """The directory's present path within its file system."""
    point: str

    def is_within(self, other: MountEntry) -> bool:
        """Return whether this shows the other's directory or a part of it, which still exists."""
        is_same_device = self.device == other.device and not self.root.endswith(_DELETED)
        return is_same_device and Path(self.root).is_relative_to(other.root)


def read(pid: int | str = "self") -> list[MountEntry]:
    """Return a process's mounts, oldest first. Raises OSError."""
    text = Path(f"/proc/{pid}/mountinfo").read_text(errors="surrogateescape")
    lines = (line.split(" ")[2:5] for line in text.splitlines())
    return [MountEntry(*map(unescape, fields)) for fields in lines]


def mount_points() -> list[str]:
    """Return the real paths of this process's mount points, oldest first."""
    return [mount.point for mount in read()]


def _mounts_below(directory: Path) -> list[str]:
    """Return the mount points inside a directory, in the order in which to unmount them."""
    prefix = f"{directory.resolve()}/"
    return [point for point in reversed(mount_points()) if point.startswith(prefix)]


def locate(mounts: Sequence[MountEntry], path: Path) -> MountEntry | None:
    """Return the entry that a bind mount of a real path would have, or None in a chroot."""
    above = [mount for mount in reversed(mounts) if path.is_relative_to(mount.point)]
    if not above:
        return None
    nearest = max(above, key=lambda mount: len(mount.point))
    root = Path(nearest.root, path.relative_to(nearest.point))
    return MountEntry(nearest.device, str(root), str(path))


def unescape(field: str) -> str:
    """Decode the octal escapes in a field of a mount table, such as those of spaces."""
    return _ESCAPED.sub(lambda match: chr(int(match[1], 8)), field)


def mount_point_of(path: Path) -> Path:
    """Return the mount point of the file system that holds a path."""
    real, points = path.resolve(), set(mount_points())
    return next((each for each in (real, *real.parents) if str(each) in points), Path("/"))
