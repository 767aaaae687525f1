"""Name the Git commit from which a release is made."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess

TIMEOUT_S = 10.0


async def describe(directory: str) -> str:
    """Return the commit of a folder, with "-dirty" if it has changes, or "" without one."""
    # Without a matching tag, this prints the commit's abbreviated ID.
    command = [
        "git",
        "-C",
        directory,
        "describe",
        "--always",
        "--dirty",
        "--exclude=*",
        "--abbrev=10",
    ]
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        result = await asyncio.to_thread(
            subprocess.run, command, capture_output=True, check=True, text=True, timeout=TIMEOUT_S
        )
        return result.stdout.strip()
    return ""
