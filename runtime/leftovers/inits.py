"""First processes of containers that never start: a call that is given up kills `runc create`, and
its `runc init` waits for ever. Neither runc nor containerd has written it down, so only its
control group, which it keeps from being removed, tells of it.
"""

from __future__ import annotations

import contextlib
import os
import signal
import time
from pathlib import Path

from holdfast.runtime import shims

_NAME = b"runc:["
"""How the process calls itself until it becomes the container's program: `runc:[2:INIT]`."""


def end_waiting(group: Path, older_s: float) -> None:
    """Kill those in a control group where nothing is to start any more. older_s: younger ones stay,
    as they may be of a start that the caller has not heard of."""
    before = time.time() - older_s
    with contextlib.suppress(OSError):  # the group goes just now
        for pid in map(int, (group / "cgroup.procs").read_text().split()):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it ended meanwhile
                is_init = Path(f"/proc/{pid}/comm").read_bytes().startswith(_NAME)
                if is_init and shims.moment(shims.started(pid)) <= before:
                    os.kill(pid, signal.SIGKILL)
