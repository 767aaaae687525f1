"""Test renewal information and profiles with a Pebble that has them, which Debian 12's lacks."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from acme import client
from josepy import jwa, jwk

from holdfast.api.tls import keys
from holdfast.control.features.gateway.certificates.status import CertificateState
from tests.features.gateway.certificates.cluster import ACME, certificate_world
from tests.integration.certificates import servers
from tests.integration.certificates.dns_lab import SHOP, ZONES, DnsLab
from tests.integration.certificates.servers import AcmeServer, NameServer
from tests.support.ports import free_ports

pytestmark = [
    pytest.mark.integration,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not shutil.which("go"), reason="building Pebble needs Go"),
]

PEBBLE = "github.com/letsencrypt/pebble/v2/cmd/pebble@v2.10.3"
LIFETIMES_S = {"classic": 90 * 86400, "shortlived": 160 * 3600}


@pytest.fixture
def running(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> Iterator[tuple[NameServer, AcmeServer]]:
    directory = tmp_path_factory.mktemp("pebble")
    subprocess.run(["go", "install", PEBBLE], env=os.environ | {"GOBIN": directory}, check=True)
    monkeypatch.setenv("PATH", str(directory), prepend=":")
    # The test's own request is not repeated after a rejected nonce.
    monkeypatch.setenv("PEBBLE_WFE_NONCEREJECT", "0")
    profiles = {name: {"validityPeriod": seconds} for name, seconds in LIFETIMES_S.items()}
    with (
        servers.knot(directory, "127.0.0.1", *free_ports(1), ZONES) as names,
        servers.pebble(directory, names, profiles=profiles) as acme,
    ):
        yield names, acme


def revoke(lab: DnsLab) -> None:
    """Revoke the Secret's certificate with its own key."""
    key = jwk.JWKEC(key=keys.from_pem(lab.world.get("secrets", "tls").data.get("tls.key"), "key"))
    trusted = str(lab.acme.log.with_name("cert.pem"))
    network = client.ClientNetwork(key, alg=jwa.ES256, verify_ssl=trusted)
    with network.session:
        directory = client.ClientV2.get_directory(lab.acme.settings["directory"], network)
        client.ClientV2(directory, network).revoke(lab.world.certificate().leaf, 1)


async def test_a_revoked_certificate_is_replaced_with_the_current_profile(
    tmp_path: Path, running: tuple[NameServer, AcmeServer]
) -> None:
    lab = DnsLab(world := await certificate_world(tmp_path), *running)
    world.now = time.time()
    await lab.set_options()
    await world.request(ACME, SHOP)
    for profile, lifetime_s in LIFETIMES_S.items():
        lab.acme.settings["profile"] = profile
        await lab.configure()
        await lab.order()
        leaf = world.certificate().leaf
        lifetime = leaf.not_valid_after_utc - leaf.not_valid_before_utc
        assert lifetime.total_seconds() == pytest.approx(lifetime_s, abs=1)
        assert world.statuses()[0].state is CertificateState.VALID
        revoke(lab)
    assert lab.acme.log.read_text().count("is a replacement of") == 1
