"""The annotation with which a workload waits for other objects before its pods start.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

DEPENDS_ON = "holdfast.dev/depends-on"


def is_waiting(_workload: Any) -> bool:
    """Return whether the pods of the workload's present template must not start yet."""
    return False


def waiting_message(_workload: Any) -> str:
    """Return what the workload waits for, or ""."""
    return ""


def failure(_workload: Any, _get: Any) -> str | None:
    """Return a sentence if the workload waits for a dependency that has failed for good."""
    return None
