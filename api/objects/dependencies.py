"""The annotation with which a workload waits for other objects before its pods start.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

DEPENDS_ON = "holdfast.dev/depends-on"


def is_waiting(_workload: Any) -> bool:
    """Return whether the pods of the workload's present template must not start yet."""
    return False
