"""Test `exec` on a pseudo-terminal and with pipes, using the `cat` of hollow containers.

The fixture `web` is the shared test cluster with the Deployment "web" rolled out (see
tests/cli/conftest.py). Hollow nodes simulate their containers, as in Kubemark.
"""

from __future__ import annotations

import contextlib
import os
import pty
import signal
import subprocess
import sys
import termios
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.hollow_cluster import HollowCluster

WAIT_S = 30.0


class TerminalSession:
    """A `holdfast` command that runs on its own pseudo-terminal, to which the test sends keys.

    `keys` is the file descriptor of the terminal's master side, which takes key presses and gives
    output. `seen` collects that output. `before` holds the terminal's settings from before the
    command started, and `after` returns its present settings.
    """

    def __init__(self, local_cluster: HollowCluster, *arguments: str) -> None:
        self.keys, self._slave_fd = pty.openpty()
        self.before = termios.tcgetattr(self._slave_fd)
        argv = [sys.executable, "-m", "holdfast.cli.main", *arguments]
        self.process = subprocess.Popen(
            argv,
            env=local_cluster.environment,
            stdin=self._slave_fd,
            stdout=self._slave_fd,
            stderr=self._slave_fd,
            start_new_session=True,
        )
        self.seen = b""

    def type(self, text: str) -> None:
        os.write(self.keys, text.encode())

    def expect(self, text: str) -> None:
        """Wait until the terminal's output contains `text`."""
        deadline = time.monotonic() + WAIT_S
        while text.encode() not in self.seen:
            assert time.monotonic() < deadline, self.seen
            self.seen += os.read(self.keys, 4096)

    @property
    def after(self) -> list[object]:
        return termios.tcgetattr(self._slave_fd)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
        os.close(self.keys)
        os.close(self._slave_fd)


@pytest.fixture
def exec_session(web: HollowCluster) -> Iterator[TerminalSession]:
    """Yield an interactive `exec` session that runs `cat`."""
    session = TerminalSession(web, "exec", "-it", "deployment/web", "--", "cat")
    with contextlib.closing(session):
        yield session


def test_keys_are_forwarded_and_the_terminal_is_restored(exec_session: TerminalSession) -> None:
    exec_session.type("typed ahead|")
    exec_session.expect("typed ahead|typed ahead|")  # echoed by the local terminal, then by `cat`
    exec_session.seen = b""
    for key in "größe\x03\x1a":  # Ctrl-C and Ctrl-Z go to the container
        exec_session.type(key)
    exec_session.expect("größe\x03\x1a")
    # Switch to the alternate screen. On exit, the CLI must switch back (the last check below).
    exec_session.type("\x1b[?1049h")
    exec_session.expect("\x1b[?1049h")
    assert exec_session.after != exec_session.before
    exec_session.process.send_signal(signal.SIGTERM)
    assert exec_session.process.wait(WAIT_S) == -signal.SIGTERM
    assert exec_session.after == exec_session.before
    exec_session.expect("\x1b[?1049l")


def test_exec_ends_when_stdin_reaches_eof(web: HollowCluster, tmp_path: Path) -> None:
    data = os.urandom(3_000_000)
    (tmp_path / "dump").write_bytes(data)
    argv = [sys.executable, "-m", "holdfast.cli.main", "exec", "-i", "deployment/web", "--", "cat"]
    with (tmp_path / "dump").open("rb") as file:
        result = subprocess.run(
            argv, env=web.environment, stdin=file, capture_output=True, timeout=WAIT_S
        )
    assert (result.returncode, result.stderr) == (0, b"")
    assert result.stdout == data


def test_tty_flag_warns_if_stdin_is_a_pipe(web: HollowCluster) -> None:
    argv = [sys.executable, "-m", "holdfast.cli.main", "exec", "-it", "deployment/web", "--", "cat"]
    result = subprocess.run(
        argv, env=web.environment, input=b"x", capture_output=True, timeout=WAIT_S
    )
    assert result.stdout == b"x"
    assert result.stderr == b"Unable to use a TTY - input is not a terminal\n"
