"""`down` finishes what a supervisor did not."""

from __future__ import annotations

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from holdfast.cli.cluster import settings
from tests.machines.light.clusters import cluster
from tests.machines.light.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def _is_told_to_end(pid: int) -> bool:
    pending = Path(f"/proc/{pid}/status").read_text().partition("ShdPnd:")[2].split()[0]
    return bool(int(pending, 16) & 1 << signal.SIGTERM - 1)


def test_pods_end_though_the_supervisor_fails_while_it_stops() -> None:
    with cluster() as here, ThreadPoolExecutor() as beside:
        here.holdfast("up", "--detach")
        here.holdfast("run", "web", "--image=localhost/holdfast-demo:1")
        here.holdfast("wait", "pod/web", "--for=condition=Ready", "--timeout=60s")
        uid = here.holdfast("get", "pod/web", "-o", "jsonpath={.metadata.uid}").strip()
        supervisor = int(settings.load(here.data_dir).lock.read_text())
        os.kill(supervisor, signal.SIGSTOP)
        down = beside.submit(here.holdfast, "down")
        try:
            until(lambda: _is_told_to_end(supervisor), "down's signal")
        finally:
            os.kill(supervisor, signal.SIGKILL)
        assert "stopped" in down.result()
        assert not here.processes_of(uid, b"/serve")
