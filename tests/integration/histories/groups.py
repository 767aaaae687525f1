"""Run a test's control nodes as processes, each on its own machine, with either store engine.

`RaftGroup` has three members, of which the second and third join with a token. `EtcdGroup` has two
control nodes on a three-member cluster of Debian's etcd.
"""

from __future__ import annotations

import asyncio
import shutil
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Protocol

from tests.integration.histories.disks import read_directory
from tests.integration.histories.hosts import Hosts
from tests.integration.histories.ledger import Disk, decode_disk
from tests.machines.light.programs import Program

PORT = 6444
MODULE = (sys.executable, "-m", "tests.integration.histories")
"""The command line of this package, whose helper commands run in the clients' network namespace."""


class Group(Protocol):
    """The processes into which a run injects faults.

    `controls` holds control node N at index N-1. `stores` holds the processes that store the state,
    which may be the same ones. `voters` is the number of voting members that every control node
    must report before the clients start.
    """

    @property
    def controls(self) -> Sequence[Program]: ...

    @property
    def stores(self) -> Sequence[Program]: ...

    @property
    def kubeconfig(self) -> Path: ...

    @property
    def voters(self) -> int: ...

    def start(self) -> None:
        """Start everything, in order, and wait until it serves."""

    def stop(self) -> None:
        """Shut down gracefully."""

    def kill(self) -> None:
        """Kill all processes."""

    def read(self) -> dict[int, Disk]:
        """Return each member's change history (a `Disk`) by number, after the group has stopped."""


def _control(hosts: Hosts, host: str, *flags: str) -> Program:
    # The clients use gRPC only. With REST gateways, the leader would remove each stopped member
    # from the Service "kubernetes", and so write to the others' disks after the run has ended.
    # So would the change history, which is stored a little later than the writes that it records.
    flags = ("--rest-port", "0", "--change-history-hours", "0", *flags)
    argv = [
        sys.executable, "-m", "holdfast.control", "--data-dir", str(hosts.data(host)),
        "--name", host, "--listen", hosts.address(host), "--port", str(PORT),
        "--kubeconfig", str(_kubeconfig(hosts, host)), *flags,
    ]  # fmt: skip
    return Program(hosts[host], argv, hosts.directory / f"{host}.log", announces=True)


def _kubeconfig(hosts: Hosts, host: str) -> Path:
    return hosts.directory / f"{host}.kubeconfig"


class RaftGroup:
    """Control nodes that replicate their state with the built-in Raft engine."""

    def __init__(self, hosts: Hosts) -> None:
        self._hosts = hosts
        self._token = hosts.directory / "token"
        first, *others = hosts.names
        server = f"{hosts.address(first)}:{PORT + 1}"
        joining = ("--join-file", str(self._token), "--server", server)
        self.controls = [
            _control(hosts, first),
            *[_control(hosts, host, *joining) for host in others],
        ]
        self.stores = self.controls
        self.voters = len(self.controls)
        self.kubeconfig = _kubeconfig(hosts, first)

    def start(self) -> None:
        """See Group."""
        first, *others = self.controls
        first.start()
        first.wait_ready()
        self._hosts.clients.run(*MODULE, "token", str(self.kubeconfig), str(self._token))
        for program in others:
            program.start()
            program.wait_ready()
        self._token.unlink()

    def stop(self) -> None:
        """Stop all members at once, or the other two could record the first one's absence."""
        with ThreadPoolExecutor(len(self.controls)) as pool:
            list(pool.map(Program.stop, self.controls))

    def kill(self) -> None:
        """See Group."""
        for program in self.controls:
            program.kill()

    def read(self) -> dict[int, Disk]:
        """See Group."""
        return {
            number: asyncio.run(read_directory(self._hosts.data(host)))
            for number, host in enumerate(self._hosts.names, 1)
        }


class EtcdGroup:
    """Control nodes on etcd. Hosts whose names start with "etcd" run the etcd members."""

    def __init__(self, hosts: Hosts) -> None:
        self._hosts = hosts
        etcds = [host for host in hosts.names if host.startswith("etcd")]
        controls = [host for host in hosts.names if host not in etcds]
        peers = ",".join(f"{host}=http://{hosts.address(host)}:2380" for host in etcds)
        self.stores = [self._etcd(host, peers) for host in etcds]
        self._target = "etcd://" + ",".join(f"{hosts.address(host)}:2379" for host in etcds)
        self.controls = [_control(hosts, host, "--store", self._target) for host in controls]
        self.kubeconfig = _kubeconfig(hosts, controls[0])
        self.voters = len(controls)

    def _etcd(self, host: str, peers: str) -> Program:
        url = f"http://{self._hosts.address(host)}"
        argv = [
            "etcd", "--name", host, "--data-dir", str(self._hosts.data(host)),
            "--listen-client-urls", f"{url}:2379", "--advertise-client-urls", f"{url}:2379",
            "--listen-peer-urls", f"{url}:2380", "--initial-advertise-peer-urls", f"{url}:2380",
            "--initial-cluster", peers, "--logger", "zap", "--log-outputs", "stderr",
        ]  # fmt: skip
        return Program(self._hosts[host], argv, self._hosts.directory / f"{host}.log")

    def start(self) -> None:
        """Start etcd, then the control nodes, which all use the CA of the first."""
        for store in self.stores:
            store.start()
        first, *others = self.controls
        first.start()
        first.wait_ready()
        for program in others:
            shutil.copytree(self._hosts.data(first.host), self._hosts.data(program.host))
            program.start()
            program.wait_ready()

    def stop(self) -> None:
        """Stop the control nodes. etcd keeps running, so that it can be read afterwards."""
        for program in self.controls:
            program.stop()

    def kill(self) -> None:
        """See Group."""
        for program in (*self.controls, *self.stores):
            program.kill()

    def read(self) -> dict[int, Disk]:
        """See Group."""
        file = self._hosts.directory / "etcd.json"
        self._hosts.clients.run(*MODULE, "etcd", self._target, str(file))
        return {1: decode_disk(file.read_text())}
