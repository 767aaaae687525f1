"""Run a short command to its end, without blocking the event loop."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
from collections import deque
from collections.abc import Sequence
from subprocess import PIPE, CompletedProcess

recent_pids: deque[int] = deque(maxlen=8)
"""The process IDs of the latest commands, which identify their changes in notifications."""


async def run(argv: Sequence[str], stdin: str = "") -> CompletedProcess[str]:
    """Return a command's exit code and output. Raises OSError if it cannot be started.

    If the call is cancelled, as by a timeout, the command is killed and waited for.
    """
    # uvloop would start a process for each directory on the PATH until one succeeds.
    program = shutil.which(argv[0]) or argv[0]
    # Use a memory file, not a pipe, because the command may exit before it has read its input.
    with os.fdopen(os.memfd_create("stdin"), "w+b") as file:
        file.write(stdin.encode())
        file.seek(0)
        child = await asyncio.create_subprocess_exec(
            program, *argv[1:], stdin=file, stdout=PIPE, stderr=PIPE
        )
    recent_pids.append(child.pid)
    try:
        output, errors = (data.decode(errors="replace") for data in await child.communicate())
    finally:
        if child.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                child.kill()
            await child.wait()
    return CompletedProcess(argv, child.returncode or 0, output, errors)
