"""Rotate the logs of `holdfast up` while its programs run.

The programs append to their files directly, so that they do not depend on the supervisor. A log is
therefore copied and truncated, as with logrotate's `copytruncate`, and a line that is written
between those two steps is lost.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path

from holdfast.system.files import atomic_files
from holdfast.system.files.atomic_files import Durability

INTERVAL_S = 10.0


def rotate(directory: Path, bytes_max: int) -> None:
    """Empty each NAME.log that exceeds `bytes_max`, and keep that much of its end in NAME.log.1."""
    for path in directory.glob("*.log"):
        with contextlib.suppress(OSError), path.open("r+b") as log:
            if log.seek(0, os.SEEK_END) > bytes_max:
                log.seek(-bytes_max, os.SEEK_END)
                end = log.read()
                log.truncate(0)  # This comes first, because it makes room on a full disk.
                atomic_files.write(path.with_suffix(".log.1"), end, Durability.NONE, 0o640)
