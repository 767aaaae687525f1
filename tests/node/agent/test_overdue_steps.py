"""Test that the agent notices an outside program that hangs."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path

import pytest
from structlog.testing import capture_logs

from holdfast.node.agent import _orphans, cni
from holdfast.node.agent.overdue_steps import EXPECTED_S, OverdueSteps
from holdfast.node.machine import events, instructions
from holdfast.runtime.hollow import HollowTimings
from tests.node.agent.cgroups import ID, PID, occupy
from tests.node.agent.harness import AgentHarness, pod, running
from tests.support.async_waiting import until


async def test_a_sandbox_that_never_comes_is_overdue(tmp_path: Path) -> None:
    async with AgentHarness(tmp_path, HollowTimings(sandbox_s=3600)) as stage:
        stage.pods.upsert(pod())
        later = asyncio.get_running_loop().time() + 10 * EXPECTED_S
        problems = partial(stage.executor.overdue.problems, stage.pods.machines, later)
        await until(lambda: any(problems()))
        assert "stuck creating the sandbox of pod default/web" in next(problems())


async def test_a_stop_is_overdue_after_its_first_grace_period(tmp_path: Path) -> None:
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        machines, steps = stage.pods.machines, OverdueSteps()
        assert not [*stage.executor.overdue.problems(machines, float("inf"))]
        (container_id,) = stage.hollow.containers
        stop = instructions.StopContainer("main", container_id, 30)
        steps.begin("uid-1", stop, 0)
        assert not [*steps.problems(machines, 29 + EXPECTED_S)]
        steps.end("uid-1", stop, events.StopFailed("main", container_id, "timeout"))
        steps.begin("uid-1", stop, 35)
        assert "stopping a container" in next(steps.problems(machines, 30 + EXPECTED_S))
        assert not [*steps.problems({}, 100)], "the pod is gone"


def test_a_hanging_ip_command_does_not_hold_up_the_agents_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "ip").write_text("#!/bin/sh\nexec sleep 60\n")
    (tmp_path / "ip").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(cni, "_COMMAND_S", 0.05)
    with pytest.raises(OSError, match="ip gave no answer"):
        cni.uplink_mtu("192.0.2.1")


async def test_a_container_that_the_runtime_does_not_stop_gets_the_signal_directly(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_orphans, "_OVERDUE_S", 0)
    async with AgentHarness(tmp_path) as stage:
        occupy(tmp_path / "cgroup/pids/h/poduid-1" / ID)
        with capture_logs() as logged:
            async with _orphans.ending_if_overdue(stage.tools, "uid-1", "another"):
                await asyncio.sleep(0.01)
            assert not logged
            async with _orphans.ending_if_overdue(stage.tools, "uid-1", ID):
                await until(lambda: logged)
        assert logged[0]["pids"] == str(PID)
