"""A fake cgroup that holds a process of a pod."""

from __future__ import annotations

PID = 2**22 + 1
ID = "a" * 64


def occupy(group):
    """List the process in a cgroup, and return the file whose removal ends it."""
    group.mkdir(parents=True)
    (group / "cgroup.procs").write_text(f"{PID}\n")
    return group / "cgroup.procs"
