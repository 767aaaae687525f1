"""Test which certificates are due, and the loop that issues them, on an in-memory cluster.

No gateway is connected, so the loop never calls an ACME server.
"""

from __future__ import annotations

from pathlib import Path

import pytest
from cryptography import x509

from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.control.access import trust
from holdfast.control.access.ca import generate_ca
from holdfast.control.features.gateway.certificates import orders, secrets
from holdfast.control.features.gateway.certificates.orders import OrderFailedError
from holdfast.control.features.gateway.certificates.status import (
    CertificateState,
)
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from tests.features.gateway.certificates.cluster import (
    ACME,
    CertificateWorld,
    certificate_world,
    problem_of,
)
from tests.features.gateway.controllers.gateway_api.cluster import listener, terminating
from tests.support.async_waiting import until
from tests.support.ingress_world import HOST, Tree, ingress, key_pair, secret

DAY_S = 86400
TLS_ACME = {"kubernetes.io/tls-acme": "true"}
CERT_MANAGER = {"cert-manager.io/cluster-issuer": "theirs"}
INTERNAL = {ISSUER_ANNOTATION: "cluster-ca"}


@pytest.fixture
async def world(tmp_path: Path) -> CertificateWorld:
    return await certificate_world(tmp_path)


async def test_an_internal_certificate_is_only_for_its_hosts(world: CertificateWorld) -> None:
    async with world.leading("CertificateIssued"):
        await world.request(INTERNAL)
    stored, certificate = world.get("secrets", "tls"), world.certificate()
    assert stored.type == "kubernetes.io/tls"
    assert certificate is not None and certificate.hosts == {HOST}
    assert certificate.is_issued_by(x509.load_pem_x509_certificate(stored.data.get("ca.crt")))
    assert not certificate.is_issued_by(world.ca.certificate.x509)
    assert not list(certificate.leaf.subject)
    usages = certificate.leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
    assert list(usages) == [x509.ExtendedKeyUsageOID.SERVER_AUTH]


async def test_a_certificate_is_renewed_after_two_thirds(world: CertificateWorld) -> None:
    await world.request(INTERNAL)
    await world.lead_until("CertificateIssued")
    first_key = world.get("secrets", "tls").data.get("tls.key")
    world.now += 59 * DAY_S
    assert world.statuses()[0].state is CertificateState.VALID
    world.now += 4 * DAY_S
    await world.lead_until("CertificateIssued")
    assert world.get("secrets", "tls").data.get("tls.key") != first_key
    assert world.statuses()[0].state is CertificateState.VALID


async def test_objects_share_a_secret_and_a_new_host_is_added(world: CertificateWorld) -> None:
    await world.request(INTERNAL)
    await world.lead_until("CertificateIssued")
    await world.request(INTERNAL, "blog.example", "blog")
    await world.request(ACME, "news.example", "news")
    await world.lead_until("CertificateIssued")
    certificate = world.certificate()
    assert certificate is not None and certificate.hosts == {HOST, "blog.example"}
    assert "An older object" in world.statuses("news")[0].problems[0].message


async def test_namespaces_with_many_secrets_all_get_them(world: CertificateWorld) -> None:
    for namespace in ("default", "other"):
        tls = [{"hosts": [f"{n}.{namespace}.test"], "secretName": f"s{n}"} for n in range(5)]
        await world.put(ingress(f"{namespace}/many", host=namespace, nginx=INTERNAL, tls=tls))
    async with world.leading("CertificateIssued"):
        await until(lambda: len(world.recorded) == 10)
    assert len(world.all("secrets")) == len(world.all("secrets", "other")) == 5


async def test_a_certificate_stays_while_its_replacement_waits(world: CertificateWorld) -> None:
    await world.request(INTERNAL)
    await world.lead_until("CertificateIssued")
    before = world.certificate()
    await world.request(ACME)
    await world.lead_until("CertificatePending")
    assert world.certificate() == before


