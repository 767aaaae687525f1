"""Tell this machine's processes from those of a machine in a container, as with kind or LXC.

Their command lines name the same paths, but mean files of their own.
"""

from __future__ import annotations

from pathlib import Path


def is_nested(pid: int) -> bool:
    """Return whether a process is in a PID namespace below the caller's. Raises OSError."""
    return _depth(str(pid)) > _depth("self")


def _depth(process: str) -> int:
    status = Path("/proc", process, "status").read_bytes()
    return len(status.partition(b"\nNSpid:")[2].partition(b"\n")[0].split())
