"""Run an etcd cluster of one or more processes on free loopback ports.

The binary is Debian's, or a recent release built from its Go module.
"""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from pathlib import Path

from tests.support.ports import free_ports

CURRENT = "v3.6.9"
"""The etcd release that `build_recent_etcd` builds."""
_MAIN = """package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() { etcdmain.Main(os.Args) }
"""
READY = "serving client traffic"
"""The log message with which etcd reports that it is ready."""
READY_S = 90.0
"""How long to wait for that log message."""


def build_recent_etcd() -> Path:
    """Return the path of a recent etcd binary. It is built with Go once and then cached."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "holdfast"
    program = cache / f"etcd-{CURRENT}"
    if program.exists():
        return program
    cache.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=cache) as name:
        directory = Path(name)
        (directory / "main.go").write_text(_MAIN)
        (directory / "go.mod").write_text("module etcd\n")
        for command in (
            ("go", "get", f"go.etcd.io/etcd/server/v3@{CURRENT}"),
            ("go", "build", "-o", "etcd", "."),
        ):
            subprocess.run(command, cwd=directory, check=True, capture_output=True)
        (directory / "etcd").rename(program)
    return program


class EtcdMember:
    """One etcd process. It dies with the test process, and can be killed and restarted.

    `client` and `peer` are its port numbers, and `cluster` is the value of `--initial-cluster`.
    """

    def __init__(
        self, directory: Path, name: str, client: int, peer: int, cluster: str, program: str
    ) -> None:  # fmt: skip
        self.host = f"127.0.0.1:{client}"
        self._directory = directory
        self._arguments = [
            program, "--name", name, "--data-dir", str(directory / name),
            "--initial-advertise-peer-urls", f"http://127.0.0.1:{peer}",
            "--listen-peer-urls", f"http://127.0.0.1:{peer}",
            "--initial-cluster", cluster, "--logger", "zap", "--log-outputs", "stderr",
        ]  # fmt: skip
        self._process: subprocess.Popen[str] | None = None
        self._ready = threading.Event()  # Set by the thread that reads the log.

    def start(self, scheme: str = "http", flags: Sequence[str] = ()) -> None:
        """Start the process; `ready` waits until it serves."""
        self._ready.clear()
        url = f"{scheme}://{self.host}"
        urls = ("--listen-client-urls", url, "--advertise-client-urls", url)
        self._process = subprocess.Popen(
            ["setpriv", "--pdeathsig", "KILL", *self._arguments, *urls, *flags],
            stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True,
        )  # fmt: skip
        threading.Thread(target=self._read, args=(self._process,), daemon=True).start()

    def _read(self, process: subprocess.Popen[str]) -> None:
        assert process.stderr
        with process.stderr as lines, (self._directory / "etcd.log").open("a") as log:
            for line in lines:
                log.write(line)
                if READY in line:
                    self._ready.set()

    def ready(self) -> None:
        """Wait until the member serves clients."""
        assert self._ready.wait(READY_S), (self._directory / "etcd.log").read_text()

    def signal(self, number: signal.Signals) -> None:
        """Send a signal. For SIGSTOP, wait until the process has stopped and cannot respond."""
        assert self._process
        self._process.send_signal(number)
        if number == signal.SIGSTOP:
            os.waitid(os.P_PID, self._process.pid, os.WSTOPPED)

    def kill(self) -> None:
        """Send SIGKILL and wait for the process to exit."""
        if self._process:
            self._process.kill()
            self._process.wait()
            self._process = None


class EtcdServers:
    """An etcd cluster that keeps its data in one directory."""

    def __init__(self, directory: Path, count: int = 1, program: str = "etcd") -> None:
        directory.mkdir(exist_ok=True)
        ports = free_ports(2 * count)
        peers = [f"m{n}=http://127.0.0.1:{ports[2 * n + 1]}" for n in range(count)]
        cluster = ",".join(peers)
        self.members = [
            EtcdMember(directory, f"m{n}", ports[2 * n], ports[2 * n + 1], cluster, program)
            for n in range(count)
        ]

    def start(self, scheme: str = "http", flags: Sequence[str] = ()) -> None:
        """Start all members and wait until they serve."""
        for member in self.members:
            member.start(scheme, flags)
        for member in self.members:
            member.ready()

    def stop(self) -> None:
        """Kill all members."""
        for member in self.members:
            member.kill()

    @property
    def hosts(self) -> str:
        """Return the client addresses, separated by commas as in an `etcd://` URL."""
        return ",".join(member.host for member in self.members)
