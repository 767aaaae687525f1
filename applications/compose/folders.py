"""The files at the source of a bind mount, as plain data, and the images that deliver them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import json
import stat
from collections.abc import Iterable, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

BYTES_MAX = 2 << 30
"""The limit on the files of one folder."""
ENTRIES_MAX = 100_000
"""The limit on its files, directories and links."""
_PLACEHOLDERS = (".gitkeep", ".keep", ".gitignore", ".DS_Store")


class FolderEntry(NamedTuple):
    """A regular file, a directory or a symbolic link."""

    path: str
    """Its path in the folder. It is "" for the source itself, which may be a file."""
    mode: int
    """Its type and its permissions, as in `st_mode`."""
    content: str = ""
    """The SHA-256 of a file, or the target of a link. It is "" for a file that is a mount point."""
    size_bytes: int = 0
    modified_s: int = 0
    owner: tuple[int, int] = (0, 0)
    """Its UID and GID, unless it merely belongs to whoever has the project."""


class FolderScan(NamedTuple):
    """What is at a path. A missing one has no entries."""

    entries: Sequence[FolderEntry] = ()
    """Each directory comes before its contents."""
    left_out: Sequence[str] = ()
    """The paths of the private files, which are not among the entries."""

    @property
    def has_files(self) -> bool:
        """Whether it has more than what keeps an empty folder in Git."""
        return any(
            each.path not in _PLACEHOLDERS if each.path else not stat.S_ISDIR(each.mode)
            for each in self.entries
        )

    @property
    def contents(self) -> list[str]:
        """The paths of its files and links, apart from placeholders and mount points."""
        paths = (each.path for each in self.entries if each.content)
        return [path for path in paths if PurePosixPath(path).name not in _PLACEHOLDERS]


class PackedFolder(NamedTuple):
    """An image that the client makes of a file or folder of the project."""

    name: str
    """The last part of its repository."""
    source: str
    entries: Sequence[FolderEntry]
    root: str
    """The path of the source in the image. It is "" for the image's root."""

    @property
    def tag(self) -> str:
        """The digest of the files, and that of their modes and owners. Times do not count."""
        access = _digest((self.root, each.mode, each.owner) for each in self.entries)
        return f"{digest_of(self.entries)}-{access[:6]}"


def digest_of(entries: Iterable[FolderEntry]) -> str:
    """Return a digest that is the same in every clone, whatever its owner's umask is."""
    return _digest((each.path, each.mode, each.content) for each in readable(entries))


def has_same_files(image: str, entries: Iterable[FolderEntry]) -> bool:
    """Return whether the image of a `PackedFolder` was made of these files."""
    return image.rpartition(":")[2].startswith(digest_of(entries))


def readable(entries: Iterable[FolderEntry]) -> list[FolderEntry]:
    """Return the entries as root's, and readable for all. They keep only what Git keeps."""
    result = []
    for each in entries:
        is_plain = stat.S_ISREG(each.mode) and not each.mode & stat.S_IXUSR
        mode = stat.S_IFMT(each.mode) | (0o644 if is_plain else 0o755)
        result.append(each._replace(mode=mode, owner=(0, 0)))
    return result


def writable(entries: Iterable[FolderEntry]) -> list[FolderEntry]:
    """Return the entries with their public directories open to all, as an empty volume is.

    Nothing shows as whom a program will write, because many start as root and then change the user.
    """
    return [
        each._replace(mode=each.mode | 0o777)
        if stat.S_ISDIR(each.mode) and each.mode & stat.S_IROTH and not each.owner[0]
        else each
        for each in entries
    ]


def with_mount_points(
    entries: Iterable[FolderEntry], points: Mapping[str, bool]
) -> list[FolderEntry]:
    """Return the entries with a file (True) or a directory (False) at each path that they lack.

    A mount point cannot be created in a read-only volume.
    """
    found = {"": FolderEntry("", stat.S_IFDIR | 0o755)} | {each.path: each for each in entries}
    for path, is_file in points.items():
        parents = [str(each) for each in PurePosixPath(path).parents][:-1]
        if all(stat.S_ISDIR(found[each].mode) for each in ("", *parents) if each in found):
            for each in parents:
                found.setdefault(each, FolderEntry(each, stat.S_IFDIR | 0o755))
            mode = stat.S_IFREG | 0o644 if is_file else stat.S_IFDIR | 0o755
            found.setdefault(path, FolderEntry(path, mode))
    return [found[path] for path in sorted(found)]


def _digest(rows: Iterable[object]) -> str:
    return hashlib.sha256(json.dumps([*rows]).encode()).hexdigest()[:20]
