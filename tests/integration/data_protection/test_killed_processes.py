"""Kills each process that takes part in a backup or a restore, at several moments.

Whatever is then marked good must be good: in this cluster, and to a reader of the repository.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
import os
import random
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

WAIT_S = 600
VICTIMS = ("holdfast.control", "holdfast.node", "restic", "everything")
ROUNDS = int(os.environ.get("HOLDFAST_KILL_ROUNDS", "2"))
DIGEST = "cat /data/part-* | sha256sum"
MANIFEST = f"""
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: data, namespace: shop}}
spec: {{accessModes: [ReadWriteOnce], resources: {{requests: {{storage: 1Gi}}}}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: app, namespace: shop}}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: app
    image: localhost/holdfast-demo:1
    command: [sh, -c, "{DIGEST}; exec sleep 99999"]
    volumeMounts: [{{name: data, mountPath: /data}}]
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: data}}}}]
"""

log = logging.getLogger(__name__)


@pytest.fixture
def lab() -> Iterator[Cluster]:
    with cluster() as running, node_address(running):
        running.holdfast("up", "--detach")
        running.holdfast("create", "namespace", "shop")
        running.holdfast("apply", "-f", "-", "--wait", stdin=MANIFEST)
        yield running


def restic_pids(lab: Cluster) -> list[int]:
    return [
        process.pid
        for process in psutil.process_iter(["name", "cwd"])
        if process.info["name"] == "restic"
        and Path(process.info["cwd"] or "/").is_relative_to(lab.data_dir)
    ]


def kill_during_restic(lab: Cluster, victim: str, rng: random.Random, runs: int) -> None:
    """Kill the victim soon after one of the next `runs` runs of restic has started."""
    seen: set[int] = set()
    wanted, deadline = rng.randint(1, runs), time.monotonic() + 30
    while len(seen) < wanted and time.monotonic() < deadline:
        seen.update(restic_pids(lab))
        time.sleep(0.02)
    time.sleep(rng.uniform(0, 1.2))
    pids = restic_pids(lab) if victim in ("restic", "everything") else []
    for program in VICTIMS[:2]:
        pids += lab.pids(program) if victim in (program, "everything") else []
    for pid in pids:
        with contextlib.suppress(psutil.NoSuchProcess):
            psutil.Process(pid).kill()
    until(lambda: lab.attempt(HOLDFAST, "get", "nodes").returncode == 0, "the API", WAIT_S)


def is_restored(lab: Cluster, command: tuple[str, ...]) -> bool:
    """Run a restore again. It reports a killed restic until the cluster's next attempt."""
    result = lab.attempt(*command, timeout_s=WAIT_S)
    assert result.returncode == 0 or "restic was killed" in result.stderr, result.stderr
    return result.returncode == 0


def phases(lab: Cluster) -> dict[str, str]:
    backups = lab.items("backups")
    return {backup["metadata"]["name"]: backup["status"]["phase"] for backup in backups}


def test_nothing_bad_is_marked_good(lab: Cluster, tmp_path: Path) -> None:
    rng = random.Random(25)
    (tmp_path / "password").write_text("secret")
    add = (str(tmp_path / "vault"), f"--password-file={tmp_path}/password")
    lab.holdfast("backup", "repository", "add", "vault", *add)
    (directory,) = lab.data_dir.glob("nodes/*/volumes/pvc-*")
    digests = {}
    for number, victim in enumerate(VICTIMS * ROUNDS):
        parts = [rng.randbytes(16 << 20) for _ in range(6)]
        for index, part in enumerate(parts):
            (directory / f"part-{index}").write_bytes(part)
        name = f"backup-{number}"
        digests[name] = hashlib.sha256(b"".join(parts)).hexdigest()
        lab.holdfast("backup", "create", name, "-n", "shop", "--no-wait")
        kill_during_restic(lab, victim, rng, runs=4)
        until(lambda name=name: phases(lab)[name] in ("Completed", "Failed"), name, WAIT_S)
    good = {name for name, phase in phases(lab).items() if phase == "Completed"}
    log.info("%s of %s backups completed", len(good), len(digests))
    assert good

    # Forget all backups, and read them from the repository, as a new cluster would.
    lab.holdfast("backup", "repository", "remove", "vault")
    until(lambda: not phases(lab), "the backups are forgotten", WAIT_S)
    lab.holdfast("backup", "repository", "add", "vault", "--read-only", *add)
    listed = {name for name, phase in phases(lab).items() if phase == "Completed"}
    assert listed >= good
    for name, victim in zip(sorted(listed), VICTIMS * ROUNDS, strict=False):
        lab.run(HOLDFAST, "backup", "verify", name, timeout_s=WAIT_S)
        restore = (HOLDFAST, "restore", name, "-n", "shop", "--to-namespace", name, "--yes")
        with subprocess.Popen(
            [*lab.home.entering, *restore], env=lab.environment, stdout=subprocess.DEVNULL
        ) as command:
            kill_during_restic(lab, victim, rng, runs=2)
            command.kill()
        until(lambda restore=restore: is_restored(lab, restore), "the restore", WAIT_S)
        ready = ("wait", "--for=condition=Ready", f"--timeout={WAIT_S}s", "-n", name, "pod/app")
        lab.run(HOLDFAST, *ready, timeout_s=WAIT_S)
        logs = (HOLDFAST, "logs", "-n", name, "app")
        until(lambda logs=logs: lab.attempt(*logs).stdout, "the pod's output", WAIT_S)
        # The pod computed this when it started, so it did not start on incomplete data.
        assert lab.run(*logs).split()[0] == digests[name], f"{name}, after killing {victim}"
    assert not list(directory.parent.glob(".staging-*"))
