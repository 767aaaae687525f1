"""Start and kill the member processes of a benchmark. They always die with the benchmark.

Their output goes to log files in the benchmark's directory. If a member fails to start, the end of
its log is shown.
"""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import uuid
from collections.abc import Sequence
from pathlib import Path

from bench.members import certificates
from bench.members.member import GROUP
from bench.members.tls import CA, CLIENT
from tests.support.ports import free_ports


class Processes:
    """The processes of one group, numbered from 1. `addresses` are their client addresses."""

    def __init__(self, folder: Path, commands: dict[int, list[str]], addresses: list[str]) -> None:
        self.folder = folder
        self.addresses = addresses
        self._commands = commands
        self._running: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, *members: int) -> None:
        """Start members, all if none is named. Does not wait until they serve."""
        for member in members or tuple(self._commands):
            command = ["setpriv", "--pdeathsig", "KILL", *self._commands[member]]
            with (self.folder / f"{member}.log").open("ab") as log:
                self._running[member] = subprocess.Popen(command, stdout=log, stderr=log)

    def kill(self, member: int) -> None:
        """Kill a member with SIGKILL and wait for it to exit."""
        process = self._running.pop(member)
        process.kill()
        process.wait()

    def signal(self, member: int, number: signal.Signals) -> None:
        """Send a signal to a member."""
        self._running[member].send_signal(number)

    def pid(self, member: int) -> int:
        """Return a member's process ID."""
        return self._running[member].pid

    def log(self, member: int) -> str:
        """Return the end of a member's log."""
        return (self.folder / f"{member}.log").read_text()[-2_000:]

    def ended(self) -> list[int]:
        """Return the members that exited without being killed."""
        return [m for m, process in self._running.items() if process.poll() is not None]

    def stop(self) -> None:
        """Kill all members."""
        for member in list(self._running):
            self.kill(member)


def members(folder: Path, count: int, engine: str = "raft") -> Processes:
    """Prepare a group of Holdfast members. `engine` is "raft" or the URL of a shared etcd."""
    folder.mkdir()
    ids = list(range(1, count + 1))
    certificates.make(folder, ids)
    addresses = [f"127.0.0.1:{port}" for port in free_ports(count)]
    group = {
        "engine": engine,
        "cluster": str(uuid.uuid4()),
        "members": dict(zip(map(str, ids), addresses, strict=True)),
    }
    (folder / GROUP).write_text(json.dumps(group))
    program = [sys.executable, "-m", "bench.members.member", str(folder)]
    return Processes(
        folder, {member_id: [*program, str(member_id)] for member_id in ids}, addresses
    )


def etcd(folder: Path, count: int) -> Processes:
    """Prepare an etcd cluster (Debian's package), with mutual TLS for clients and TLS for peers."""
    folder.mkdir()
    certificates.make(folder, [])
    ports = free_ports(2 * count)
    clients, peers = ports[:count], ports[count:]
    cluster = ",".join(f"m{n}=https://127.0.0.1:{port}" for n, port in enumerate(peers, 1))
    addresses = [f"127.0.0.1:{port}" for port in clients]
    return Processes(
        folder,
        {
            n: _etcd(folder, n, f"https://{address}", f"https://127.0.0.1:{peer}", cluster)
            for n, (address, peer) in enumerate(zip(addresses, peers, strict=True), 1)
        },
        addresses,
    )


def _etcd(folder: Path, number: int, client: str, peer: str, cluster: str) -> list[str]:
    tls = _tls(folder)
    return [
        "etcd", "--name", f"m{number}", "--data-dir", str(folder / f"m{number}"),
        "--listen-client-urls", client, "--advertise-client-urls", client,
        "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
        "--initial-cluster", cluster, "--initial-cluster-token", folder.parent.name,
        "--logger", "zap", "--log-outputs", "stderr", "--enable-grpc-gateway=false",
        "--client-cert-auth", *tls, *(flag.replace("--", "--peer-", 1) for flag in tls),
    ]  # fmt: skip


def _tls(folder: Path) -> Sequence[str]:
    certificate, key = folder / "server.pem", folder / "server.key"
    ca = folder / CA
    return f"--cert-file={certificate}", f"--key-file={key}", f"--trusted-ca-file={ca}"


def etcd_target(servers: Processes, first: int = 1) -> str:
    """Return the etcd:// URL of a running etcd, including the client certificate.

    Member number `first` leads the URL's list of hosts. Holdfast's etcd storage engine uses that
    member until it stops responding.
    """
    files = {"ca": CA, "cert": f"{CLIENT}.pem", "key": f"{CLIENT}.key"}
    options = "&".join(f"{name}={servers.folder / file}" for name, file in files.items())
    hosts = [*servers.addresses[first - 1 :], *servers.addresses[: first - 1]]
    return f"etcd://{','.join(hosts)}?{options}"