async def test_a_foreign_secret_is_not_written(world: CertificateWorld) -> None:
    await world.put(secret("tls", key_pair()), "secrets")
    await world.request(INTERNAL)
    await world.lead_until("CertificateSecretInUse")
    assert dict(world.get("secrets", "tls").data) == key_pair()


async def test_the_backoff_outlives_the_ingress(world: CertificateWorld) -> None:
    await world.request(ACME)
    order = world.statuses()[0].order
    assert order is not None
    failed = orders.OrderHistory().with_failure(order, OrderFailedError("NXDOMAIN"), world.now)
    metadata = {"name": orders.NAME_PREFIX + "default", "namespace": "kube-system"}
    data = {orders.DATA_KEY: failed.to_json()}
    await world.put({"metadata": metadata, "data": data}, "configmaps")
    await world.remove("shop")
    await world.request(ACME)
    await world.lead_until("CertificateFailed")
    message = world.recorded[-1].info.message
    assert message.endswith("from test: NXDOMAIN. The next attempt is at 2027-01-15T08:02:01Z")


@pytest.mark.parametrize(
    ("annotations", "host", "text"),
    [
        (ACME, "*.shop.example", "is a wildcard"),
        (ACME, "taken.example", "is used by another namespace"),
        (INTERNAL, "taken.example", "is used by another namespace"),
        (INTERNAL, "*.example", "is used by another namespace"),
        (INTERNAL, "kubernetes.default.svc", "is a name of the API server"),
        (INTERNAL, "*.default.svc.cluster.local", "is a name of the API server"),
        (INTERNAL, "web.other.svc.cluster.local", "a Service in another namespace"),
        (TLS_ACME, HOST, "There is no default issuer"),
        ({ISSUER_ANNOTATION: "https://acme.test/"}, HOST, "use one of cluster-ca, letsencrypt,"),
        (ACME | CERT_MANAGER, HOST, "annotations of cert-manager"),
    ],
)
async def test_rejections(world: CertificateWorld, annotations: Tree, host: str, text: str) -> None:
    await world.put(ingress("other/older", host="taken.example"))
    await world.request(annotations, host)
    assert text in problem_of(world.statuses())


async def test_tls_acme_means_the_default_issuer_without_cert_manager(
    world: CertificateWorld,
) -> None:
    await world.configure(default="test")
    await world.request(TLS_ACME)
    order = world.statuses()[0].order
    assert order is not None and order.issuer.name == "test"
    await world.request(TLS_ACME | CERT_MANAGER)
    assert not world.statuses()
    await world.request(TLS_ACME | {"kubernetes.io/ingress.class": "traefik"}, name="foreign")
    assert not world.statuses("foreign")


@pytest.mark.parametrize(
    ("entry", "text"),
    [
        ("[", "must be a YAML mapping"),
        ("directory: http://acme.test/", "an https:// URL"),
        ("server: https://acme.test/", 'unknown field "server"'),
        ("directory: 1", "directory that is not a string"),
        ("{directory: 'https://acme.test/', email: ops}", "not one address"),
        ("{directory: 'https://acme.test/', profile: a b}", "profile that is not one name"),
        ("{directory: 'https://acme.test/', caBundle: x}", "not PEM certificates"),
        ("{directory: 'https://acme.test/', externalAccountSecret: x}", "kube-system/x"),
    ],
)
async def test_invalid_settings(world: CertificateWorld, entry: str, text: str) -> None:
    await world.configure(test=entry)
    await world.request(ACME)
    assert text in problem_of(world.statuses())


async def test_a_gateway_answers_challenges_on_its_own_frontends(world: CertificateWorld) -> None:
    await world.install_gateway_api()
    await world.add_gateway("default", ACME, listener(), terminating("tls", hostname=HOST))
    await world.add_gateway("other", ACME, terminating("tls", hostname=HOST))
    order = world.statuses("main", "default", gateway.GATEWAYS)[0].order
    assert order is not None and order.hosts == {HOST: ["frontend/default/main/80"]}
    assert "no HTTP listener" in problem_of(world.statuses("main", "other", gateway.GATEWAYS))


