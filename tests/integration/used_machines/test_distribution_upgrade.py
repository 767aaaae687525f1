"""The upgrade from Debian 12 to 13 in docs/guides/machines.md, while users write to PostgreSQL."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.integration.lifecycle.applications import deploy_database, deploy_web, under_load
from tests.machines import packages, sets
from tests.support.installed_cluster import WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3000)]

FULL_UPGRADE = """
export DEBIAN_FRONTEND=noninteractive TMPDIR=/tmp
echo 'deb [trusted=yes] file:/srv/trixie ./' >/etc/apt/sources.list
apt-get update
# Skipping the syncs and the documentation only saves time.
printf 'path-exclude=/usr/share/%s/*\\n' doc locale >/etc/dpkg/dpkg.cfg.d/test
apt-get --yes install eatmydata
eatmydata apt-get --yes -o Dpkg::Use-Pty=false \
    -o Dpkg::Options::=--force-confold full-upgrade
"""


def upgrade(cluster: InstalledCluster, name: str, repository: Path) -> None:
    other = next(each for each in cluster.names if each != name)
    cluster.holdfast("drain", name, "--ignore-daemonsets", "--timeout=5m", on=other)
    shutil.copytree(repository, cluster.machines.root(name) / "srv/trixie")
    cluster.run(name, "sh", "-ec", FULL_UPGRADE)
    assert "upgradable from" not in cluster.run(name, "apt", "list", "--upgradable")
    assert "Status: install ok installed" in cluster.run(name, "dpkg", "--status", "holdfast")

    # Without the flag of dbus's package, only the replaced libraries ask for the reboot.
    cluster.run(name, "rm", "-f", "/run/reboot-required")
    until(
        lambda: "libc.so.6" in cluster.holdfast("get", "machine", name, "-oyaml"),
        "the report of the old libc",
        WAIT_S,
        5,
    )
    assert f"machine/{name} Succeeded" in cluster.holdfast("reboot", name, "--timeout=9m", on=other)
    cluster.holdfast("uncordon", name, on=other)
    for workload in ("statefulset/db", "deployment/web"):
        cluster.holdfast("rollout", "status", workload, "--timeout=5m")


def test_three_machines_go_to_debian_13_without_a_lost_row() -> None:
    with sets.booted(3, same=True, prepared=True) as machines:
        repository = packages.repository_for(machines.image, "trixie", ["?upgradable", "eatmydata"])
        cluster = InstalledCluster(machines)
        packages.install(machines, cluster.names)
        cluster.create()
        deploy_database(cluster)
        deploy_web(cluster)
        with under_load(cluster) as users:
            for name in cluster.names:
                upgrade(cluster, name, repository)
                users.wait_for_web()
        assert [each["status"]["osVersion"] for each in cluster.items("machines")] == ["13"] * 3
        assert "RebootRequired" not in cluster.holdfast("get", "machines")
        assert "database system was shut down at" in cluster.holdfast("logs", "db-0")
