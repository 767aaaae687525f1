"""Test the collectors of `holdfast check`, including how they report unavailable facts."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from holdfast.api.errors import ApiError, Reason
from holdfast.cli.checks import facts
from holdfast.cli.checks.collectors import cluster, files, local, runner, scope
from holdfast.cli.checks.collectors.runner import run_command
from holdfast.cli.checks.collectors.scope import CheckScope, LocalProgram
from holdfast.cli.checks.results import UnknownFact
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.program_table import MachineRole

ANY_SCOPE = CheckScope(LocalClusterSettings(Path("/nowhere")))


@pytest.mark.parametrize(
    ("raised", "expected_reason"),
    [
        (PermissionError(13, "closed", "/d"), "only root may use /d: try with sudo"),
        (FileNotFoundError(2, "No such file", "ip"), "ip: No such file"),
        (ApiError(Reason.UNAVAILABLE, "nobody answers"), "nobody answers"),
        (TimeoutError(), "no answer within 20 s"),
        (KeyError("MemTotal"), "it cannot be read: KeyError 'MemTotal'"),
    ],
)
async def test_failing_collector_does_not_affect_the_others(
    raised: Exception, expected_reason: str
) -> None:
    async def failing(_scope: CheckScope) -> None:
        raise raised

    async def succeeding(_scope: CheckScope) -> facts.MemoryFact:
        return await runner.in_daemon_thread(lambda: facts.MemoryFact(2, 1))

    async def without_fact(_scope: CheckScope) -> None:
        return None

    collectors_by_fact = {
        facts.PythonFact: failing,
        facts.MemoryFact: succeeding,
        facts.PodsFact: without_fact,
    }
    collected = await runner.run_collectors(collectors_by_fact, ANY_SCOPE)
    assert collected == {
        facts.PythonFact: UnknownFact(expected_reason),
        facts.MemoryFact: facts.MemoryFact(2, 1),
    }


async def test_output_returns_the_exit_code_and_both_streams() -> None:
    assert await run_command(["sh", "-c", "echo out; echo err >&2; exit 3"]) == (3, "out\nerr")
    with pytest.raises(FileNotFoundError):
        await run_command(["/no/such/command"])


def test_stopped_programs_that_have_joined_are_found(tmp_path: Path) -> None:
    assert scope.local_scope(tmp_path).programs == ()
    (tmp_path / "control/authority").mkdir(parents=True)
    (tmp_path / "node").mkdir()  # has not joined yet
    assert scope.local_scope(tmp_path).programs == (
        LocalProgram("control", "control", tmp_path / "control"),
    )
    (tmp_path / "node/credentials").mkdir()
    check_scope = scope.local_scope(tmp_path)
    assert [program.name for program in check_scope.programs] == ["control", "node", "netproxy"]
    assert check_scope.roles == set(MachineRole)
    assert not check_scope.up
    (tmp_path / "node/gateway/credentials").mkdir(parents=True)
    (tmp_path / "node/gateway/credentials/tls.crt").touch()
    assert scope.local_scope(tmp_path).programs[-1].name == "gateway"


async def test_modes_are_those_of_the_files(tmp_path: Path) -> None:
    (tmp_path / "authority").mkdir(mode=0o700)
    key = tmp_path / "authority/ca.key"
    key.touch(0o644)
    control = LocalProgram("control", "control", tmp_path)
    fact = await files.collect_files(
        CheckScope(LocalClusterSettings(tmp_path), programs=(control,), up=True)
    )
    assert fact is not None
    (key_file,) = (file for file in fact.files if file.path == str(key))
    assert (key_file.mode & 0o044, key_file.allowed) == (0o044, 0o600)
    assert key_file.owner in key_file.owners


def test_clock_offset_allows_for_the_round_trip_time() -> None:
    # The arguments are the remote time, and the local times of the request and its response.
    assert cluster._offset_s(100.2, 100.0, 102.0) == 0.0
    assert cluster._offset_s(105.0, 100.0, 102.0) == 3.0
    assert cluster._offset_s(98.0, 100.0, 102.0) == -2.0


async def test_etcd_endpoints_are_read_from_the_store_flag() -> None:
    def scope_with_store(store: str) -> CheckScope:
        program = LocalProgram("control", "control", Path("/d"), 1, ("x", "--store", store))
        return CheckScope(LocalClusterSettings(Path("/d")), programs=(program,))

    assert await local.collect_etcd(scope_with_store("raft")) is None
    fact = await local.collect_etcd(
        scope_with_store("etcd://root@db-1:2379,db-2/one?password-file=/p&ca=/ca")
    )
    assert fact == facts.EtcdFact(("db-1:2379", "db-2"), encrypted=True)
    assert await local.collect_etcd(scope_with_store("etcd://db-1")) == facts.EtcdFact(
        ("db-1",), encrypted=False
    )


async def test_preflight_reports_the_data_of_an_earlier_cluster(tmp_path: Path) -> None:
    (tmp_path / "control/authority").mkdir(parents=True)
    preflight_scope = replace(
        scope.local_scope(tmp_path), roles=frozenset({MachineRole.CONTROL}), preflight=True
    )
    fact = await local.collect_conflicts(preflight_scope)
    assert fact is not None
    assert not fact.member
    assert any(str(tmp_path / "control") in conflict for conflict, _ in fact.conflicts)