async def test_an_internal_name_stays_with_the_namespace_that_has_it(
    world: CertificateWorld,
) -> None:
    await world.install_gateway_api()
    await world.add_gateway("default", INTERNAL, terminating("tls", hostname=HOST))
    await world.lead_until("CertificateIssued")
    await world.add_gateway("other", INTERNAL, terminating("tls", hostname=HOST))
    # A certificate from elsewhere does not show that the namespace holds the name.
    copied = secret("tls", key_pair(), "other")
    copied["metadata"]["annotations"] = {secrets.ORDER_ANNOTATION: ""}
    await world.put(copied, "secrets")
    world.now += 70 * DAY_S
    async with world.leading("CertificateHostRejected"):
        await until(lambda: len(world.recorded) == 2)
    outcomes = {event.about.namespace: event.info.reason for event in world.recorded}
    assert outcomes == {"default": "CertificateIssued", "other": "CertificateHostRejected"}


async def add_headless_service(world: CertificateWorld, name: str, namespace: str) -> None:
    metadata = {"name": name, "namespace": namespace}
    await world.put({"metadata": metadata, "spec": {"clusterIP": "None"}}, "services")


@pytest.mark.parametrize(
    "host",
    [
        *("db", "db-0.db", "*.db"),
        *("db.other", "db-0.db.other", "*.db.other", "*.other", "planned.other"),
        *("db.other.svc", "*.other.svc.corp.example", "db.other.svc.clusterset.local"),
        *("default.svc.other.svc.cluster.local", "10-244-0-9.other.pod.cluster.local"),
    ],
)
async def test_no_spelling_of_another_namespaces_service(
    world: CertificateWorld, host: str
) -> None:
    await add_headless_service(world, "db", "other")
    await world.request(INTERNAL, host)
    assert "a Service in another namespace" in problem_of(world.statuses())


@pytest.mark.parametrize(
    "host",
    [
        "db",
        "db-0.db",
        "web.default",
        "web.default.svc",
        "www.shop.other",
        "a.b.pod.example",
        "a.web",
    ],
)
async def test_own_services_and_similar_names(world: CertificateWorld, host: str) -> None:
    await add_headless_service(world, "db", "default")
    await world.request(INTERNAL, host)
    assert world.statuses()[0].state is CertificateState.DUE


async def test_a_held_name_is_lost_only_to_the_service_it_leads_to(world: CertificateWorld) -> None:
    async with world.leading("CertificateIssued"):
        await world.request(INTERNAL, "shop.test")
    await world.create("namespaces", {"metadata": {"name": "test"}})
    await add_headless_service(world, "test", "other")
    assert world.statuses()[0].state is CertificateState.VALID
    await add_headless_service(world, "shop", "test")
    assert "a Service in another namespace" in problem_of(world.statuses())


async def test_a_certificate_from_a_wrong_clock_is_due(world: CertificateWorld) -> None:
    await world.request(INTERNAL)
    await world.lead_until("CertificateIssued")
    world.now -= 400 * DAY_S
    assert world.statuses()[0].state is CertificateState.DUE


async def test_the_next_root_is_published_before_it_signs(world: CertificateWorld) -> None:
    await world.request(INTERNAL)
    await world.lead_until("CertificateIssued")
    ca = world.ca
    successor = generate_ca("next", ca.clock, ca.rng, ca.lifetimes)
    ca.add_keys(successor.keyring_pem)
    ca.follow(world.cache)
    old, new = ca.certificate, successor.certificate
    for trusted in ((old, new), (new, old), (new,)):
        known = x509.load_pem_x509_certificates(world.get("secrets", "tls").data.get("ca.crt"))
        write = StoreWrite(trust.KEY, ca.trust.successor(trusted, new).encode(), ANY)
        async with world.leading("CertificateIssued"):
            await world.cache.engine.commit(Commit(b"", [write]))
        assert any(map(world.certificate().is_issued_by, known))
        assert world.get("secrets", "tls").data.get("ca.crt").count(b"BEGIN") == len(trusted)
