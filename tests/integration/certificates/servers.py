"""Run Pebble as an ACME server, and Knot or PowerDNS as the name server that it asks."""

from __future__ import annotations

import base64
import contextlib
import datetime
import ipaddress
import json
import os
import socket
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import dns.exception
import dns.message
import dns.query
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from holdfast.api.tls import keys
from tests.support.ports import free_ports
from tests.support.waiting import until

ZONE = "example.test"
TSIG_SECRET = base64.b64encode(bytes(range(32))).decode()
PEBBLE_ENVIRONMENT = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_AUTHZREUSE": "100"}
"""Like Let's Encrypt, Pebble then always reuses an account's valid authorizations."""
_KNOT = """
server:
  rundir: {directory}
  listen: {address}@{port}
database:
  storage: {directory}
key:
  - id: holdfast
    algorithm: hmac-sha256
    secret: {secret}
acl:
  - id: challenges
    key: holdfast
    action: update
    update-type: TXT
template:
  - id: default
    storage: {directory}
    acl: challenges
zone:
"""


@dataclass(frozen=True)
class NameServer:
    """A running server of `ZONE`, with the provider and the options that change it."""

    address: str
    port: int
    provider: str
    options: dict[str, str]

    @property
    def endpoint(self) -> str:
        return f"{self.address}:{self.port}"

    def records(self, name: str, record_type: str = "TXT") -> list[str]:
        query = dns.message.make_query(name, record_type)
        answer = dns.query.tcp(query, self.address, 30, self.port).answer
        sets = (item for item in answer if item.rdtype.name == record_type)
        return sorted(str(record).strip('"') for item in sets for record in item)

    def serves(self, zone: str = ZONE) -> bool:
        with contextlib.suppress(OSError, dns.exception.Timeout):
            return bool(self.records(zone, "SOA"))
        return False


@dataclass(frozen=True)
class AcmeServer:
    """A running Pebble."""

    settings: dict[str, str]
    """The fields of its issuer."""
    roots_port: int
    log: Path


@contextlib.contextmanager
def knot(directory: Path, address: str, port: int, zones: dict[str, str]) -> Iterator[NameServer]:
    """Serve zones, each given by its records, and accept signed updates of their TXT records."""
    settings = _KNOT.format(directory=directory, address=address, port=port, secret=TSIG_SECRET)
    for zone, records in zones.items():
        head = f"$TTL 60\n@ SOA ns ops 1 60 60 600 60\n@ NS ns\nns A {address}\n"
        (directory / f"{zone}.zone").write_text(f"{head}{records}\n")
        settings += f"  - domain: {zone}\n"
    (directory / "knot.conf").write_text(settings)
    options = {
        "nameserver": f"{address}:{port}",
        "tsig_key": "holdfast",
        "tsig_secret": TSIG_SECRET,
    }
    server = NameServer(address, port, "rfc2136", options)
    with _running(directory, "knotd", "-c", "knot.conf"):
        until(lambda: all(map(server.serves, zones)), "Knot serves")
        yield server


@contextlib.contextmanager
def powerdns(directory: Path) -> Iterator[NameServer]:
    """Serve an empty `ZONE` on loopback, with the HTTP API."""
    port, api_port = free_ports(2)
    settings = (
        f"launch=lmdb lmdb-filename={directory}/zones socket-dir={directory} security-poll-suffix= "
        f"local-address=127.0.0.1:{port} api=yes api-key=sesame webserver-port={api_port} "
        "cache-ttl=0 query-cache-ttl=0 negquery-cache-ttl=0"
    )
    (directory / "pdns.conf").write_text(settings.replace(" ", "\n"))
    subprocess.run(["pdnsutil", f"--config-dir={directory}", "create-zone", ZONE], check=True)
    options = {"pdns_server": f"http://127.0.0.1:{api_port}", "auth_token": "sesame"}
    server = NameServer("127.0.0.1", port, "powerdns", options)
    with _running(directory, "pdns_server", f"--config-dir={directory}"):
        until(lambda: server.serves() and _listens(server.address, api_port), "PowerDNS serves")
        yield server


@contextlib.contextmanager
def pebble(directory: Path, names: NameServer, **more: Any) -> Iterator[AcmeServer]:
    """Run Pebble at the address of the name server that it asks."""
    port, roots_port = free_ports(2)
    pem = configure_pebble(directory, names.address, (port, roots_port), **more)
    with _running(directory, "pebble", "-config=pebble.json", f"-dnsserver={names.endpoint}"):
        until(lambda: _listens(names.address, port), "Pebble listens")
        settings = {"directory": f"https://{names.address}:{port}/dir", "caBundle": pem}
        yield AcmeServer(settings, roots_port, directory / "pebble.log")


def configure_pebble(directory: Path, address: str, ports: tuple[int, int], **more: Any) -> str:
    """Write Pebble's configuration, and return the certificate of its two listeners."""
    key, name = keys.new(), x509.Name.from_rfc4514_string("CN=pebble")
    start = datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)
    builder = x509.CertificateBuilder(
        name, name, key.public_key(), 1, start, start.replace(year=2120)
    )
    alt_names = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address))])
    certificate = builder.add_extension(alt_names, critical=False).sign(key, hashes.SHA256())
    pem = certificate.public_bytes(serialization.Encoding.PEM).decode()
    (directory / "cert.pem").write_text(pem)
    (directory / "key.pem").write_bytes(keys.to_pem(key))
    settings = {
        "listenAddress": f"{address}:{ports[0]}",
        "managementListenAddress": f"{address}:{ports[1]}",
        "certificate": "cert.pem",
        "privateKey": "key.pem",
        "httpPort": 80,
        "tlsPort": 443,
    }
    (directory / "pebble.json").write_text(json.dumps({"pebble": settings | more}))
    return pem


@contextlib.contextmanager
def _running(directory: Path, *argv: str) -> Iterator[None]:
    command, environment = (
        ("setpriv", "--pdeathsig", "KILL", *argv),
        os.environ | PEBBLE_ENVIRONMENT,
    )
    with (
        (directory / f"{argv[0]}.log").open("wb") as log,
        subprocess.Popen(command, cwd=directory, env=environment, stdout=log, stderr=log) as child,
    ):
        try:
            yield
        finally:
            child.kill()


def _listens(address: str, port: int) -> bool:
    with contextlib.suppress(OSError), socket.create_connection((address, port), 5):
        return True
    return False
