"""Starts and stops the long-running programs, which outlive the storage daemon.

Volumes therefore keep working while the daemon restarts or is upgraded. Each program has a
directory, and holds a lock on a file there for as long as it lives. Unlike a process ID, that lock
cannot be left over from an earlier boot.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import signal
import subprocess
import time
from collections import deque
from collections.abc import Sequence
from pathlib import Path

import structlog

from holdfast.storaged.commands import environment, last_lines
from holdfast.system.process.backoff import backoff_s

LOG_BYTES_MAX = 4 << 20
STOP_S = 10.0
"""How long to wait after SIGTERM, and again after SIGKILL."""
STABLE_S = 30.0
"""A program that ran for this long is restarted without delay."""
RESTART_DELAY_S_MAX = 20.0
FLAPS_MAX, FLAP_WINDOW_S, FLAP_PAUSE_S = 6, 3600.0, 900.0
_POLL_S = 0.05

log = structlog.get_logger()


class DetachedProcess:
    """The program that runs in a directory. Its output goes to the file `log` there."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._lock = directory / "pid"
        self._log = directory / "log"
        self._early_exits = 0
        self._was_stable = False
        self._late_exits: deque[float] = deque(maxlen=FLAPS_MAX)
        self._started_at: float | None = None

    def is_running(self) -> bool:
        """Return whether the program is alive."""
        try:
            with self._lock.open() as file:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        except FileNotFoundError:
            pass
        return False

    def has_run_for(self, duration_s: float) -> bool:
        """Return whether the program is alive, and was not started during this time."""
        return self.is_running() and abs(time.time() - self._lock.stat().st_mtime) >= duration_s

    def is_flapping(self) -> bool:
        """Return whether the program should rest, because it has often exited after a good start.

        Each return of a failing disk stalls the volumes, and keeps its copies from being rebuilt.
        """
        now, exits, is_stable = time.monotonic(), self._late_exits, self.has_run_for(STABLE_S)
        if self._was_stable and not self.is_running():
            exits.append(now)
        self._was_stable = is_stable
        is_frequent = len(exits) == FLAPS_MAX and exits[-1] - exits[0] < FLAP_WINDOW_S
        return is_frequent and now < exits[-1] + FLAP_PAUSE_S

    async def start(self, argv: Sequence[str | Path]) -> None:
        """Start the program, which must not be running. Raises OSError."""
        await asyncio.to_thread(self._spawn, argv)

    def _spawn(self, argv: Sequence[str | Path]) -> None:
        with self._lock.open("a+") as lock, self._log.open("ab") as output:
            fcntl.flock(lock, fcntl.LOCK_EX)
            lock.truncate(0)
            subprocess.run(
                ["setsid", "--fork", "sh", "-c", 'echo $$ >&0; exec "$@"', "sh", *argv],
                stdin=lock,
                stdout=output,
                stderr=output,
                cwd=self.directory,
                env=environment(),
                check=False,
            )

    async def keep_running(self, argv: Sequence[str]) -> str:
        """Start the program if that is due. Return its last words if it keeps exiting, or ""."""
        self.rotate_log()
        now = time.monotonic()
        if self.has_run_for(STABLE_S):
            self._early_exits, self._started_at = 0, None
        elif not self.is_running():
            delay_s = backoff_s(self._early_exits, 1.0, RESTART_DELAY_S_MAX)
            if self._started_at is None or now >= self._started_at + delay_s:
                self._early_exits += self._started_at is not None
                self._started_at = now
                log.info("starting a server", directory=str(self.directory))
                await self.start(argv)
        return self.last_words() if self._early_exits > 1 else ""

    def last_words(self) -> str:
        """Return the end of the log."""
        with self._log.open("rb") as file:
            file.seek(max(0, self._log.stat().st_size - 2048))
            return last_lines(file.read())

    def rotate_log(self) -> None:
        """Move the end of a long log to `log.1`."""
        if self._log.exists() and self._log.stat().st_size > LOG_BYTES_MAX:
            with self._log.open("r+b") as file:
                file.seek(-LOG_BYTES_MAX, os.SEEK_END)
                end = file.read(LOG_BYTES_MAX)
                file.truncate(0)
            self._log.with_suffix(".1").write_bytes(end)

    async def stop(self, *, kill: bool = False) -> None:
        """End the program if it runs. Raises TimeoutError if it is stuck in the kernel."""
        self._was_stable = False
        for number in (signal.SIGKILL,) if kill else (signal.SIGTERM, signal.SIGKILL):
            deadline, pid = time.monotonic() + STOP_S, ""
            while self.is_running() and time.monotonic() < deadline:
                if not pid and (pid := self._lock.read_text()):
                    with contextlib.suppress(ProcessLookupError):
                        os.killpg(int(pid), number)
                await asyncio.sleep(_POLL_S)
        if self.is_running():
            raise TimeoutError(f"the process of {self.directory} does not exit")
