"""Test automatic certificates on a real cluster, with Pebble as the ACME server.

Pebble and its DNS server run in the cluster's network namespace. Pebble requires an external
account, rejects a third of all nonces, and issues certificates that last `LIFETIME_S`.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import socket
import ssl
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from cryptography import x509

from holdfast.api.features.gateway.gateway import GROUP, ISSUER_ANNOTATION
from holdfast.control.features.gateway.certificates.issuers import SETTINGS_NAME
from tests.features.gateway.controllers.gateway_api.cluster import listener, terminating
from tests.integration.certificates.servers import PEBBLE_ENVIRONMENT, configure_pebble
from tests.machines.light import traffic
from tests.support.cluster import Cluster, cluster, node_address
from tests.support.ingress_world import Tree, ingress, secret
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

INGRESS_ADDRESS, GATEWAY_ADDRESS = "192.0.2.240", "192.0.2.241"
LOOPBACK = "127.0.0.1"
ACME_PORT, ROOTS_PORT, DNS_PORT, DNS_MANAGEMENT_PORT = 14000, 15000, 8053, 8055
LIFETIME_S = 45
WAIT_S = 300
HMAC_KEY = base64.urlsafe_b64encode(bytes(range(48)))


@dataclass
class CertificateLab:
    """A cluster that has the issuer "pebble"."""

    cluster: Cluster
    pebble_pem: str
    """The certificate of Pebble's own listeners."""

    def connect(self, address: str, port: int) -> socket.socket:
        with self.cluster.home.entered():
            return socket.create_connection((address, port), traffic.ANSWER_S)

    def is_listening(self, port: int) -> bool:
        with contextlib.suppress(OSError), self.connect(LOOPBACK, port):
            return True
        return False

    def serves_http(self, address: str) -> bool:
        with contextlib.suppress(OSError), self.connect(address, 80) as sock:
            sock.sendall(b"GET / HTTP/1.1\r\nHost: nothing.test\r\n\r\n")
            return sock.recv(5) == b"HTTP/"
        return False

    def request(self, sock: socket.socket, method: str, path: str, body: str | None = None) -> str:
        with contextlib.closing(http.client.HTTPConnection(LOOPBACK)) as connection:
            connection.sock = sock
            connection.request(method, path, body)
            response = connection.getresponse()
            assert response.status == 200
            return response.read().decode()

    def pebble_root(self) -> str:
        context = ssl.create_default_context(cadata=self.pebble_pem)
        sock = context.wrap_socket(self.connect(LOOPBACK, ROOTS_PORT), server_hostname=LOOPBACK)
        return self.request(sock, "GET", "/roots/0")

    def point_at_gateway(self, host: str) -> None:
        """Add a DNS record. All other names have the address of the Ingresses."""
        body = json.dumps({"host": host, "addresses": [GATEWAY_ADDRESS]})
        self.request(self.connect(LOOPBACK, DNS_MANAGEMENT_PORT), "POST", "/add-a", body)

    def apply(self, api_version: str, kind: str, tree: Tree) -> None:
        document = json.dumps({"apiVersion": api_version, "kind": kind} | tree)
        self.cluster.apply(document)

    def apply_ingress(self, name: str, issuer: str) -> None:
        tls = [{"hosts": [f"{name}.test"], "secretName": name}]
        tree = ingress(name, host=f"{name}.test", nginx={ISSUER_ANNOTATION: issuer}, tls=tls)
        self.apply("networking.k8s.io/v1", "Ingress", tree)

    def events(self, name: str, reason: str) -> list[str]:
        items = self.cluster.items("events", "-A")
        return [
            item["message"]
            for item in items
            if (item["involvedObject"]["name"], item["reason"]) == (name, reason)
        ]

    def wait_served(
        self, address: str, host: str, root: str, other_than: x509.Certificate | None = None
    ) -> x509.Certificate:
        """Return the certificate of a host, once a client that trusts only `root` accepts it."""
        context = ssl.create_default_context(cadata=root)
        served = []

        def is_served() -> bool:
            with (
                contextlib.suppress(OSError),
                self.connect(address, 443) as sock,
                context.wrap_socket(sock, server_hostname=host) as tls,
            ):
                served.append(x509.load_der_x509_certificate(tls.getpeercert(True) or b""))
                return served[-1] != other_than
            return False

        try:
            until(is_served, f"a new certificate for {host}", WAIT_S)
        except AssertionError as error:
            error.add_note(self.cluster.holdfast("get", "events", "-A"))
            raise
        return served[-1]


