"""The CA and both keys are rotated under load, and neither the pods nor their users notice."""

from __future__ import annotations

import pytest

from holdfast.api.objects.storage import tokens
from holdfast.api.tls import certificates, token_lifetimes
from holdfast.cli.features.machines.layout import CONTROL_DIR, KUBECONFIG, NODE_DIR
from tests.integration.lifecycle.applications import under_load
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1200)]


def test_all_three_keys_are_rotated_under_load(cluster: InstalledCluster) -> None:
    def in_pod(file: str) -> str:
        return cluster.holdfast("exec", "db-0", "--", "cat", f"{tokens.PATH}/{file}")

    def trusted(machine: str, path: str) -> tuple[certificates.Certificate, ...]:
        return certificates.all_from_pem(cluster.run(machine, "cat", path).encode())

    cluster.run(FIRST, "cp", str(KUBECONFIG), "/run/old.kubeconfig")
    containers, old_ca = cluster.containers(), in_pod("ca.crt")
    old_key = token_lifetimes.unverified_key_id(in_pod("token"))
    with under_load(cluster) as users:
        for command in ("rotate-ca", "rotate-token-key"):
            assert "Completed" in cluster.holdfast(
                "cluster", command, "--overlap=20s", "--timeout=8m"
            )
        cluster.holdfast("cluster", "rotate-key")
        until(
            lambda: token_lifetimes.unverified_key_id(in_pod("token")) != old_key,
            "a new token",
            WAIT_S,
            5,
        )
        assert cluster.containers() == containers
        # The gateways and proxies must learn of these pods with their new credentials.
        cluster.holdfast("rollout", "restart", "deployment/web")
        cluster.holdfast("rollout", "status", "deployment/web", "--timeout=5m")
    assert not users.failed_writes

    new_ca = in_pod("ca.crt")
    assert old_ca not in new_ca
    for machine in cluster.names:
        for folder in (
            CONTROL_DIR / "authority",
            NODE_DIR / "credentials",
            NODE_DIR / "gateway/credentials",
        ):
            assert trusted(machine, f"{folder}/ca.pem") == certificates.all_from_pem(
                new_ca.encode()
            )
    cluster.refused("get", "nodes", "--kubeconfig=/run/old.kubeconfig")
    cluster.wait_until_ready()
