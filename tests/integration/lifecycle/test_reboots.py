"""Rolling reboots and power cuts of booted machines, while users write to PostgreSQL."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any

import pytest

from tests.integration.lifecycle.applications import DATABASE_NODE, under_load
from tests.integration.lifecycle.clusters import FIRST, WAIT_S, InstalledCluster
from tests.machines.light.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1500)]


def boot_ids(cluster: InstalledCluster) -> dict[str, str]:
    path = "/proc/sys/kernel/random/boot_id"
    return {name: cluster.run(name, "cat", path).strip() for name in cluster.names}


def statuses(cluster: InstalledCluster) -> dict[str, dict[str, Any]]:
    return {each["metadata"]["name"]: each["status"] for each in cluster.items("machines")}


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
        wait = ("wait", "machines", *others, "--timeout=9m")
        cluster.holdfast(*wait, "--for=condition=RebootRequired")
        cluster.holdfast(*wait, "--for=jsonpath={.status.reboot.phase}=Succeeded")
        users.wait_for_web()
    after = boot_ids(cluster)
    assert all(before[name] != after[name] for name in cluster.names)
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
