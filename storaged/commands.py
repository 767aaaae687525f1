"""Runs the outside programs that do one thing and exit."""

from __future__ import annotations

import contextlib
import errno
import os
import re
from collections.abc import Iterator
from pathlib import Path
from subprocess import TimeoutExpired

from holdfast.system.files import mount_table
from holdfast.system.process.subprocesses import OnInterruption, run_async
from holdfast.system.text.phrases import truncate

TIMEOUT_S = 30.0
MESSAGE_BYTES_MAX = 400
_LOG_PREFIX = re.compile(r"^\d{4}-\S+ [0-9a-f]+ +-?\d+ ")


class EngineError(Exception):
    """A program or a command of Ceph has failed. Ceph and `rbd` give an errno as the `code`."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(truncate(message, MESSAGE_BYTES_MAX))
        self.code = code


@contextlib.contextmanager
def ignoring(*codes: int) -> Iterator[None]:
    """Leave the block without an error if it raises EngineError with one of these codes."""
    try:
        yield
    except EngineError as error:
        if error.code not in codes:
            raise


def environment() -> dict[str, str]:
    """Return the environment of all programs, which has no settings for another Ceph cluster."""
    return {
        "PATH": f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin",
        "LC_ALL": "C.UTF-8",
        # Otherwise Ceph tells a server's runs apart by process ID, which can repeat after a boot.
        "CEPH_USE_RANDOM_NONCE": "1",
    }


async def run(
    *argv: str | Path, timeout_s: float | None = TIMEOUT_S, cwd: Path | None = None
) -> str:
    """Run a program and return its output. Raises EngineError, or OSError if it cannot start.

    A program that is cancelled or too slow is killed, but not waited for: it may be stuck in I/O.
    """
    try:
        result = await run_async(
            argv,
            timeout_s=timeout_s,
            env=environment(),
            cwd=cwd,
            on_interruption=OnInterruption.KILL,
        )
    except TimeoutExpired:
        raise EngineError(errno.ETIMEDOUT, f"{argv[0]} did not finish in {timeout_s:g} s") from None
    if result.returncode:
        reason = last_lines(result.stderr.encode()) or f"{argv[0]} failed"
        raise EngineError(result.returncode, reason)
    return result.stdout


def last_lines(output: bytes) -> str:
    """Return the end of a program's messages as one line, without Ceph's timestamps."""
    lines = [line.strip() for line in output.decode(errors="replace").splitlines()]
    return " ".join([_LOG_PREFIX.sub("", line) for line in lines if line][-2:])


def is_mounted(path: Path) -> bool:
    """Return whether a path is a mount point, without waiting for its server."""
    return str(path.parent.resolve() / path.name) in mount_table.mount_points()


async def unmount(path: Path, *flags: str) -> None:
    """Unmount all that is mounted at a path. It waits for as long as the last writes do."""
    while is_mounted(path):
        await run("umount", "--no-canonicalize", "--internal-only", *flags, path, timeout_s=None)


async def remove_mount(path: Path, *flags: str) -> None:
    """Unmount a path and delete it, which also ends the mount's copies in other namespaces."""
    await unmount(path, *flags)
    _delete_mount_point(path)


def _delete_mount_point(path: Path) -> None:
    if path.is_dir():
        path.rmdir()
    else:
        path.unlink(missing_ok=True)
