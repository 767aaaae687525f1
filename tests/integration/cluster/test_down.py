"""Test that `holdfast down` stops pods gracefully, even if the supervisor has died.

The supervisor is the process of `holdfast up` that starts and restarts the cluster's programs.

`lab` is the test cluster, and `lab.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from holdfast.cli.cluster import settings
from tests.support.cluster import cluster, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def _pod(name: str, directory: Path, script: str, policy: str) -> str:
    """Return a pod that logs its start, preStop hook and SIGTERM to a file named after it."""
    log = f">> /d/{name}"
    container = {
        "name": "c",
        "image": "localhost/holdfast-demo:1",
        "command": [
            "sh",
            "-c",
            f'trap "sleep 1; echo TERM {log}; exit" TERM; echo start {log}; {script}',
        ],
        "lifecycle": {"preStop": {"exec": {"command": ["sh", "-c", f"echo preStop {log}"]}}},
        "volumeMounts": [{"name": "d", "mountPath": "/d"}],
    }
    volume = {"name": "d", "hostPath": {"path": str(directory)}}
    spec = {"restartPolicy": policy, "containers": [container], "volumes": [volume]}
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})


def test_pods_stop_gracefully_and_one_time_pods_do_not_run_again(tmp_path: Path) -> None:
    def log(name: str) -> list[str]:
        return (tmp_path / name).read_text().split() if (tmp_path / name).exists() else []

    def status(name: str, path: str = "") -> str:
        return lab.holdfast("get", f"pod/{name}", "-o", f"jsonpath={{.status{path}}}").strip()

    with started_cluster() as lab:
        for name, script, policy in (
            ("server", "sleep 999 & wait", "Always"),
            ("once", "sleep 999 & wait", "Never"),
            ("done", "echo result; exit 3", "Never"),
        ):
            lab.apply(_pod(name, tmp_path, script, policy))
        until(
            lambda: log("server") and log("once") and status("done", ".phase") == "Failed",
            "all three pods have started",
        )
        final = status("done")

        assert "2 pod(s) to stop: default/once, default/server" in lab.holdfast("down")
        lab.holdfast("up", "--detach")
        until(lambda: log("server") == ["start", "preStop", "TERM", "start"], "the second start")
        until(lambda: status("once", ".phase") == "Failed", "the one-time pod has failed")
        until(
            lambda: "no problems found" in lab.holdfast("why", "pod/server"),
            "`why` does not take the stop for a failure",
        )
        assert log("once") == ["start", "preStop", "TERM"]
        assert status("done") == final
        assert lab.holdfast("logs", "done") == "result\n"

        # Kill the supervisor, whose process ID is in its lock file.
        os.kill(int(settings.load(lab.data_dir).lock.read_text()), signal.SIGKILL)
        lab.holdfast("down")
        assert log("server")[4:] == ["preStop", "TERM"]


def _has_pending_sigterm(pid: int) -> bool:
    pending = Path(f"/proc/{pid}/status").read_text().partition("ShdPnd:")[2].split()[0]
    return bool(int(pending, 16) & 1 << signal.SIGTERM - 1)


def test_pods_stop_even_if_the_supervisor_fails_during_shutdown() -> None:
    with cluster() as lab, ThreadPoolExecutor() as executor:
        lab.holdfast("up", "--detach")
        lab.holdfast("run", "web", "--image=localhost/holdfast-demo:1")
        lab.holdfast("wait", "pod/web", "--for=condition=Ready", "--timeout=60s")
        uid = lab.holdfast("get", "pod/web", "-o", "jsonpath={.metadata.uid}").strip()
        supervisor = int(settings.load(lab.data_dir).lock.read_text())
        os.kill(supervisor, signal.SIGSTOP)
        down_future = executor.submit(lab.holdfast, "down")
        try:
            until(lambda: _has_pending_sigterm(supervisor), "`down` sends SIGTERM")
        finally:
            os.kill(supervisor, signal.SIGKILL)
        assert "stopped" in down_future.result()
        assert not lab.processes_of(uid, b"/serve")
