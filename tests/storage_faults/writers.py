"""Writes rows to PostgreSQL's port on every machine, wherever the cluster says that it runs."""

from __future__ import annotations

import contextlib
import itertools
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from tests.storage_faults.ledger import AcknowledgedCommit
from tests.support.installed_cluster import InstalledCluster
from tests.support.postgres import PostgresSession

PORT = 5432
PACE_S = 0.05
RECONNECT_S = 0.3
CONNECT_S = 2.0
ANSWER_S = 120.0
SILENT_MS = 5000
"""A connection ends when its machine's kernel is silent for this long. A paused one answers."""


class RowWriters:
    """One writer for each machine. `commits` grows as PostgreSQL acknowledges them."""

    def __init__(self, cluster: InstalledCluster) -> None:
        self.commits: list[AcknowledgedCommit] = []
        self._network = cluster.machines.lan.namespace("lan")
        self._addresses = cluster.addresses
        self._rows = itertools.count(time.time_ns())
        self._stopped = threading.Event()
        self._sockets: set[socket.socket] = set()

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Write during the block."""
        with ThreadPoolExecutor() as pool:
            writers = pool.map(self._write, self._addresses)
            try:
                yield
            finally:
                self._stopped.set()
                for server in list(self._sockets):
                    with contextlib.suppress(OSError):
                        server.shutdown(socket.SHUT_RDWR)
            list(writers)

    @contextlib.contextmanager
    def session(self, machine: str) -> Iterator[PostgresSession]:
        """Connect to the server on a machine. Raises OSError."""
        with self._network.entered():
            server = socket.create_connection((self._addresses[machine], PORT), CONNECT_S)
        self._sockets.add(server)
        try:
            server.settimeout(ANSWER_S)
            server.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            server.setsockopt(socket.SOL_TCP, socket.TCP_KEEPIDLE, 1)
            server.setsockopt(socket.SOL_TCP, socket.TCP_KEEPINTVL, 1)
            server.setsockopt(socket.SOL_TCP, socket.TCP_USER_TIMEOUT, SILENT_MS)
            yield PostgresSession(server)
        finally:
            self._sockets.remove(server)
            server.close()

    def insert(
        self, machine: str, session: PostgresSession, meanwhile: Callable[[], None] = lambda: None
    ) -> None:
        """Send a row, call `meanwhile`, and record the commit. Raises OSError."""
        row, began_at = next(self._rows), time.monotonic()
        session.submit(
            f"insert into rows values ({row}, md5('{row}')) returning pg_postmaster_start_time()"
        )
        meanwhile()
        server = session.result()[0].decode()
        self.commits.append(AcknowledgedCommit(row, machine, server, began_at, time.monotonic()))

    def _write(self, machine: str) -> None:
        while not self._stopped.wait(RECONNECT_S):
            with contextlib.suppress(OSError), self.session(machine) as session:
                while not self._stopped.wait(PACE_S):
                    self.insert(machine, session)
