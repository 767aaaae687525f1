"""Find out whether this process may run pods, which root in an ordinary container may not."""

from __future__ import annotations

import subprocess
from pathlib import Path

from holdfast.api.errors import ApiError, Reason

_CURES = {"root": "run it with sudo", "Linux": "run it on a Linux machine"}
_CONTAINER_CURE = "run it outside this container or in a privileged one"


def missing() -> str:
    """Return what pods need and this process lacks, such as "root", or "" if it has all. Blocks."""
    script = Path(__file__).with_suffix(".sh")
    return subprocess.check_output(["/bin/sh", script], text=True).strip()


def require() -> None:
    """Raise ApiError unless this process may run pods. bin/holdfast prints the same sentence."""
    if lacking := missing():
        raise ApiError(
            Reason.FORBIDDEN,
            f"`up` starts containers and sets packet rules, which needs {lacking}: "
            f"{_CURES.get(lacking, _CONTAINER_CURE)}, "
            "or try `holdfast up --runtime hollow --data-dir DIR`",
        )
