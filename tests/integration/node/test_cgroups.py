"""Test the cleanup of a `runc init` process left in a cgroup by an interrupted container start."""

from __future__ import annotations

import contextlib
import secrets
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from holdfast.node.agent import _orphans
from holdfast.node.cgroups import CgroupManager, ContainerCgroup, PidLimits
from holdfast.node.specs.limits import PodLimits
from holdfast.node.stats import pid_limits
from tests.node.agent.harness import AgentHarness, pod, running

pytestmark = pytest.mark.integration

INIT = "runc:[2:INIT]"


@pytest.fixture
def cgroups() -> Iterator[CgroupManager]:
    """Yield a cgroup manager with its own root cgroup, and remove that afterwards."""
    manager = CgroupManager(f"/hflab-{secrets.token_hex(4)}")
    yield manager
    manager.sweep(set())
    hierarchy(manager).joinpath(manager.top).rmdir()


def hierarchy(cgroups: CgroupManager) -> Path:
    return cgroups.mount if cgroups.version == 2 else cgroups.mount / "pids"


@contextlib.contextmanager
def idle_process(
    cgroups: CgroupManager, container_cgroup: ContainerCgroup, name: str
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a process with the given name in the container's cgroup."""
    group = hierarchy(cgroups) / cgroups.path(*container_cgroup)
    group.mkdir(parents=True)
    script = 'trap "" TERM; printf %s "$0" >/proc/self/comm; echo; read -r never'
    pipe = subprocess.PIPE
    with subprocess.Popen(["sh", "-c", script, name], stdin=pipe, stdout=pipe) as process:
        assert process.stdout is not None
        process.stdout.readline()
        (group / "cgroup.procs").write_text(str(process.pid))
        yield process


def test_stuck_runc_init_is_killed_once_it_is_old_enough(cgroups: CgroupManager) -> None:
    interrupted, app = ContainerCgroup("a", "cut"), ContainerCgroup("a", "app")
    with (
        idle_process(cgroups, interrupted, INIT) as init,
        idle_process(cgroups, app, "server") as server,
    ):
        cgroups.remove_container_cgroups([interrupted, app])
        assert cgroups.container_cgroups() == {interrupted, app}, "runc init is too young to kill"
        cgroups.remove_container_cgroups([interrupted, app], older_s=0)
        assert cgroups.container_cgroups() == {app}
        assert (init.wait(5), server.poll()) == (-9, None)


async def test_only_processes_that_the_runtime_has_lost_are_killed(
    cgroups: CgroupManager, tmp_path: Path
) -> None:
    async with AgentHarness(tmp_path) as stage:
        stage.pods.upsert(pod())
        await stage.until(running(stage), "running")
        (container,) = stage.hollow.containers.values()
        with (
            idle_process(cgroups, ContainerCgroup("uid-1", container.id), "server") as known,
            idle_process(cgroups, ContainerCgroup("uid-1", container.sandbox_id), "pause") as pause,
            idle_process(cgroups, ContainerCgroup("uid-1", "a" * 64), INIT) as init,
            idle_process(cgroups, ContainerCgroup("uid-1", "b" * 64), "server") as lost,
        ):
            await _orphans.stop(replace(stage.tools, cgroups=cgroups), "uid-1", lambda: 0)
            assert (lost.wait(5), known.poll(), pause.poll(), init.poll()) == (-9, None, None, None)


def test_stuck_runc_init_is_killed_with_its_pod(cgroups: CgroupManager) -> None:
    with idle_process(cgroups, ContainerCgroup("a", "cut"), INIT) as init:
        cgroups.remove("a")
        assert not (hierarchy(cgroups) / cgroups.path("a")).exists()
        assert init.wait(5) == -9


@pytest.mark.parametrize(
    ("limits", "message"),
    [
        (PidLimits(1, 9), "it has nearly all of the 1 processes and threads that it may have"),
        (PidLimits(0, 1), "on its node, whose pods have nearly all of the 1 that they may have"),
    ],
)
def test_a_pod_at_a_limit_of_processes_cannot_fork_and_is_named(
    cgroups: CgroupManager, limits: PidLimits, message: str
) -> None:
    cgroups.pid_limits = limits
    cgroups.limit_all_pods(1 << 30)
    for uid in "ab":
        cgroups.prepare(uid, PodLimits(2, 0, 0))
    assert not [*pid_limits.shortages(cgroups, "ab")]
    with idle_process(cgroups, ContainerCgroup("a", "app"), "server"):
        ((uid, text),) = pid_limits.shortages(cgroups, "ab")
        assert uid == "a" and text.endswith(message)
        procs = hierarchy(cgroups) / cgroups.path("a", "app") / "cgroup.procs"
        script = f"echo $$ >{procs}; /bin/true; /bin/true"
        assert "fork" in subprocess.run(["sh", "-c", script], capture_output=True, text=True).stderr
    cgroups.sweep(set())
    for controller in ("cpu", "memory") if cgroups.version == 1 else ():
        (cgroups.mount / controller / cgroups.top).rmdir()


def test_the_default_limits_of_processes_leave_room_for_the_system() -> None:
    assert pid_limits.choose(4194304, 0) == (8192, 3774874)
    assert pid_limits.choose(2000, 0) == (1000, 1500)
    assert pid_limits.choose(2000, 5) == (5, 1500)
