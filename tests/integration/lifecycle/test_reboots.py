"""Rolling reboots and power cuts of booted machines, while users write to PostgreSQL."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any

import pytest

from tests.integration.lifecycle.applications import (
    DATABASE_NODE,
    deploy_database,
    deploy_web,
    under_load,
)
from tests.machines import sets
from tests.support.installed_cluster import FIRST, WAIT_S, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1500)]


def boot_ids(cluster: InstalledCluster) -> dict[str, str]:
    path = "/proc/sys/kernel/random/boot_id"
    return {name: cluster.run(name, "cat", path).strip() for name in cluster.names}


def statuses(cluster: InstalledCluster) -> dict[str, dict[str, Any]]:
    return {each["metadata"]["name"]: each["status"] for each in cluster.items("machines")}


def have_rebooted(cluster: InstalledCluster, boots_before: dict[str, str]) -> bool:
    return all(
        status["bootID"] != boots_before[name] and status["reboot"]["phase"] == "Succeeded"
        for name, status in statuses(cluster).items()
    )


@pytest.fixture
def open_window(cluster: InstalledCluster) -> Iterator[None]:
    cluster.holdfast("wait", "--for=condition=Ready", "machines", "--all", "--timeout=5m")
    cluster.holdfast("maintenance-window", "set", time.strftime("--start=%H:%M", time.gmtime()))
    yield
    cluster.holdfast("maintenance-window", "remove")


@pytest.mark.usefixtures("open_window")
def test_a_rolling_reboot_loses_no_request_and_no_row(cluster: InstalledCluster) -> None:
    before = boot_ids(cluster)
    with under_load(cluster) as users:
        output = cluster.holdfast("reboot", FIRST, "--timeout=5m", on=DATABASE_NODE)
        assert f"machine/{FIRST} Succeeded" in output
        others = [name for name in cluster.names if name != FIRST]
        for name in others:
            cluster.run(name, "touch", "/run/reboot-required")
        until(lambda: have_rebooted(cluster, before), "the automatic reboots", 2 * WAIT_S, 10)
        users.wait_for_web()
    after = boot_ids(cluster)
    assert {name: status["bootID"] for name, status in statuses(cluster).items()} == after
    assert not any(node["spec"].get("unschedulable") for node in cluster.items("nodes"))
    assert "database system was shut down at" in cluster.holdfast("logs", "db-0")


def test_everything_returns_after_a_power_cut_in_another_order(cluster: InstalledCluster) -> None:
    with under_load(cluster, requests_may_fail=True) as users:
        cluster.machines.power_off(*cluster.names)
        for name in (DATABASE_NODE, "control-3"):
            cluster.machines.power_on(name)
        users.stored_rows()  # The machine that created the cluster is not needed.
        cluster.machines.power_on(FIRST)
        cluster.wait_until_ready()
        users.wait_for_web()
    cluster.holdfast("rollout", "status", "deployment/web", "--timeout=5m")

    def all_report() -> bool:
        reported = {name: status["bootID"] for name, status in statuses(cluster).items()}
        return reported == boot_ids(cluster)

    until(all_report, "the machines' reports", WAIT_S, 5)


def test_the_only_machine_reboots_and_its_pods_return() -> None:
    with sets.booted(1, same=True, installed=True) as machines:
        cluster = InstalledCluster(machines)
        cluster.create()
        deploy_database(cluster, FIRST)
        deploy_web(cluster)
        before = boot_ids(cluster)
        with under_load(cluster, requests_may_fail=True) as users:
            cluster.holdfast("reboot", "--all", "--timeout=0")
            blocked = "--for=jsonpath={.status.reboot.reason}=DisruptionBudget"
            cluster.holdfast("wait", "machine", FIRST, blocked, "--timeout=5m")
            assert not users.failures and not users.failed_writes
            cluster.holdfast("delete", "poddisruptionbudget", "web")
            until(lambda: users.failed_writes, "the end of PostgreSQL", WAIT_S, 1)
            users.stored_rows()
            until(lambda: have_rebooted(cluster, before), "the end of the reboot", WAIT_S, 5)
            users.wait_for_web()
        assert "database system was shut down at" in cluster.holdfast("logs", "db-0")
