"""Measure how long default backups pause a busy PostgreSQL of 100 MB and of 1 GB.

pgbench runs in a pod of its own at 200 transactions a second, and updates random rows, so the
largest table's file changes all the time. The node reports each pause. The longest time between two
commits also includes the delays that the rest of the backup causes. The arguments are the sizes in
MB: `bin/bench backup_pause -- 100 1000`.
"""

from __future__ import annotations

import sys
import tempfile
import time
from pathlib import Path

from bench.results import emit
from tests.machines.light import public_images
from tests.support.cluster import HOLDFAST, Cluster, cluster, node_address

SIZES_MB = (100, 1000)
SCALE_MB = 15
"""What one unit of pgbench's scale adds to the database."""
RUNS = 5
COMMAND_S = 1800.0
MANIFEST = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 5432}]}
---
apiVersion: v1
kind: Pod
metadata: {name: db, labels: {app: db}}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: postgres:18
    env: [{name: POSTGRES_PASSWORD, value: bench}]
    readinessProbe: {exec: {command: [pg_isready, -h, 127.0.0.1]}, timeoutSeconds: 60}
    volumeMounts: [{name: data, mountPath: /var/lib/postgresql}]
  volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
---
apiVersion: v1
kind: Pod
metadata: {name: client}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: postgres:18
    command: [sleep, "86400"]
    workingDir: /tmp
    env:
    - {name: PGHOST, value: db}
    - {name: PGUSER, value: postgres}
    - {name: PGPASSWORD, value: bench}
"""
PREPARE = "until pg_isready -q; do sleep 1; done; pgbench -i -q -s {scale} && psql -c CHECKPOINT"
LOAD = "pgbench -n -c 2 -R 200 -T 86400 -l >output 2>&1 </dev/null & sleep 5"
LONGEST_GAP_MS = (
    "{ now = $5 + $6 / 1e6; if ($5 >= since && NF >= 7 && last && now - last > gap)"
    " gap = now - last; last = now } END { print gap * 1000 }"
)
"""An awk program for pgbench's log, whose fifth and sixth fields are a commit's time."""


def measure(lab: Cluster, size_mb: int) -> None:
    namespace = f"size-{size_mb}"

    def holdfast(*arguments: str) -> str:
        return lab.run(HOLDFAST, "-n", namespace, *arguments, timeout_s=COMMAND_S)

    def in_client(script: str) -> str:
        return holdfast("exec", "client", "--", "sh", "-c", script)

    holdfast("create", "namespace", namespace)
    lab.holdfast("-n", namespace, "apply", "-f", "-", stdin=MANIFEST)
    holdfast("wait", "pod/db", "pod/client", "--for=condition=Ready", "--timeout=600s")
    in_client(PREPARE.format(scale=max(1, round(size_mb / SCALE_MB))))
    in_client(LOAD)
    pauses_ms, gaps_ms, commands_s = [], [], []
    for run in range(RUNS):
        name, started_at = f"{namespace}-{run}", time.time()
        holdfast("backup", "create", name)
        commands_s.append(time.time() - started_at)
        paused = "--output=jsonpath={.status.volumes[0].pausedMilliseconds}"
        pauses_ms.append(int(holdfast("get", "backup", name, paused) or 0))
        gap = f"sleep 2; awk -v since={int(started_at)} '{LONGEST_GAP_MS}' pgbench_log.*"
        gaps_ms.append(float(in_client(gap)))
    prefix = f"backup_pause.{size_mb}_mb"
    emit(f"{prefix}.pause_ms", pauses_ms, "ms")
    emit(f"{prefix}.longest_pause_ms", max(pauses_ms), "ms")
    emit(f"{prefix}.longest_commit_gap_ms", max(gaps_ms), "ms")
    emit(f"{prefix}.command_s", commands_s, "s")
    holdfast("delete", "namespace", namespace)


def main() -> None:
    image = public_images.archive("postgres:18")
    with tempfile.TemporaryDirectory() as scratch, cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        lab.run(HOLDFAST, "image", "import", str(image), timeout_s=COMMAND_S)
        (password := Path(scratch, "password")).write_text("bench")
        repository = ("main", f"{scratch}/main", f"--password-file={password}")
        lab.holdfast("backup", "repository", "add", *repository)
        for size_mb in [int(word) for word in sys.argv[1:]] or SIZES_MB:
            measure(lab, size_mb)


if __name__ == "__main__":
    main()
