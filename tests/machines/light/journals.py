"""A StatefulSet whose pod keeps appending to a file on a built-in volume, for volume moves.

If the volume has a file `pages`, the pod also keeps overwriting parts of that.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

from holdfast.node.volumemanager import ledger
from holdfast.node.volumemanager.deletion_records import DIRECTORY
from tests.support.cluster import Cluster
from tests.support.waiting import until

CLAIM = "data-journal-0"
WAIT_S = 300.0
MANIFEST = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: journal}
spec:
  serviceName: journal
  selector: {matchLabels: {app: journal}}
  template:
    metadata: {labels: {app: journal}}
    spec:
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        command:
        - sh
        - -c
        - >-
          trap 'echo stop $(cat /proc/uptime) >> /data/journal; exit 0' TERM;
          echo start $(cat /proc/uptime) >> /data/journal;
          touch /dev/shm/started; page=0;
          while true; do
          echo tick >> /data/journal; page=$(((page + 7919) % 16384));
          [ -f /data/pages ] &&
          dd if=/dev/urandom of=/data/pages bs=4096 count=64 seek=$page conv=notrunc 2>/dev/null;
          sleep 1 & wait $!; done
        readinessProbe: {exec: {command: [test, -f, /dev/shm/started]}, periodSeconds: 1}
        volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 4Gi}}}
"""


def deploy(lab: Cluster) -> None:
    """Start the pod, and wait until it is Ready."""
    lab.apply(MANIFEST)
    ready_pod(lab)


def ready_pod(lab: Cluster) -> Any:
    """Wait until the pod is Ready and not terminating, and return it."""
    ready: list[Any] = []

    def is_ready() -> bool:
        for pod in lab.get("pods", "-l", "app=journal")["items"]:
            states = {item["type"]: item["status"] for item in pod["status"].get("conditions", ())}
            if states.get("Ready") == "True" and "deletionTimestamp" not in pod["metadata"]:
                ready.append(pod)
        return bool(ready)

    until(is_ready, "the pod is Ready", WAIT_S)
    return ready[0]


def volume_directories(lab: Cluster) -> list[Path]:
    """Return all that the nodes have in their directories of volumes, except their records."""
    paths = lab.data_dir.glob("nodes/*/volumes/*")
    return sorted(path for path in paths if ledger.FILE not in path.name and path.name != DIRECTORY)


def starts_and_stops(directory: Path) -> list[tuple[str, float]]:
    """Return each "start" and "stop" in the journal, with the machine's uptime in seconds."""
    lines = map(str.split, (directory / "journal").read_text().splitlines())
    return [(words[0], float(words[1])) for words in lines if words[0] != "tick"]
