"""Test the certificates that the gateways of two federated clusters serve.

Pebble, Knot and the clients run on the router between the clusters. Every public host leads to the
cluster "west", so "east" passes an HTTP-01 challenge only if "west" answers it.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import socket
import ssl
from collections.abc import Iterator
from dataclasses import dataclass

import pytest

from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.control.features.gateway.certificates.federated.sharing import SHARE_ANNOTATION
from holdfast.control.features.gateway.certificates.issuers import SETTINGS_NAME
from tests.integration.certificates import servers
from tests.integration.certificates.servers import ZONE
from tests.machines.light.federations import ClusterPair, MemberHost, federated_pair
from tests.support.cluster import HOLDFAST
from tests.support.ingress_world import Tree, ingress, secret, service
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1500)]

ROUTER = "198.18.1.1"
PRIVATE = f"private.{ZONE}"
WAIT_S = 300


@dataclass
class FederatedLab:
    pair: ClusterPair
    addresses: dict[str, str]
    """The address of each cluster's gateway."""
    names: servers.NameServer
    acme: servers.AcmeServer
    root: str

    def serves_challenge(self, host: str) -> bool:
        """Return whether "west" answers the first challenge that Pebble requested for a host."""
        path = re.findall(rf"{host}:80(/.well-known/\S+)", self.acme.log.read_text())[0]
        connection = http.client.HTTPConnection(self.addresses["west"], timeout=30)
        with self.pair.wan.entered(), contextlib.closing(connection):
            connection.request("GET", path, headers={"Host": host})
            return connection.getresponse().status == 200

    def wait_served(self, member: MemberHost, host: str) -> set[str]:
        """Return the names in a host's certificate, once a client that trusts Pebble accepts it."""
        context, found = ssl.create_default_context(cadata=self.root), set()

        def is_served() -> bool:
            with (
                self.pair.wan.entered(),
                contextlib.suppress(OSError),
                socket.create_connection((self.addresses[member.name], 443), 5) as sock,
                context.wrap_socket(sock, server_hostname=host) as tls,
            ):
                found.update(name for _, name in tls.getpeercert()["subjectAltName"])
            return bool(found)

        try:
            until(is_served, f"a certificate for {host} in {member.name}", WAIT_S)
        except AssertionError as error:
            error.add_note(member.holdfast("get", "events", "-A"))
            raise
        return found


def apply(member: MemberHost, kind: str, tree: Tree, api_version: str = "v1") -> None:
    document = json.dumps({"apiVersion": api_version, "kind": kind} | tree)
    member.apply(document)


def apply_ingress(member: MemberHost, name: str, *hosts: str, shared_with: str = "") -> None:
    tls = [{"hosts": hosts, "secretName": hosts[0]}]
    annotations = {ISSUER_ANNOTATION: "pebble", SHARE_ANNOTATION: shared_with}
    tree = ingress(name, host=hosts[0], nginx=annotations, tls=tls)
    apply(member, "Ingress", tree, "networking.k8s.io/v1")


def root_of(acme: servers.AcmeServer) -> str:
    context = ssl.create_default_context(cadata=acme.settings["caBundle"])
    connection = http.client.HTTPSConnection(ROUTER, acme.roots_port, context=context)
    with contextlib.closing(connection):
        connection.request("GET", "/roots/0")
        return connection.getresponse().read().decode()


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FederatedLab]:
    directory = tmp_path_factory.mktemp("acme")
    with federated_pair(grace_period_s=60) as pair, contextlib.ExitStack() as stack:
        address = 'jsonpath={.items[0].status.addresses[?(@.type=="InternalIP")].address}'
        addresses = {
            m.name: m.holdfast("get", "nodes", "-o", address).strip() for m in pair.clusters
        }
        with pair.wan.entered():
            zones = {ZONE: f"*.public A {addresses['west']}"}
            names = stack.enter_context(servers.knot(directory, ROUTER, 53, zones))
            acme = stack.enter_context(servers.pebble(directory, names))
            root = root_of(acme)
        solver = {"zone": ZONE, "provider": "rfc2136", "secret": "dns", "resolvers": [ROUTER]}
        solver |= {"namespaces": {"default": [PRIVATE, f"*.{PRIVATE}"]}, "settleSeconds": 0}
        metadata = {"name": SETTINGS_NAME, "namespace": "kube-system"}
        data = {"pebble": json.dumps(acme.settings | {"dns01": [solver]})}
        options = {key: value.encode() for key, value in names.options.items()}
        for member in pair.clusters:
            ports = "holdfast.dev/gateway-host-ports=80,443"
            member.holdfast("annotate", "namespace", "kube-system", ports, "--overwrite")
            apply(member, "Secret", secret("dns", options, "kube-system"))
            apply(member, "ConfigMap", {"metadata": metadata, "data": data})
        yield FederatedLab(pair, addresses, names, acme, root)


def test_the_gateway_serves_a_wildcard_certificate(lab: FederatedLab) -> None:
    hosts = (PRIVATE, f"*.{PRIVATE}", f"mixed.public.{ZONE}")
    apply_ingress(lab.pair.west, "private", *hosts)
    assert lab.wait_served(lab.pair.west, f"any.{PRIVATE}") == set(hosts)
    with lab.pair.wan.entered():
        until(lambda: not lab.names.records(f"_acme-challenge.{PRIVATE}"), "no records", WAIT_S)


def test_a_placed_ingress_gets_certificates_also_during_a_rollout(lab: FederatedLab) -> None:
    east, labels = lab.pair.east, {"holdfast.dev/templates-for": "shop"}
    apply(east, "Namespace", {"metadata": {"name": "templates", "labels": labels}})
    placement = {"metadata": {"name": "shop", "namespace": "templates"}, "spec": {}}
    apply(east, "Placement", placement, "holdfast.dev/v1")
    apply(east, "Service", service("web", "templates"))
    apply_ingress(east, "templates/shop", f"shop.public.{ZONE}")
    for member in lab.pair.clusters:
        assert lab.wait_served(member, f"shop.public.{ZONE}")
    apply_ingress(east, "templates/shop", f"store.public.{ZONE}")
    assert lab.wait_served(east, f"store.public.{ZONE}")
    until(lambda: not lab.serves_challenge(f"store.public.{ZONE}"), "the challenge ends", WAIT_S)


def test_an_ingress_that_is_not_placed_needs_the_other_clusters_consent(lab: FederatedLab) -> None:
    (east, west), host = lab.pair.clusters, f"blog.public.{ZONE}"
    apply_ingress(west, "blog", host)
    lab.wait_served(west, host)
    apply_ingress(east, "blog", host, shared_with="west")
    cause = 'The cluster "west" did not serve the challenge: its namespace does not own'
    until(lambda: cause in east.attempt(HOLDFAST, "why", "ingress/blog").stdout, cause, WAIT_S)
    apply_ingress(west, "blog", host, shared_with="east")
    east.holdfast("delete", "configmap", "-n", "kube-system", "holdfast-certificate-orders.default")
    assert lab.wait_served(east, host) == {host}
