"""A replicated HTTPS application and PostgreSQL, and their users outside the cluster.

The users know all the machines' addresses, as from DNS. Like a browser, they try the next address
if they cannot connect, but never repeat a request that they have sent.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import socket
import ssl
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from string import Template

from tests.integration.gateway.haproxy.harness import certificate
from tests.machines.light import public_images
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.postgres import PostgresSession
from tests.support.waiting import until
from tests.year.load import ANSWER_S, WRITE_EVERY, SteadyLoad

HOST = "web.example"
DATABASE_NODE = "control-2"
DATABASE_PORT = 30032
_CONNECT_S = 2.0
_FAILURES = (OSError, http.client.HTTPException, AssertionError)


def deploy_web(cluster: InstalledCluster) -> None:
    """Create the Deployment `web`, and wait until every control machine serves it over HTTPS."""
    pems = {name: pem.decode() for name, pem in certificate(HOST, HOST).items()}
    (cluster.machines.directory / "web.pem").write_text(pems["chain_pem"])
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "web"}}
    data = {"tls.crt": pems["chain_pem"], "tls.key": pems["key_pem"]}
    text = json.dumps({**secret, "type": "kubernetes.io/tls", "stringData": data})
    manifest = f"{Path(__file__).with_name('web.yaml').read_text()}---\n{text}"
    cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=5m", stdin=manifest)
    ApplicationUsers(cluster).wait_for_web()


def deploy_database(cluster: InstalledCluster, node: str = DATABASE_NODE) -> None:
    """Create the StatefulSet `db`, with a built-in volume. Only `node` gets its image."""
    _import_postgres(cluster, "--node", node)
    manifest = Template(Path(__file__).with_name("database.yaml").read_text()).substitute(node=node)
    cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=5m", stdin=manifest)


def deploy_project(cluster: InstalledCluster, *versions: str) -> None:
    """Release both applications as a Compose project, once for each value of web's VERSION."""
    _import_postgres(cluster)
    file = cluster.copy(FIRST, Path(__file__).with_name("compose.yaml"))
    for version in versions:
        cluster.run(FIRST, "env", f"VERSION={version}", "holdfast", "deploy", "--file", file)
    ca_pem = base64.b64decode(cluster.get("secret", "web-tls")["data"]["ca.crt"])
    (cluster.machines.directory / "web.pem").write_bytes(ca_pem)


def _import_postgres(cluster: InstalledCluster, *flags: str) -> None:
    archive = cluster.copy(FIRST, public_images.archive("postgres:18"))
    cluster.holdfast("image", "import", *flags, archive)
    cluster.run(FIRST, "rm", archive)


class ApplicationUsers(SteadyLoad):
    """Fetches the page and writes rows. `failures` has the failed requests for the page."""

    def __init__(self, cluster: InstalledCluster) -> None:
        super().__init__(HOST)
        self.failed_writes: list[str] = []
        """The database has one replica, so writes fail while its machine is down."""
        self._network = cluster.machines.lan.namespace("lan")
        self._addresses = [ip for name, ip in cluster.addresses.items() if "control" in name]
        self._certificate = cluster.machines.directory / "web.pem"
        self._first_row = time.time_ns()

    def wait_for_web(self) -> None:
        """Wait until each address serves the page."""
        _repeat(lambda: [self.fetch([address]) for address in self._addresses])

    def avoid(self, address: str) -> None:
        """Stop using an address, as after its removal from DNS, and wait for pending requests."""
        other = next(known for known in self._addresses if known != address)
        self._addresses = [other if known == address else known for known in self._addresses]
        self.failures_since(0)

    def stored_rows(self) -> set[int]:
        """Return the rows in the database, once it answers."""
        _repeat(lambda: self.query("select 1"))
        return set(map(int, self.query("select id from rows")))

    def fetch(self, addresses: list[str]) -> None:
        """Get the page from the first of these addresses that accepts a connection."""
        context = ssl.create_default_context(cafile=self._certificate)
        with contextlib.closing(http.client.HTTPConnection(HOST)) as client:
            with self._connect(addresses, 443) as connection:
                client.sock = context.wrap_socket(connection, server_hostname=HOST)
            client.request("GET", "/")
            response = client.getresponse()
            assert response.read() and response.status == 200, f"status {response.status}"

    def query(self, statement: str) -> list[bytes]:
        """Run a statement over PostgreSQL's protocol, and return its single column."""
        with self._connect(self._addresses, DATABASE_PORT) as server:
            return PostgresSession(server).query(statement)

    def _connect(self, addresses: list[str], port: int) -> socket.socket:
        for address in addresses:
            with contextlib.suppress(OSError), self._network.entered():
                connection = socket.create_connection((address, port), _CONNECT_S)
                connection.settimeout(ANSWER_S)
                return connection
        raise AssertionError(f"none of {addresses} accepts connections on port {port}")

    def _send(self, gateway: str, number: int) -> None:
        began, first = time.monotonic(), number % len(self._addresses)
        try:
            if number % WRITE_EVERY:
                self.fetch(self._addresses[first:] + self._addresses[:first])
            else:
                self.query(f"insert into rows values ({self._first_row + number})")
                self.acknowledged.append(self._first_row + number)
        except _FAILURES as error:
            text = f"{time.strftime('%T')} {error!r}"
            if number % WRITE_EVERY:
                self.failures.append((began, f"{self._addresses[first]} at {text}"))
            else:
                self.failed_writes.append(text)


def _repeat(action: Callable[[], object]) -> None:
    """Repeat an action until it succeeds, or raise its error after WAIT_S."""
    deadline = time.monotonic() + WAIT_S
    while time.monotonic() < deadline:
        with contextlib.suppress(*_FAILURES):
            action()
            return
        time.sleep(1)
    action()


@contextlib.contextmanager
def under_load(
    cluster: InstalledCluster, *, requests_may_fail: bool = False
) -> Iterator[ApplicationUsers]:
    """Use both applications during the block. Assert that no request failed and no row is lost."""
    users, began = ApplicationUsers(cluster), time.monotonic()

    def wait_for_rows() -> None:
        wanted = len(users.acknowledged) + 3
        until(lambda: len(users.acknowledged) >= wanted, "further rows", WAIT_S, 0.5)

    users.wait_for_web()
    users.stored_rows()
    with users.running(""):
        wait_for_rows()
        yield users
        wait_for_rows()
    if users.failures and not requests_may_fail:
        _print_journals(cluster, time.time() - time.monotonic() + min(users.failures)[0])
        raise AssertionError(users.failures_since(began))
    assert set(users.acknowledged) <= users.stored_rows(), "acknowledged rows were lost"


def _print_journals(cluster: InstalledCluster, failed_at: float) -> None:
    """Print what each machine logged around a Unix time, because the machines are about to go."""
    period = f"--since=@{failed_at - 15:.0f}", f"--until=@{failed_at + 5:.0f}"
    for name in filter(cluster.machines.on, cluster.names):
        journal = cluster.attempt(name, "journalctl", "--output=short-precise", *period)
        sys.stdout.write(f"--- {name}\n{journal.stdout}")
