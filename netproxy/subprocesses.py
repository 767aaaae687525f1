"""Run netproxy's commands, and remember their process IDs for the detection of drift."""

from __future__ import annotations

import shutil
from collections import deque
from collections.abc import Sequence
from subprocess import CompletedProcess

from holdfast.system.process import subprocesses

recent_pids: deque[int] = deque(maxlen=8)
"""The process IDs of the latest commands, which identify their changes in notifications."""


async def run(argv: Sequence[str], stdin: str = "") -> CompletedProcess[str]:
    """Return a command's exit code and output. Raises OSError if it cannot be started.

    If the call is cancelled, as by a timeout, the command is killed and waited for.
    """
    # uvloop would start a process for each directory on the PATH until one succeeds.
    program = shutil.which(argv[0]) or argv[0]
    result = await subprocesses.run_async(
        [program, *argv[1:]], stdin=stdin, on_start=recent_pids.append
    )
    return CompletedProcess(argv, result.returncode, result.stdout, result.stderr)
