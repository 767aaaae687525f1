"""Find what keeps an installed machine's programs from using their files, although those exist.

The programs report a quick look at the directories themselves, and `holdfast repair` looks at
every file. The functions block.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Iterator
from pathlib import Path

from holdfast.api.features.enrollment.cluster_settings import CONTROL_DIR
from holdfast.system.files import configured_mounts

OTHERS_WRITE = stat.S_IWGRP | stat.S_IWOTH
_KEY_FILES = {
    CONTROL_DIR.name: ("authority", "authority/ca.key", "store.db"),
    "node": ("credentials", "credentials/tls.key", "volumes"),
}


def find_faults(data_dir: Path, owner: int = 0) -> list[str]:
    """Return a sentence for each fault of a program's directory. `owner` is the right user ID."""
    if absent := configured_mounts.missing([data_dir]):
        return [mount.problem for mount in absent]
    paths = (data_dir.parent, data_dir, *(data_dir / name for name in _KEY_FILES[data_dir.name]))
    faults: dict[str, str] = {}
    for path in paths:
        with contextlib.suppress(OSError):  # It is missing, or one of its parents is reported.
            for kind, sentence in _faults_of(path, owner):
                faults.setdefault(kind, sentence)
    return list(faults.values())


def _faults_of(path: Path, owner: int) -> Iterator[tuple[str, str]]:
    status = path.stat()
    if os.statvfs(path).f_flag & os.ST_RDONLY:
        yield "read-only", f"the file system of {path} is read-only"
    if status.st_uid != owner:
        yield "owner", f"{path} belongs to user {status.st_uid}"
    if status.st_mode & OTHERS_WRITE:
        yield "mode", f"others may write {path}"
