"""Create the root directory of a built-in volume or an emptyDir.

A new root is writable for every container user. From then on its owner and mode belong to the pod's
programs (I13): PostgreSQL, for one, does not start in a directory that others can write to.
"""

from __future__ import annotations

import threading
from pathlib import Path

from holdfast.node.volumes import ownership

INITIAL_MODE = 0o777

_creation_lock = threading.Lock()
"""Pods that share a new claim are set up in parallel, and a rename replaces an empty directory."""


def create(path: Path, fs_group: int = ownership.UNCHANGED) -> None:
    """Create a volume's root, and leave an existing one as it is. Blocks, and raises OSError.

    The directory gets its name last, so a crash cannot leave it with the wrong mode.
    """
    with _creation_lock:
        if path.is_dir():
            return
        unfinished = path.with_name(".new")
        unfinished.mkdir(parents=True, exist_ok=True)
        unfinished.chmod(INITIAL_MODE)
        ownership.grant_group_access(unfinished, fs_group)
        unfinished.rename(path)
