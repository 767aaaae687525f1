"""Runs a short command to its end, and returns its exit code and its output as text.

A command never reads the caller's standard input, and output that cannot be decoded is replaced.
Callers word their own errors from the result. Use `subprocess` itself for a command that is
interactive, streams its data or prints binary output.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import StrEnum, auto
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT, CompletedProcess, TimeoutExpired

from holdfast.system.process import concurrency


class OnInterruption(StrEnum):
    """What happens to a command when `run_async` is cancelled or times out."""

    KILL_AND_WAIT = auto()
    KILL = auto()
    """For a command that may be stuck in I/O, where even a killed process does not end."""
    LEAVE_RUNNING = auto()


def run(
    argv: Sequence[str | Path],
    *,
    stdin: str | None = None,
    timeout_s: float | None = None,
    env: Mapping[str, str] | None = None,
    merge_stderr: bool = False,
) -> CompletedProcess[str]:
    """Run a command, and block until it ends. With `merge_stderr`, `stdout` has both streams.

    Raises OSError if it cannot start, and TimeoutExpired after killing one that is too slow.
    """
    result = subprocess.run(
        argv,
        input=stdin,
        stdin=DEVNULL if stdin is None else None,
        stdout=PIPE,
        stderr=STDOUT if merge_stderr else PIPE,
        errors="replace",
        env=env,
        timeout=timeout_s,
        check=False,
    )
    return CompletedProcess(argv, result.returncode, result.stdout, result.stderr or "")


def output_of(*argv: str, stdin: str | None = None, timeout_s: float | None = None) -> str:
    """Return the standard output of `run`. Raises OSError also if the command fails."""
    result = run(argv, stdin=stdin, timeout_s=timeout_s)
    if result.returncode:
        raise OSError(f"{argv[0]} failed: {result.stderr.strip()}")
    return result.stdout


async def run_async(
    argv: Sequence[str | Path],
    *,
    stdin: str | None = None,
    timeout_s: float | None = None,
    env: Mapping[str, str] | None = None,
    merge_stderr: bool = False,
    cwd: Path | None = None,
    on_start: Callable[[int], None] | None = None,
    on_interruption: OnInterruption = OnInterruption.KILL_AND_WAIT,
) -> CompletedProcess[str]:
    """Do what `run` does without blocking the event loop. `on_start` receives the process ID."""
    stderr = STDOUT if merge_stderr else PIPE
    with _input_descriptor(stdin) as descriptor:
        child = await asyncio.create_subprocess_exec(
            *argv, stdin=descriptor, stdout=PIPE, stderr=stderr, env=env, cwd=cwd
        )
    try:
        if on_start:
            on_start(child.pid)
        async with concurrency.timeout(timeout_s):
            output, errors = await child.communicate()
    except TimeoutError:
        raise TimeoutExpired(argv, timeout_s or 0) from None
    finally:
        if child.returncode is None and on_interruption is not OnInterruption.LEAVE_RUNNING:
            with contextlib.suppress(ProcessLookupError):
                child.kill()
            if on_interruption is OnInterruption.KILL_AND_WAIT:
                await child.wait()
    return CompletedProcess(argv, child.returncode or 0, _decode(output), _decode(errors))


@contextlib.contextmanager
def _input_descriptor(text: str | None) -> Iterator[int]:
    if text is None:
        yield DEVNULL
        return
    # Use a memory file, not a pipe, because the command may exit before it has read its input.
    with os.fdopen(os.memfd_create("stdin"), "w+b") as file:
        file.write(text.encode())
        file.seek(0)
        yield file.fileno()


def _decode(data: bytes | None) -> str:
    return (data or b"").decode(errors="replace")
