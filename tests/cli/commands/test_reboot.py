"""`reboot` and `maintenance-window`, on a cluster that is not installed and so never reboots."""

from __future__ import annotations

import pytest

from tests.support.hollow_cluster import HollowCluster


def test_a_machine_that_is_not_installed_reports_but_does_not_reboot(
    local_cluster: HollowCluster,
) -> None:
    table = local_cluster.eventually(" Ready", "get", "machines", "--no-headers")
    (name,) = (line.split()[0] for line in table.splitlines())  # Hollow nodes have no Machine.
    assert "was not installed with" in local_cluster.refused("reboot", "--all")
    assert local_cluster.refused("reboot", name, "absent").endswith('"absent" not found')
    assert "either" in local_cluster.refused("reboot", code=2)
    local_cluster.run("patch", "machine", name, "--type=merge", '-p={"spec":{"reboot":{"id":"1"}}}')
    local_cluster.eventually("its reboot failed: it was not installed", "why", "machine", name)
    local_cluster.run("reboot", "--cancel", name)
    assert "reboot failed" not in local_cluster.run("why", "machine", name)
    for caller in (("--as=jane",), (f"--as=system:node:{name}", "--as-group=system:nodes")):
        assert "forbidden" in local_cluster.refused("reboot", name, *caller)


def test_one_command_sets_the_window(local_cluster: HollowCluster) -> None:
    local_cluster.run("maintenance-window", "set", "--start=22:00", "--time-zone=Asia/Tokyo")
    local_cluster.run("maintenance-window", "set", "--start=3:00", "--days=saturday-Mon")
    row = local_cluster.run("get", "maintenancewindows", "--no-headers").split()
    assert row[:5] == ["default", "Mon,Sat,Sun", "03:00", "120", "UTC"]
    for _ in range(2):
        local_cluster.run("maintenance-window", "remove")


@pytest.mark.parametrize(
    ("flag", "field", "code"),
    [
        ("--start=24:00", "spec.start", 1),
        ("--duration=5m", "spec.durationMinutes", 1),
        ("--duration=2", "--duration", 2),
        ("--time-zone=Europe", "spec.timeZone", 1),
        ("--days=Sat-", "--days", 2),
    ],
)
def test_a_bad_window_is_refused(
    local_cluster: HollowCluster, flag: str, field: str, code: int
) -> None:
    assert field in local_cluster.refused(
        "maintenance-window", "set", "--start=03:00", flag, code=code
    )
