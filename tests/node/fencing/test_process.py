"""Test the fencing watchdog process: only the newest one runs, and it exits with its last pod.

The watchdog's files are in the directory "leash". `protocol.HELD` names the state file that lists
the fenced pods.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.storage.fencing import ANNOTATION
from holdfast.node import host
from holdfast.node.fencing import __main__ as program
from holdfast.node.fencing import manager, protocol, signals
from holdfast.node.fencing.protocol import FencedPod, FencedPods
from holdfast.node.machine.state import SandboxState
from holdfast.system.process.concurrency import in_background
from tests.support.async_waiting import until


def test_new_watchdog_takes_over_and_exits_with_the_last_pod(tmp_path: Path) -> None:
    state_file = tmp_path / "leash" / protocol.HELD
    state_file.parent.mkdir()
    state_file.write_text(
        protocol.serialize(FencedPods(host.boot_id(), (FencedPod("u", "none/podu", ""),)))
    )
    first = manager.start_watchdog(state_file.parent)
    second = manager.start_watchdog(state_file.parent)
    assert first.wait(60) != 0
    assert second.poll() is None
    manager.stop_watchdog(tmp_path)
    assert second.wait(60) != 0
    third = manager.start_watchdog(state_file.parent)
    state_file.write_text(protocol.serialize(FencedPods(host.boot_id(), ())))
    assert third.wait(60) == 0


def test_a_running_watchdog_is_replaced(tmp_path: Path) -> None:
    """A script imitates a watchdog: it holds the lock file, and names the module as an argument."""
    code = (
        "import fcntl, os, sys, time; lock = os.open(sys.argv[2], os.O_RDWR | os.O_CREAT);"
        " fcntl.flock(lock, fcntl.LOCK_EX); os.write(lock, b'%d' % os.getpid());"
        " print(flush=True); time.sleep(60)"
    )
    command = [sys.executable, "-c", code, protocol.PROGRAM, str(tmp_path / protocol.LOCK)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as old_watchdog:
        old_watchdog.stdout.readline()
        os.close(program.take_over(str(tmp_path)))
        assert old_watchdog.wait(60) < 0


def test_spared_cgroup_is_not_killed(tmp_path: Path) -> None:
    """The files of a fake cgroup v2 tree show which cgroups would be killed."""
    (tmp_path / "cgroup.controllers").touch()
    for name, processes in (("pause", "1\n"), ("main", "1\n"), ("ended", "")):
        group = tmp_path / "pod" / name
        group.mkdir(parents=True)
        (group / "cgroup.procs").write_text(processes)
        (group / "cgroup.kill").touch()
    assert signals.kill(str(tmp_path), "pod", "pod/pause")
    killed = {path.parent.name for path in tmp_path.rglob("cgroup.kill") if path.read_text()}
    assert killed == {"main"}
    assert not signals.kill(str(tmp_path), "gone", "")


def test_takeover_does_not_kill_an_unrelated_lock_holder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only a watchdog is killed, whichever process ID the lock file contains."""
    lock = program.take_over(str(tmp_path))
    os.pwrite(lock, str(os.getpid()).encode(), 0)
    sleeps = iter([lambda _s: None, lambda _s: os.close(lock)])
    monkeypatch.setattr(program.time, "sleep", lambda s: next(sleeps)(s))
    os.close(program.take_over(str(tmp_path)))


def test_watchdog_keeps_running_while_its_state_is_unreadable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    state_file = tmp_path / protocol.HELD
    state_file.write_text(
        protocol.serialize(FencedPods("boot", (FencedPod("u", "none/podu", ""),)))
    )

    def make_unreadable(_s: float) -> None:
        state_file.unlink()
        state_file.mkdir()

    sleeps = iter([make_unreadable, lambda _s: None, lambda _s: state_file.rmdir()])
    monkeypatch.setattr(program.time, "sleep", lambda s: next(sleeps)(s))
    program.watch(str(tmp_path), "boot", str(tmp_path))
    assert next(sleeps, None) is None, "the watchdog exited while its state was unreadable"


async def test_agent_does_not_overwrite_unreadable_state(tmp_path: Path) -> None:
    (tmp_path / "leash" / protocol.HELD).mkdir(parents=True)
    fencing = manager.FencingManager(tmp_path, None, None, dict)
    with pytest.raises(IsADirectoryError):
        await fencing.check_start(core.Pod(), "sandbox")


async def test_a_running_pod_is_fenced_again_after_the_files_are_lost(tmp_path: Path) -> None:
    def machine(uid: str, annotations: dict[str, str]) -> SimpleNamespace:
        pod = core.Pod(metadata={"uid": uid, "annotations": annotations})
        return SimpleNamespace(pod=pod, sandbox_id="s", sandbox_state=SandboxState.READY)

    async def grant() -> bool:
        return True

    def held() -> list[str]:
        return [pod.uid for pod in protocol.parse(program._text(f"{directory}/held")).pods]

    async def until_fenced() -> None:
        await until(
            lambda: held() == ["database"] and program._text(f"{directory}/lock"), most_s=30
        )
        assert protocol.parse_expiry(program._text(f"{directory}/until")) > manager.boottime()

    machines = {"database": machine("database", {ANNOTATION: "true"}), "web": machine("web", {})}
    cgroups = SimpleNamespace(path=lambda *names: "/".join(("none", *names)))
    directory = tmp_path / protocol.DIRECTORY
    fencing = manager.FencingManager(tmp_path, None, cgroups, lambda: machines, request_lease=grant)
    async with in_background(fencing.run()):
        try:
            await until_fenced()  # The agent has started without the files.
            shutil.rmtree(directory)
            await until_fenced()
        finally:
            machines.clear()
            await until(
                lambda: (
                    not held() and (not fencing._process or fencing._process.returncode is not None)
                ),
                most_s=30,
            )
