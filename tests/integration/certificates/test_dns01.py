"""Test DNS-01 orders of an in-memory cluster, with Pebble, Knot and PowerDNS on loopback."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.tls import keys
from holdfast.control.features.gateway.certificates import orders
from holdfast.control.features.gateway.certificates.dns01 import lookups, records
from holdfast.control.features.gateway.certificates.dns01.protocol import ZoneChange
from holdfast.control.features.gateway.certificates.fulfillment import ACCOUNT_KEY, ACCOUNT_PREFIX
from tests.features.gateway.certificates.cluster import ACME, certificate_world
from tests.features.gateway.controllers.gateway_api.cluster import terminating
from tests.integration.certificates import servers
from tests.integration.certificates.dns_lab import GRANTS, SHOP, WAIT_S, ZONES, DnsLab
from tests.integration.certificates.servers import ZONE, AcmeServer, NameServer
from tests.support.async_waiting import until
from tests.support.ingress_world import ingress, secret
from tests.support.ports import free_ports

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

RECORD = f"_acme-challenge.{SHOP}"
both_providers = pytest.mark.parametrize("names", ["rfc2136", "powerdns"], indirect=True)


@pytest.fixture
def names(tmp_path_factory: pytest.TempPathFactory, request: Any) -> Iterator[NameServer]:
    directory = tmp_path_factory.mktemp("dns")
    with (
        servers.powerdns(directory)
        if getattr(request, "param", "") == "powerdns"
        else servers.knot(directory, "127.0.0.1", *free_ports(1), ZONES)
    ) as server:
        yield server


@pytest.fixture
def acme(tmp_path_factory: pytest.TempPathFactory, names: NameServer) -> Iterator[AcmeServer]:
    with servers.pebble(tmp_path_factory.mktemp("pebble"), names) as server:
        yield server


@pytest.fixture
async def lab(tmp_path: Path, names: NameServer, acme: AcmeServer) -> DnsLab:
    lab = DnsLab(await certificate_world(tmp_path), names, acme)
    lab.world.wait_s = WAIT_S
    await lab.configure()
    await lab.set_options()
    return lab


def addition(names: NameServer, value: str) -> ZoneChange:
    return ZoneChange(
        zone=ZONE, provider=names.provider, options=names.options, records=[(RECORD, value)]
    )


@both_providers
async def test_a_wildcard_with_its_apex_leaves_only_foreign_records(lab: DnsLab) -> None:
    assert not (await records.change_zone(addition(lab.names, "foreign"))).error
    tls = [{"hosts": [SHOP, f"*.{SHOP}"], "secretName": "tls"}]
    await lab.world.put(ingress("shop", host=f"www.{SHOP}", nginx=ACME, tls=tls))
    await lab.order()
    assert lab.world.certificate().hosts == {SHOP, f"*.{SHOP}"}
    assert lab.names.records(RECORD) == ["foreign"]
    history = orders.stored_history(lab.world.cache, "default")
    assert history.holds(lab.world.statuses()[0].order.issuer, f"*.{SHOP}", lab.world.now)
    assert [issuer for issuer, _ in history.shared] == ["test"]


@both_providers
async def test_changes_can_be_repeated(names: NameServer) -> None:
    for deletes in (False, False, True, True):
        assert not (
            await records.change_zone(replace(addition(names, "-x"), deletes=deletes))
        ).error
        assert names.records(RECORD) == ([] if deletes else ["-x"])


async def test_a_cname_record_delegates_the_challenge(lab: DnsLab) -> None:
    await lab.world.request(ACME, f"moved.{SHOP}")
    await lab.order()
    (solver,) = lab.world.statuses()[0].order.solvers.values()
    zone = await lookups.find_servers(solver)
    assert await zone.record_name("default", "www.customer.test") == f"moved.acme.{ZONE}"
    for host, text in {
        "wrong.customer.test": "which dns01 does not give to this namespace",
        "none.customer.test": f"needs a CNAME record that leads into the zone {ZONE}",
        f"loop.{SHOP}": "more than 8 CNAME records",
        "unknown.test": "answers with REFUSED",
        "a." * 120 + ZONE: "too long",
    }.items():
        with pytest.raises(orders.OrderFailedError, match=text):
            await zone.record_name("default", host)


async def test_namespaces_share_an_account_but_no_validation(lab: DnsLab) -> None:
    await lab.world.install_gateway_api()
    for namespace in GRANTS:
        await lab.world.add_gateway(namespace, ACME, terminating("tls", hostname=SHOP))
    await lab.order(count=2)
    assert len(lab.stored("secrets", ACCOUNT_PREFIX)) == 1
    assert lab.validations() == 2


async def test_a_namespace_reuses_its_own_validation(lab: DnsLab) -> None:
    await lab.world.request(ACME, SHOP)
    await lab.order()
    await lab.world.request(ACME, f"www.{SHOP}", "www")
    await lab.order(count=2)  # Both Ingresses get the Event.
    assert len(lab.world.certificate().hosts) == lab.validations() == 2


async def test_a_namespace_keeps_its_account_from_an_earlier_release(lab: DnsLab) -> None:
    uid = lab.world.cache.get("namespaces", "", "default").message.metadata.uid
    name = f"holdfast-acme-account.default.{orders.digest(uid, lab.acme.settings['directory'])}"
    await lab.world.put(
        secret(name, {ACCOUNT_KEY: keys.to_pem(keys.new())}, "kube-system"), "secrets"
    )
    await lab.world.request(ACME, SHOP)
    await lab.order()
    assert lab.stored("secrets", ACCOUNT_PREFIX) == [name]


async def test_a_later_leader_deletes_the_records_of_an_interrupted_order(lab: DnsLab) -> None:
    await lab.configure(settleSeconds=600)
    await lab.world.request(ACME, SHOP)
    async with lab.world.leading("CertificateOrdered"):
        await until(lambda: bool(lab.names.records(RECORD)), most_s=WAIT_S)
    await lab.set_options(tsig_key="revoked")
    await lab.world.lead_until("RecordNotDeleted")
    assert lab.names.records(RECORD)
    await lab.set_options()
    await lab.configure()
    lab.world.now += 2 * orders.BACKOFF_BASE_S
    await lab.order()
    assert not lab.names.records(RECORD)


async def test_a_name_server_that_lags_is_named(
    lab: DnsLab, tmp_path_factory: pytest.TempPathFactory
) -> None:
    with servers.knot(tmp_path_factory.mktemp("dns"), "127.0.0.1", *free_ports(1), ZONES) as stale:
        await lab.configure(
            nameservers=[lab.names.endpoint, stale.endpoint], propagationTimeoutSeconds=5
        )
        await lab.world.request(ACME, SHOP)
        message = await lab.order("CertificateFailed")
    assert f"port {stale.port} does not have the TXT record {RECORD}" in message
    assert not lab.names.records(RECORD)


@pytest.mark.parametrize(
    ("names", "key", "text"),
    [("rfc2136", "tsig_secret", "rejects the TSIG key"), ("powerdns", "auth_token", "status 401")],
    indirect=["names"],
)
async def test_wrong_credentials_are_explained(lab: DnsLab, key: str, text: str) -> None:
    await lab.set_options(**{key: "mistyped"})
    await lab.world.request(ACME, SHOP)
    message = await lab.order("CertificateFailed")
    assert text in message and "mistyped" not in message
