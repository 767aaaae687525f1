"""Test that a pod waits for the processes that the runtime has lost.

The cgroups are plain directories. They list a PID that cannot exist, so no signal ends it.
"""

from __future__ import annotations

import pytest

from holdfast.node.agent import _orphans
from holdfast.node.cgroups import CgroupManager
from holdfast.node.machine import adoption, events, status
from holdfast.node.machine.state import PodLifecycle
from holdfast.runtime import traits
from tests.node.agent.cgroups import ID, PID, occupy
from tests.node.agent.harness import AgentHarness, pod, running
from tests.node.machine.driver import deleted


@pytest.mark.parametrize(
    ("version", "runtime", "path", "is_found"),
    [
        (1, traits.DEFAULT, f"pids/h/podu/{ID}", True),
        (1, traits.DEFAULT, f"memory/earlier/podu/{ID}", True),
        (1, traits.DEFAULT, f"pids/h.slice/h-podu.slice/cri-containerd-{ID}.scope", True),
        (2, traits.DEFAULT, f"h/podu/{ID}", True),
        (2, traits.DEFAULT, f"h.slice/h-podu.slice/cri-containerd-{ID}.scope", True),
        (2, traits.CRI_O, f"h.slice/h-podu.slice/crio-{ID}.scope/container", True),
        (2, traits.CRI_O, f"h.slice/h-podu.slice/crio-conmon-{ID}.scope", False),
        (2, traits.DEFAULT, f"h/podu/kata_{ID}", False),
        (2, traits.DEFAULT, f"h/podother/{ID}", False),
    ],
    ids=lambda value: value.replace(ID, "ID") if isinstance(value, str) else None,
)
def test_processes_are_found_in_every_layout(tmp_path, version, runtime, path, is_found):
    if version == 2:
        (tmp_path / "cgroup.controllers").touch()
    cgroups = CgroupManager("/h", tmp_path, earlier="/earlier")
    cgroups.runtime = runtime
    occupy(tmp_path / path)
    assert cgroups.processes("u") == ({ID: {PID}} if is_found else {})


@pytest.mark.parametrize(
    ("policy", "is_deleted", "has_continued"),
    [
        ("Always", False, lambda stage: stage.container().restartCount == 1),
        ("Never", False, lambda stage: stage.status().phase == "Failed"),
        ("Always", True, lambda stage: stage.pods.machines["uid-1"].lifecycle is PodLifecycle.GONE),
    ],
    ids=["restart", "failure", "deletion"],
)
async def test_pod_waits_for_unkillable_processes(tmp_path, policy, is_deleted, has_continued):
    manifest = pod(policy=policy)
    manifest.spec.terminationGracePeriodSeconds = 0
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(manifest)
        await stage.until(running(stage), "running")
        (container_id,) = stage.hollow.containers
        process = occupy(tmp_path / "cgroup/pids/h/poduid-1" / container_id)
        if is_deleted:
            stage.pods.upsert(deleted(manifest, 0))
        else:
            stage.runtime.kill(container_id)
        await stage.until(lambda: stage.status().reason == _orphans.UNKILLABLE, "reported")
        assert f"PID {PID}" in stage.status().message
        assert (stage.status().phase, [*stage.hollow.containers]) == ("Running", [container_id])
        process.unlink()
        await stage.until(lambda: has_continued(stage), "continued")
        assert stage.status().reason != _orphans.UNKILLABLE


@pytest.mark.parametrize("policy", ["Always", "Never"])
@pytest.mark.parametrize("inits", [(), ("init",)])
def test_adopted_pod_waits_although_the_runtime_lists_nothing(policy, inits):
    manifest = pod(policy=policy, inits=inits, volumes=("v",))
    statuses = manifest.status.initContainerStatuses if inits else manifest.status.containerStatuses
    lost = statuses.add(name="init" if inits else "main", containerID=f"containerd://{ID}")
    lost.state.running.SetInParent()
    machine = adoption.adopt(manifest, [], [], 100.0)
    machine.hold_for_orphans()
    steps = machine.handle(events.PodChanged(manifest), 100.0)
    assert {type(step).__name__ for step in steps} <= {"EnsureImage"}
    assert status.phase(machine) in ("Pending", "Running")
    assert machine.deadline() > 100.0
    machine.handle(events.OrphansExited(), 101.0)
    assert status.phase(machine) == "Failed" if policy == "Never" else machine.mounting


async def test_successor_of_a_force_deleted_pod_waits(tmp_path):
    (tmp_path / "data/logs/default_web_uid-0").mkdir(parents=True)
    async with AgentHarness(tmp_path) as stage:
        process = occupy(tmp_path / "cgroup/pids/h/poduid-0" / ID)
        stage.pods.upsert(pod())
        await stage.until(lambda: len(stage.recorder) >= 2, "pulled and warned")
        assert not stage.hollow.containers
        process.unlink()
        await stage.until(running(stage), "running")


async def test_sandbox_that_is_starting_is_no_orphan(tmp_path):
    async with AgentHarness(tmp_path) as stage:
        occupy(tmp_path / "cgroup/pids/h/poduid-1" / ID)
        stage.tools.starting_sandboxes.add("uid-1")
        await _orphans.stop(stage.tools, "uid-1", lambda: 0, pytest.fail)
