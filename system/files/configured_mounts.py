"""Find the file systems that a machine is configured to mount, and which of them are missing.

A directory whose disk is not mounted looks as if its data were lost, and what a program writes
there is hidden once the disk is back. The programs therefore do not start while one is missing.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from holdfast.system.files import mount_table

FSTAB = Path("/etc/fstab")
_UNITS = Path("/etc/systemd/system")
_LATE_OPTIONS = frozenset({"nofail", "noauto", "_netdev", "x-systemd.automount"})


class ConfiguredMount(NamedTuple):
    """A line of /etc/fstab, or a mount unit."""

    source: str
    point: Path
    """The mount point, without symbolic links."""
    file: Path = FSTAB
    """The file that configures it."""
    may_be_late: bool = False
    """Whether the machine starts its services without waiting for it."""

    @property
    def problem(self) -> str:
        """The sentence that says that it is missing."""
        return f"{self.point} is not mounted, although {self.file} puts {self.source} there"


def read(fstab: Path = FSTAB, units: Path = _UNITS) -> list[ConfiguredMount]:
    """Return the configured mounts, each after those that contain it."""
    mounts = [*_from_fstab(fstab), *_from_units(units)]
    return sorted((each for each in mounts if each.point != Path("/")), key=lambda each: each.point)


def _from_fstab(fstab: Path) -> Iterator[ConfiguredMount]:
    for line in _text(fstab).splitlines():
        fields = [mount_table.unescape(field) for field in line.split()]
        if len(fields) > 1 and not fields[0].startswith("#") and fields[1].startswith("/"):
            options = fields[3].split(",") if len(fields) > 3 else ()
            is_late = not _LATE_OPTIONS.isdisjoint(options)
            yield ConfiguredMount(fields[0], _real(fields[1]), fstab, is_late)


def _from_units(units: Path) -> Iterator[ConfiguredMount]:
    for unit in units.glob("*.mount"):
        values = dict(re.findall(r"(?m)^(What|Where) *= *(.*\S)", _text(unit)))
        if values.get("Where", "").startswith("/"):
            yield ConfiguredMount(values.get("What", ""), _real(values["Where"]), unit, True)


def serving(
    directories: Iterable[Path], mounts: Iterable[ConfiguredMount]
) -> list[ConfiguredMount]:
    """Return the mounts above and below the directories, and those to which their links lead."""
    paths = [_real(path) for folder in directories for path in (folder, *_links_in(folder))]
    return [
        mount
        for mount in mounts
        if any(
            path.is_relative_to(mount.point) or mount.point.is_relative_to(path) for path in paths
        )
    ]


def missing(
    directories: Iterable[Path],
    mounts: Iterable[ConfiguredMount] | None = None,
    mounted: Collection[str] | None = None,
) -> list[ConfiguredMount]:
    """Return those of `serving` that are not mounted. The defaults describe this machine."""
    needed = serving(directories, read() if mounts is None else mounts)
    if needed and mounted is None:
        mounted = mount_table.mount_points()
    return [mount for mount in needed if str(mount.point) not in (mounted or ())]


def _links_in(directory: Path) -> list[Path]:
    with contextlib.suppress(OSError), os.scandir(directory) as entries:
        return [Path(entry.path) for entry in entries if entry.is_symlink()]
    return []


def _real(path: str | Path) -> Path:
    return Path(os.path.realpath(path))


def _text(path: Path) -> str:
    with contextlib.suppress(OSError):
        return path.read_text("utf-8", "replace")
    return ""
