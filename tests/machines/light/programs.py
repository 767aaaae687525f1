"""Start, signal, kill and restart a program in a test's network namespace.

The kernel kills the program when the thread that started it exits, so a crashed test leaks nothing.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from holdfast.system.process import ready
from tests.machines.namespaces import ROOT, Namespace

READY_S = 60.0
STOP_S = 20.0
LOG_TAIL = 3_000
"""How many characters from the end of a log to quote."""


class Program:
    """A restartable process in the network namespace `home`.

    With `announces`, the program reports readiness by writing to an inherited pipe, as control
    nodes do.
    """

    def __init__(
        self, home: Namespace, argv: Sequence[str], log: Path, *, announces: bool = False
    ) -> None:
        self.home = home
        self.host = home.place
        """The short name of the namespace, which stands for the machine that runs the program."""
        self.argv = argv
        self._log = log
        self._announces = announces
        self._process: subprocess.Popen[bytes] | None = None
        self._ready_fd = -1
        self._paused = False

    def start(self, environment: Mapping[str, str] = os.environ) -> None:
        """Start the process. Use `wait_ready` to wait until it serves."""
        assert self._process is None
        variables = dict(environment)
        pass_fds: tuple[int, ...] = ()
        if self._announces:
            self._ready_fd, write_fd = os.pipe()
            variables[ready.VARIABLE] = str(write_fd)
            pass_fds = (write_fd,)
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(
                [*self.home.entering, "setpriv", "--pdeathsig", "KILL", *self.argv],
                stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=ROOT,
                env=variables, pass_fds=pass_fds,
            )  # fmt: skip
        for fd in pass_fds:
            os.close(fd)

    def wait_ready(self) -> None:
        """Wait until the program reports readiness, if it announces that at all.

        If it does not become ready, kill it and raise AssertionError with its log.
        """
        if not self._announces:
            return
        readable, _, _ = select.select([self._ready_fd], [], [], READY_S)
        ready_byte = os.read(self._ready_fd, 1) if readable else b""
        if not ready_byte:
            self.kill()
            raise AssertionError(f"{self._log.name}: the program did not become ready:\n{self.log}")
        self._close_ready_fd()

    def _close_ready_fd(self) -> None:
        if self._ready_fd >= 0:
            os.close(self._ready_fd)
            self._ready_fd = -1

    @property
    def log(self) -> str:
        """Return the end of the log."""
        return self._log.read_text(errors="replace")[-LOG_TAIL:] if self._log.exists() else ""

    def log_entries(self, event: str) -> Iterator[dict[str, Any]]:
        """Yield the JSON log entries for one event, across all restarts."""
        for line in self._log.read_text(errors="replace").splitlines():
            if f'"event":"{event}"' in line and line.endswith("}"):
                yield json.loads(line)

    @property
    def pid(self) -> int:
        """Return the PID of the current process."""
        assert self._process
        return self._process.pid

    @property
    def runs(self) -> bool:
        """Return whether the process is running."""
        return self._process is not None and self._process.poll() is None

    def pause(self) -> None:
        """Send SIGSTOP."""
        if self.runs:
            self._signal(signal.SIGSTOP)
            self._paused = True

    def resume(self) -> None:
        """Send SIGCONT if the process is paused."""
        if self._paused:
            self._signal(signal.SIGCONT)
            self._paused = False

    def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit."""
        if self._process:
            self._process.kill()
            self._on_exit()

    def stop(self) -> None:
        """Send SIGTERM, and assert that the process exits with 0."""
        if self._process is None:
            return
        self.resume()
        self._signal(signal.SIGTERM)
        code: int | None = None
        with contextlib.suppress(subprocess.TimeoutExpired):
            code = self._process.wait(STOP_S)
        self.kill()
        assert code == 0, f"{self._log.name}: exit code {code} after SIGTERM:\n{self.log}"

    def _on_exit(self) -> None:
        assert self._process
        self._process.wait()
        self._process = None
        self._paused = False
        self._close_ready_fd()

    def _signal(self, number: signal.Signals) -> None:
        assert self._process
        self._process.send_signal(number)
