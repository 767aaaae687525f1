"""Back up a 2 GB volume, change 1 % of it, and back it up again.

The volume holds random bytes, which do not compress, in files of 1 MB. Both the node's
work on the volume and the whole command `holdfast backup create` are timed. The reference is restic
alone, on the same files. Peak memory is compared with that for a volume of a quarter of the size.
`HOLDFAST_BENCH_VOLUME_MB` sets the size.
"""

from __future__ import annotations

import contextlib
import os
import random
import subprocess
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import NamedTuple

import psutil

from bench.results import emit
from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address

SIZE_MB = int(os.environ.get("HOLDFAST_BENCH_VOLUME_MB", "2048"))
RUNS = 3
COMMAND_S = 1800.0
MANIFEST = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: app}
spec:
  containers:
  - {name: app, image: "localhost/holdfast-demo:1", volumeMounts: [{name: data, mountPath: /data}]}
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""


def write_files(directory: Path, numbers: Iterable[int]) -> None:
    for number in numbers:
        (directory / f"file-{number}").write_bytes(os.urandom(1 << 20))
    os.sync()


def size_mb(directory: Path) -> float:
    return sum(path.stat().st_size for path in directory.rglob("*")) / (1 << 20)


def seconds(action: Callable[[], object]) -> float:
    started_at = time.monotonic()
    action()
    return time.monotonic() - started_at


class Measurement(NamedTuple):
    command_s: float
    volume_s: float
    added_mb: float
    peak_mb: float
    """The peak memory of the agent together with its restic."""


def back_up(lab: Cluster, repository: Path) -> Measurement:
    agent, finished, peak = psutil.Process(lab.pids("holdfast.node")[0]), threading.Event(), [0]

    def sample() -> None:
        while not finished.wait(0.5):
            with contextlib.suppress(psutil.Error):
                peak.append(sum(p.memory_info().rss for p in (agent, *agent.children())))

    name, before_mb = uuid.uuid4().hex, size_mb(repository)
    create = (HOLDFAST, "backup", "create", name, "-n", "default", "--repository", repository.name)
    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        command_s = seconds(lambda: lab.run(*create, timeout_s=COMMAND_S))
    finally:
        finished.set()
        sampler.join()
    duration = "--output=jsonpath={.status.volumes[0].durationMilliseconds}"
    volume_s = int(lab.holdfast("get", "backup", name, duration)) / 1000
    return Measurement(command_s, volume_s, size_mb(repository) - before_mb, max(peak) / 1e6)


def measure(lab: Cluster, scratch: Path) -> None:
    (volume,) = lab.data_dir.glob("nodes/*/volumes/pvc-*")
    (scratch / "password").write_text("bench")
    password = f"--password-file={scratch}/password"

    def restic(*arguments: str) -> None:
        options = (password, f"--repo={scratch}/reference", f"--cache-dir={scratch}/cache")
        subprocess.run(["restic", "--quiet", *options, *arguments], check=True, capture_output=True)

    for name, count in (("quarter", SIZE_MB // 4), ("whole", SIZE_MB)):
        lab.holdfast("backup", "repository", "add", name, str(scratch / name), password)
        write_files(volume, range(count))
        first = back_up(lab, scratch / name)
        emit(f"backup.{name}.peak_mb", first.peak_mb, "MB")
    restic("init")
    emit("backup.reference.restic_first_s", seconds(lambda: restic("backup", str(volume))), "s")

    rng, later, references = random.Random(1), [], []
    for _ in range(RUNS):
        write_files(volume, rng.sample(range(SIZE_MB), max(1, SIZE_MB // 100)))
        later.append(back_up(lab, scratch / "whole"))
        references.append(seconds(lambda: restic("backup", str(volume))))
    emit("backup.reference.restic_second_s", references, "s")
    for field, unit in (("command_s", "s"), ("volume_s", "s"), ("added_mb", "MB")):
        values = [getattr(measurement, field) for measurement in later]
        emit(f"backup.first.{field}", getattr(first, field), unit)
        emit(f"backup.second.{field}", values, unit)
        emit(f"backup.ratio.{field}", [value / getattr(first, field) for value in values], "x")


def main() -> None:
    with tempfile.TemporaryDirectory() as scratch, cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        lab.holdfast("apply", "-f", "-", "--wait", stdin=MANIFEST)
        measure(lab, Path(scratch))


if __name__ == "__main__":
    main()
