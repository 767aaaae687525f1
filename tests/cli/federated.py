"""Start federated clusters with hollow nodes on loopback, and cut them off from each other.

    with federated_clusters(tmp_path, "eu", "us") as clusters:
        clusters["eu"].run("apply", "-f", "-", stdin=manifest)
        clusters.cut_off("us")

The first cluster coordinates. Each has its own address ranges, and the label `site=NAME`. The other
members reach it through a TCP relay, while commands reach it directly.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.support.hollow_cluster import HollowCluster, hollow_cluster

GRACE_PERIOD_S = 10
"""Long enough that a loaded machine rarely makes a member look silent."""


class TcpRelay:
    """Forwards connections to a loopback port. While it is cut, they hang."""

    def __init__(self, target_port: int) -> None:
        self.target_port = target_port
        self._server = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._server.getsockname()[1]}"
        self._open = threading.Event()
        self._open.set()
        self._sockets: set[socket.socket] = set()
        self._threads: list[threading.Thread] = []
        self._acceptor = threading.Thread(target=self._accept, daemon=True)
        self._acceptor.start()

    def cut(self) -> None:
        self._open.clear()

    def heal(self) -> None:
        self._open.set()

    def close(self) -> None:
        _shut_down(self._server)
        self._acceptor.join()
        self._server.close()
        self.heal()
        for connection in list(self._sockets):
            _shut_down(connection)
        for thread in self._threads:
            thread.join()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._server.accept()
                self._sockets.add(client)
                self._threads.append(threading.Thread(target=self._serve, args=(client,)))
                self._threads[-1].start()

    def _serve(self, client: socket.socket) -> None:
        with (
            client,
            contextlib.suppress(OSError),
            socket.create_connection(("127.0.0.1", self.target_port)) as server,
        ):
            for connection in (client, server):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            replies = threading.Thread(target=self._copy, args=(server, client))
            replies.start()
            self._copy(client, server)
            replies.join()
        self._sockets.discard(client)

    def _copy(self, source: socket.socket, destination: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 16):
                self._open.wait()
                destination.sendall(data)
        _shut_down(source)
        _shut_down(destination)


def _shut_down(connection: socket.socket) -> None:
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


@dataclass(frozen=True)
class FederatedClusters:
    """Running clusters by name, and the relays in front of them."""

    clusters: Mapping[str, HollowCluster]
    relays: Mapping[str, TcpRelay]
    """Cutting a cluster's relay is a one-way partition: it still reads from the others."""

    def __getitem__(self, name: str) -> HollowCluster:
        return self.clusters[name]

    def cut_off(self, name: str) -> None:
        """Make a cluster silent to the others. With two clusters, this cuts both directions."""
        for other, relay in self.relays.items():
            if other == name or len(self.relays) == 2:
                relay.cut()

    def heal(self) -> None:
        """End all partitions."""
        for relay in self.relays.values():
            relay.heal()

    def flags(self, name: str) -> list[str]:
        """Return the arguments with which a cluster runs `federation init` or `join`."""
        endpoint = ["--endpoint", self.relays[name].address] if self.relays else []
        return [name, "--label", f"site={name}", *endpoint]

    def wait_for_state(self, observer: str, member: str, state: str) -> None:
        """Wait until one cluster reports another as "Reachable" or "Silent"."""
        selector = f"--field-selector=metadata.name={member}"
        self[observer].eventually(f"{state} for", "get", "federationmembers", selector)


def range_flags(index: int) -> list[str]:
    """Return the control node's flags for address ranges that no other index has."""
    return [f"--pod-cidr=10.{100 + index}.0.0/16", f"--service-cidr=10.{200 + index}.0.0/16"]


@contextlib.contextmanager
def separate_clusters(
    directory: Path, *names: str, has_relays: bool = True
) -> Iterator[FederatedClusters]:
    """Run clusters that could form a federation, but have not."""
    with contextlib.ExitStack() as stack:
        clusters, relays = {}, {}
        for index, name in enumerate(names):
            (directory / name).mkdir()
            clusters[name] = stack.enter_context(
                hollow_cluster(directory / name, *range_flags(index))
            )
            if has_relays:
                relays[name] = TcpRelay(clusters[name].port + 1)
                stack.callback(relays[name].close)
        yield FederatedClusters(clusters, relays)


@contextlib.contextmanager
def federated_clusters(
    directory: Path, *names: str, grace_period_s: int = GRACE_PERIOD_S, has_relays: bool = True
) -> Iterator[FederatedClusters]:
    """Run a federation, and yield it once every member reaches every other.

    Without relays, the members connect directly, and cannot be cut off.
    """
    with separate_clusters(directory, *names, has_relays=has_relays) as clusters:
        first = clusters[names[0]]
        grace_period = f"--grace-period={grace_period_s}"
        first.run("federation", "init", *clusters.flags(names[0]), grace_period)
        for name in names[1:]:
            token = first.run("federation", "token")
            clusters[name].run("federation", "join", *clusters.flags(name), stdin=token)
        for observer in names:
            for member in set(names) - {observer}:
                clusters.wait_for_state(observer, member, "Reachable")
        yield clusters
