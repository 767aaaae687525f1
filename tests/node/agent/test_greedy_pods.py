"""Test what keeps one pod from taking a machine's memory, processes or disk."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.local import storage_files
from holdfast.api.log_files.log_retention import ArchiveBudget
from holdfast.node.agent import allocatable, log_rotation
from holdfast.node.agent.settings import AgentSettings
from holdfast.node.cgroups import CgroupManager
from holdfast.node.eviction import manager, pressure, thresholds
from holdfast.node.logs import archive
from holdfast.node.specs import reservations
from holdfast.node.specs.reservations import MachineRoles
from holdfast.node.stats.greedy_pods import greediest

MIB = 1 << 20


def write_files(directory, files):
    directory.mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        (directory / name).write_text(str(text))


@pytest.mark.parametrize(
    ("roles", "capacity", "reserved"),
    [
        (MachineRoles(), 4096, 384),
        (MachineRoles(is_control=True, has_gateway=True), 4096, 768),
        (MachineRoles(storage_servers=2), 4096, 1408),
        (MachineRoles(is_control=True), 1024, 512),
        (MachineRoles(), 400, 256),
    ],
)
def test_the_reservation_follows_the_roles(roles, capacity, reserved):
    assert reservations.reserved_bytes(roles, capacity * MIB) == reserved * MIB


@pytest.mark.parametrize(
    ("requested", "promised", "share"),
    [(100, 0, 1000), (1200, 0, 1200), (100, 1500, 1500), (9000, 0, 1744)],
)
def test_pods_keep_what_they_requested_or_started_with(requested, promised, share):
    amounts = (amount * MIB for amount in (1000, 2000, requested, promised))
    assert reservations.pods_share_bytes(*amounts) == share * MIB


def test_roles_are_found_by_their_files(tmp_path):
    node = tmp_path / "node"
    assert allocatable.detect_roles(node) == MachineRoles()
    write_files(tmp_path / "control", {"store.db": ""})
    for path in ("gateway/haproxy", f"{storage_files.DISKS}/a", f"{storage_files.MONITORS}/m"):
        (node / path).mkdir(parents=True)
    assert allocatable.detect_roles(node) == (True, True, 2)


async def test_a_larger_reservation_lowers_the_limit_only_after_the_running_pods(stage, tmp_path):
    group = tmp_path / "v1/memory/pods"
    files = {"limit_in_bytes": 600 * MIB, "usage_in_bytes": 550 * MIB, "stat": ""}
    write_files(group, {f"memory.{name}": text for name, text in files.items()})
    stage.tools.cgroups = CgroupManager("/pods", tmp_path / "v1")
    machines, reported = dict(stage.pods.machines), {}
    settings = AgentSettings(allocatable_for=lambda _: "300Mi")
    enforcer = allocatable.AllocatableEnforcer(stage.tools, settings, machines, reported.update)
    for knows_pods in (False, True, True):
        await enforcer.sync(knows_pods=knows_pods)
        assert int((group / "memory.limit_in_bytes").read_text()) == 600 * MIB
    assert reported["memory"] == "300Mi"
    machines["a later pod"] = machines.pop("uid-1")
    await enforcer.sync(knows_pods=True)
    assert int((group / "memory.limit_in_bytes").read_text()) == 300 * MIB


@pytest.mark.parametrize("full", ["pids", "pids/pods"])
def test_a_cgroup_without_free_processes_causes_an_eviction(tmp_path, full):
    write_files(tmp_path / full, {"pids.current": 1990, "pids.max": 2000})
    observed = manager.disks_and_pids(tmp_path, None, CgroupManager("/pods", tmp_path))
    defaults = thresholds.default_settings().thresholds
    state = pressure.evaluate(defaults, observed, pressure.PressureState(), 60, 0)
    assert state.messages["PIDPressure"] == "pid.available is 10, less than 40"


@pytest.mark.parametrize(
    ("resources", "named"),
    [
        ({}, "large"),
        ({"requests": {"memory": {"string": "500"}}}, ""),
        ({"limits": {"memory": {"string": "800"}}}, ""),
        ({"limits": {"memory": {"string": "5000"}}}, "large"),
    ],
)
def test_only_a_pod_far_beyond_its_request_is_greedy(resources, named):
    pods = {"small": core.Pod(), "large": core.Pod(spec={"containers": [{"resources": resources}]})}
    assert greediest(pods, {"small": 200, "large": 700}, "memory", 1000) == named


async def test_a_flood_is_rotated_at_once_named_and_not_archived_without_limit(stage, tmp_path):
    monitor = log_rotation.LogSizeMonitor(stage.tools.node_context, stage.pods.machines)
    logs = archive.LogArchive(tmp_path / "data", ArchiveBudget(size_bytes=MIB))
    (machine,) = stage.pods.machines.values()
    await log_rotation.rotate_all(stage.runtime, stage.tools.node_context, [machine])
    (path,) = tmp_path.glob("data/logs/*/*/0.log")
    assert await monitor.check(stage.runtime, logs, 0) == log_rotation.CHECK_S
    for second in range(20):
        assert monitor.is_flooding(machine, second) == (second > log_rotation.FILES_MAX)
        with path.open("w") as file:
            file.write(f"2026-01-01T00:00:{second:02}.000000000Z stdout F text\n")
            file.truncate(log_rotation.LOG_BYTES_MAX)
        assert await monitor.check(stage.runtime, logs, second) == log_rotation.FLOOD_CHECK_S
    waiting = sum(file.stat().st_size for file in tmp_path.glob("data/log-archive/*/*/*"))
    assert 0 <= waiting - archive.BACKLOG_BYTES_MIN < log_rotation.LOG_BYTES_MAX
    assert await monitor.check(stage.runtime, logs, 100) == log_rotation.CHECK_S
    assert not monitor.is_flooding(machine, 100)