@contextlib.contextmanager
def pebble(local: Cluster, directory: Path) -> Iterator[None]:
    dns = f"{LOOPBACK}:{DNS_PORT}"
    unused = ("-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6=")
    management = f"-management={LOOPBACK}:{DNS_MANAGEMENT_PORT}"
    default = f"-defaultIPv4={INGRESS_ADDRESS}"
    commands = [
        ("pebble-challtestsrv", f"-dns01={dns}", management, default, *unused),
        ("pebble", "-config=pebble.json", f"-dnsserver={dns}"),
    ]
    environment = os.environ | PEBBLE_ENVIRONMENT | {"PEBBLE_WFE_NONCEREJECT": "33"}
    with contextlib.ExitStack() as stack:
        for argv in commands:
            process = subprocess.Popen(
                [*local.home.entering, *argv], cwd=directory, env=environment
            )
            stack.enter_context(process)
            stack.callback(process.kill)
        yield


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CertificateLab]:
    directory = tmp_path_factory.mktemp("pebble")
    pebble_pem = configure_pebble(
        directory,
        LOOPBACK,
        (ACME_PORT, ROOTS_PORT),
        certificateValidityPeriod=LIFETIME_S,
        externalAccountBindingRequired=True,
        externalAccountMACKeys={"holdfast": HMAC_KEY.decode()},
    )
    with cluster() as local, node_address(local), pebble(local, directory):
        lab = CertificateLab(local, pebble_pem)
        local.holdfast("up", "--detach")
        pool = f"holdfast.dev/load-balancer-pool={INGRESS_ADDRESS}-{GATEWAY_ADDRESS}"
        local.holdfast("annotate", "namespace", "kube-system", pool, "--overwrite")
        ports = (ACME_PORT, ROOTS_PORT, DNS_MANAGEMENT_PORT)
        until(lambda: all(map(lab.is_listening, ports)), "Pebble listens")
        account = secret("account", {"keyID": b"holdfast", "hmacKey": HMAC_KEY}, "kube-system")
        lab.apply("v1", "Secret", account)
        issuer = {
            "directory": f"https://{LOOPBACK}:{ACME_PORT}/dir",
            "email": "ops@example.com",
            "caBundle": pebble_pem,
            "externalAccountSecret": "account",
        }
        metadata = {"name": SETTINGS_NAME, "namespace": "kube-system"}
        lab.apply("v1", "ConfigMap", {"metadata": metadata, "data": {"pebble": json.dumps(issuer)}})
        # This takes the first address of the pool, and starts the gateway.
        lab.apply_ingress("internal", "cluster-ca")
        until(lambda: INGRESS_ADDRESS in local.holdfast("get", "ingress"), "an address", WAIT_S)
        local.holdfast("create", "namespace", "other")
        lab.point_at_gateway("gateway.test")
        listeners = [listener(), terminating("https", hostname="gateway.test")]
        metadata = {"name": "main", "namespace": "other"}
        spec = {"gatewayClassName": "holdfast", "listeners": listeners}
        lab.apply(f"{GROUP}/v1", "Gateway", {"metadata": metadata, "spec": spec})
        addresses = (INGRESS_ADDRESS, GATEWAY_ADDRESS)
        until(lambda: all(map(lab.serves_http, addresses)), "the gateway serves", WAIT_S)
        yield lab


def test_an_ingress_gets_a_certificate_that_is_renewed_with_a_new_key(lab: CertificateLab) -> None:
    lab.apply_ingress("shop", "pebble")
    first = lab.wait_served(INGRESS_ADDRESS, "shop.test", lab.pebble_root())
    second = lab.wait_served(INGRESS_ADDRESS, "shop.test", lab.pebble_root(), other_than=first)
    assert second.public_key() != first.public_key()
    assert second.not_valid_after_utc > first.not_valid_after_utc
    until(lambda: lab.events("shop", "CertificateIssued"), "an Event", WAIT_S)


def test_a_gateway_gets_a_certificate_and_no_other_namespace_gets_its_host(
    lab: CertificateLab,
) -> None:
    annotation = f"{ISSUER_ANNOTATION}=pebble"
    lab.cluster.holdfast("annotate", "gateway", "main", "-n", "other", annotation)
    lab.wait_served(GATEWAY_ADDRESS, "gateway.test", lab.pebble_root())
    until(lambda: lab.events("main", "CertificateIssued"), "an Event", WAIT_S)
    # Both namespaces use one account, for which Pebble has just validated this host.
    lab.apply_ingress("gateway", "pebble")
    until(lambda: lab.events("gateway", "CertificateFailed"), "an Event", WAIT_S)
    assert "(unauthorized)" in lab.events("gateway", "CertificateFailed")[0]
    assert "not found" in lab.cluster.refused("get", "secret", "gateway")
    assert lab.cluster.holdfast("get", "secrets", "-n", "kube-system").count("acme-account") == 1


def test_another_namespaces_frontend_does_not_answer_a_challenge(lab: CertificateLab) -> None:
    lab.point_at_gateway("foreign.test")
    lab.apply_ingress("foreign", "pebble")
    until(lambda: lab.events("foreign", "CertificateFailed"), "an Event", WAIT_S)
    message = lab.events("foreign", "CertificateFailed")[0]
    assert "404" in message and "(unauthorized). The next attempt is at 20" in message
    assert "not found" in lab.cluster.refused("get", "secret", "foreign")


def test_the_cluster_ca_issues_for_an_internal_name(lab: CertificateLab) -> None:
    until(lambda: lab.events("internal", "CertificateIssued"), "an Event", WAIT_S)
    data = lab.cluster.get("secret", "internal")["data"]
    lab.wait_served(INGRESS_ADDRESS, "internal.test", base64.b64decode(data["ca.crt"]).decode())
