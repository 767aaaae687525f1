"""Lists the files of a volume that restic would not bring back as they are (I13).

restic records neither holes nor sockets, links only regular files to each other, and stores
attribute names as UTF-8. Version 0.14 does the same to the targets of symlinks. A backup saves the
list beside the data, where earlier releases ignore it, and `extraction` applies it.

The functions block, follow no symlinks, and raise OSError.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Callable, Iterator
from pathlib import Path

from google.protobuf.message import DecodeError

from holdfast.api.rpc.v1.volume_files_pb2 import SnapshotSupplement, SupplementedFile
from holdfast.node.volumedata import inodes

DIRECTORY = "supplement"
"""The directory at the top of a snapshot that holds `FILE`."""
FILE = "files"
BYTES_MAX = 32 << 20
"""The largest supplement, which holds about 300,000 files."""
_FRAMING_BYTES = 8
"""At least what protobuf adds to an entry of a list."""

_CountHoles = Callable[[int, os.stat_result], int]


def count_hole_bytes(handle: int, status: os.stat_result) -> int:
    """Return how much of a regular file is holes."""
    unallocated_bytes = status.st_size - status.st_blocks * 512
    if unallocated_bytes > 0:  # A compressed file is also smaller than its size.
        # The seek fails if the file has just been emptied.
        with (
            contextlib.suppress(OSError),
            inodes.opened(inodes.path_of(handle), os.O_RDONLY) as file,
        ):
            if os.lseek(file, 0, os.SEEK_HOLE) < status.st_size:
                return unallocated_bytes
    return 0


def scan(
    root: Path, count_holes: _CountHoles = count_hole_bytes
) -> tuple[SnapshotSupplement, bool]:
    """Return a volume's supplement, and whether all of it fit. Pods may be changing the volume."""
    supplement, size_bytes = SnapshotSupplement(), 0
    positions: dict[tuple[int, int], int] = {}
    for parent, name, path in _entries(root):
        with contextlib.suppress(FileNotFoundError), inodes.opened(name, parent=parent) as handle:
            status = os.fstat(handle)
            if (file := _describe(handle, status, count_holes)) is None:
                continue
            file.paths.append(path)
            size_bytes += file.ByteSize() + _FRAMING_BYTES
            if size_bytes > BYTES_MAX:
                return supplement, False
            inode = status.st_dev, status.st_ino
            if status.st_nlink > 1 and inode in positions:
                supplement.files[positions[inode]].paths.append(path)
            else:
                positions[inode] = len(supplement.files)
                supplement.files.append(file)
    return supplement, True


def load(directory: Path) -> SnapshotSupplement:
    """Read a restored supplement, which is empty if the snapshot has none.

    Whoever could write to the repository chose its contents, so they are validated.
    """
    try:
        status = (directory / FILE).lstat()
    except FileNotFoundError:
        return SnapshotSupplement()
    if stat.S_ISREG(status.st_mode) and status.st_size <= BYTES_MAX:
        with contextlib.suppress(DecodeError):
            supplement = SnapshotSupplement.FromString((directory / FILE).read_bytes())
            if all(map(_is_valid, supplement.files)):
                return supplement
    raise OSError(errno.EBADMSG, f"the snapshot's file /{DIRECTORY}/{FILE} is invalid")


def _is_valid(file: SupplementedFile) -> bool:
    names = {name for path in file.paths if path != b"." for name in path.split(b"/")}
    texts = (*names, file.link_target, *(attribute.name for attribute in file.metadata.attributes))
    stays_inside = names.isdisjoint((b"", b".", b".."))
    return bool(file.paths) and stays_inside and not any(b"\0" in text for text in texts)


def _entries(root: Path) -> Iterator[tuple[int, bytes, bytes]]:
    """Yield each entry's directory, name and path. What cannot be read is left to restic."""
    with inodes.opened(root, os.O_DIRECTORY) as top:
        yield top, b".", b"."
        try:
            for directory, folders, files, parent in os.fwalk(b".", dir_fd=top):
                for name in folders + files:
                    yield parent, name, (directory + b"/" + name).removeprefix(b"./")
        except RecursionError:
            raise OSError(errno.ELOOP, "the directories are nested too deeply") from None


def _describe(
    handle: int, status: os.stat_result, count_holes: _CountHoles
) -> SupplementedFile | None:
    """Return a file's entry without its paths, or None if restic keeps all of the file."""
    kind, attribute_names = stat.S_IFMT(status.st_mode), inodes.attribute_names(handle)
    link_target = os.readlink(b"", dir_fd=handle) if kind == stat.S_IFLNK else b""
    hole_bytes = count_holes(handle, status) if kind == stat.S_IFREG else 0
    is_linked_special = status.st_nlink > 1 and kind not in (stat.S_IFREG, stat.S_IFDIR)
    is_text = all(map(_is_utf8, (link_target, *attribute_names)))
    if is_text and not (hole_bytes or is_linked_special or kind == stat.S_IFSOCK):
        return None
    return SupplementedFile(
        metadata=inodes.read_metadata(handle),
        link_target=link_target,
        device=status.st_rdev,
        size_bytes=status.st_size,
        hole_bytes=hole_bytes,
    )


def _is_utf8(text: bytes) -> bool:
    return text.decode(errors="replace").encode() == text
