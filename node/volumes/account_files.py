"""Read the accounts of a mounted image or a running container, whose files are untrusted."""

from __future__ import annotations

import os
import stat
from pathlib import Path

from holdfast.node.volumes import subpaths
from holdfast.node.volumes.files import VolumeError
from holdfast.system.files.accounts import UserDatabase

BYTES_MAX = 4 << 20


def read(root: Path) -> UserDatabase:
    """Return /etc/passwd and /etc/group below `root`. It blocks, and raises OSError."""
    return UserDatabase(read_file(root, "etc/passwd"), read_file(root, "etc/group"))


def read_file(root: Path, path: str) -> str:
    """Return a regular file, or "". No link leads out of `root`."""
    try:
        with subpaths.opened(root, path, make=False, is_root=True) as descriptor:
            status = os.fstat(descriptor)
            # The files of /proc have no size, and reading one may never end.
            if not (stat.S_ISREG(status.st_mode) and status.st_size):
                return ""
            with Path(f"/proc/self/fd/{descriptor}").open("rb") as file:
                return file.read(BYTES_MAX).decode(errors="replace")
    except (FileNotFoundError, NotADirectoryError, VolumeError):
        return ""
