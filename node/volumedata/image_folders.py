"""Lists what a directory of an image has, so that it can be compared with a volume or another one.

Neither an image nor a volume is trusted, so no symlink is followed. Special files are left out.
Everything here blocks, and raises OSError.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from holdfast.node.volumedata import inodes, tree_copies
from holdfast.node.volumedata.file_copies import BLOCK_BYTES
from holdfast.node.volumes import subpaths

ENTRIES_MAX = 100_000
BYTES_MAX = 4 << 30
"""The limits on one directory, with all that is below it."""
DEPTH_MAX = 64
DIRECTORY = "directory"


class ImageEntry(NamedTuple):
    """A file, a symlink or a directory. Its times do not count, since each build has others."""

    content: str
    """The result of `content_of`."""
    access: str
    """Its owner, group and mode."""


FolderListing = dict[str, ImageEntry]
"""Entries by their relative paths. A directory comes before what it has."""


@contextlib.contextmanager
def opened(root: Path, path: str) -> Iterator[int | None]:
    """Provide the directory that a container of the image would see at a path, or None."""
    with contextlib.ExitStack() as stack:
        handle = None
        try:
            handle = stack.enter_context(subpaths.opened(root, path, make=False, is_root=True))
        except OSError as error:
            if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
                raise
        yield handle if handle is not None and tree_copies.is_directory(handle) else None


def read(root: Path, path: str, check: Callable[[], None] = lambda: None) -> FolderListing:
    """Return what an image has below a path. `check` can raise to stop the work."""
    listing: FolderListing = {}
    size_bytes = 0

    def add(directory: int, prefix: str) -> None:
        nonlocal size_bytes
        if prefix.count("/") > DEPTH_MAX:
            raise OSError(
                errno.EFBIG, f"the image has over {DEPTH_MAX} levels of directories there"
            )
        for name in sorted(tree_copies.names_in(directory)):
            with inodes.opened(Path(name), parent=directory) as handle:
                status = os.fstat(handle)
                size_bytes += status.st_size
                if len(listing) >= ENTRIES_MAX or size_bytes > BYTES_MAX:
                    limit = f"{ENTRIES_MAX:,} files or {BYTES_MAX >> 30} GiB"
                    raise OSError(errno.EFBIG, f"the image has over {limit} there")
                if content := content_of(handle, check):
                    access = f"{status.st_uid}:{status.st_gid}:{stat.S_IMODE(status.st_mode):o}"
                    listing[prefix + name] = ImageEntry(content, access)
                if content == DIRECTORY:
                    add(handle, f"{prefix}{name}/")

    with opened(root, path) as top:
        if top is not None:
            add(top, "")
    return listing


def content_of(handle: int, check: Callable[[], None]) -> str:
    """Return `DIRECTORY`, a digest of a file or a symlink, or "" for what no listing can have."""
    check()
    status = os.fstat(handle)
    if stat.S_ISDIR(status.st_mode):
        return DIRECTORY
    if stat.S_ISLNK(status.st_mode):
        return "link:" + hashlib.sha256(os.readlink(b"", dir_fd=handle)).hexdigest()
    if not stat.S_ISREG(status.st_mode) or status.st_size > BYTES_MAX:
        return ""
    digest = hashlib.sha256()
    # Without O_NONBLOCK, a program's lease on the file would hold this thread.
    with inodes.opened(inodes.path_of(handle), os.O_RDONLY | os.O_NONBLOCK) as file:
        for offset in range(0, status.st_size + 1, BLOCK_BYTES):
            check()
            digest.update(os.pread(file, BLOCK_BYTES, offset))
    return digest.hexdigest()
