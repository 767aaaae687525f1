"""Moves, backups, restores, standbys and Compose projects with replicated volumes.

The suite `year` does the same to PostgreSQL under load.
"""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from holdfast.runtime.images.builtin import DEMO
from tests.node.volumedata import sample_tree
from tests.support import waiting
from tests.support.cluster import HOLDFAST, Cluster, cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

WAIT_S = 240
until = partial(waiting.until, most_s=WAIT_S, poll_s=2)
APPLICATION = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {storageClassName: %s, accessModes: [%s], resources: {requests: {storage: %s}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: %s
        command: [sleep, "9999"]
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
"""


class DataSite:
    """A namespace with the StatefulSet "db" and its claim "data"."""

    def __init__(self, lab: Cluster, namespace: str) -> None:
        self.lab, self.namespace = lab, namespace

    def run(self, command: str, stdin: str = "") -> str:
        words = "-n", self.namespace, *command.split()
        return self.lab.run(HOLDFAST, *words, stdin=stdin, timeout_s=WAIT_S)

    def get(self, name: str) -> Any:
        return json.loads(self.run(f"get {name} -o json"))

    def apply(
        self, name: str = "standard", mode: str = "ReadWriteOnce", size: str = "320Mi"
    ) -> None:
        namespace = f"{{apiVersion: v1, kind: Namespace, metadata: {{name: {self.namespace}}}}}"
        self.run(
            "apply --server-side -f -", f"{namespace}\n---{APPLICATION % (name, mode, size, DEMO)}"
        )

    def files(self) -> Path:
        """Return the volume as the pod sees it, once that runs."""
        self.run("rollout status statefulset/db")
        (pid,) = self.lab.processes_of(
            self.get("pod/db-0")["metadata"]["uid"], b"sleep\x009999\x00"
        )
        return Path(f"/proc/{pid}/root/data")

    def volumes(self) -> list[str]:
        """Return the classes of the namespace's volumes, and of those that helpers have left."""
        specs = (item["spec"] for item in self.get("pv")["items"])
        owners = self.namespace, "kube-system"
        return [
            spec["storageClassName"] for spec in specs if spec["claimRef"]["namespace"] in owners
        ]


def repository_flags(lab: Cluster) -> str:
    password = lab.data_dir.parent / "password"
    password.touch(0o600)
    password.write_text("not a secret at all")
    return f"{lab.data_dir.parent / 'backups'} --password-file {password}"


@pytest.fixture(scope="module", autouse=True)
def repository(lab: Cluster) -> None:
    lab.holdfast("backup", "repository", "add", "main", *repository_flags(lab).split())


@pytest.fixture
def without_pool() -> Iterator[Cluster]:
    with cluster() as other:
        other.run(HOLDFAST, "up", "--detach", timeout_s=WAIT_S)
        yield other


def differences(expected: dict[tuple[str, str], Any], root: Path, ignored: str = "") -> list[Any]:
    found = sample_tree.describe(root)
    pairs = ((key, expected.get(key), found.get(key)) for key in expected | found)
    return [(key, old, new) for key, old, new in pairs if old != new and key[1] != ignored]


@pytest.mark.parametrize("mode", ["ReadWriteOnce", "ReadWriteMany"])
def test_files_survive_the_way_through_the_pool(lab: Cluster, mode: str) -> None:
    name = mode.lower()
    site, copy = DataSite(lab, name), DataSite(lab, f"{name}-copy")
    site.apply(mode=mode)
    sample_tree.write(root := site.files())
    expected = sample_tree.describe(root)
    unreported = "holes" if mode == "ReadWriteMany" else ""

    assert "to the storage pool" in site.run("volume move data --to-class replicated")
    assert not differences(expected, site.files(), unreported)
    site.apply(mode=mode)
    assert site.volumes() == ["replicated"]
    assert "<replicated>" in site.run("volume list")
    assert not site.get("pvc/data")["status"].get("conditions")

    site.run("scale statefulset/db --replicas 0")
    site.run("wait --for=delete pod/db-0 --timeout 3m")
    site.run(f"backup create {name} --repository main")
    site.run(f"restore {name} --to-namespace {copy.namespace} --yes")
    for each in (site, copy):
        each.run("scale statefulset/db --replicas 1")
    root = copy.files()
    assert not differences(expected, root, unreported)
    (root / "only-in-the-copy").touch()
    copy.run(f"delete namespace {copy.namespace} --wait=false")

    site.files()
    assert "to node node-2" in site.run("volume move data --to-class standard --to node-2")
    assert not differences(expected, site.files())
    assert [pod["metadata"]["name"] for pod in site.get("pods")["items"]] == ["db-0"]
    until(lambda: site.volumes() == ["standard"], "the replicated volume is deleted")


def test_a_move_fails_without_room_and_survives_kills(lab: Cluster) -> None:
    site, data = DataSite(lab, "large"), os.urandom(40 << 20)
    site.apply(size="32Mi")
    (file := site.files() / "file").write_bytes(data)
    with pytest.raises(AssertionError, match="but its new volume has room for"):
        site.run("volume move data --to-class replicated")
    assert file.read_bytes() == data, "the same pod still has its data"

    site.apply()
    move = site.run("volume move data --to-class replicated --no-wait").split()[0]
    for field, program in (("volumes[0].targetVolumeName", "node"), ("stopTime", "control")):
        site.run(f"wait {move} --for=jsonpath={{.status.{field}}} --timeout 3m")
        for pid in lab.pids(f"holdfast.{program}"):
            os.kill(pid, signal.SIGKILL)
    until(lambda: not lab.attempt(HOLDFAST, "get", "nodes").returncode, "the API is back")
    site.run(f"wait {move} --for=condition=CleanedUp --timeout 3m")
    assert site.volumes() == ["replicated"], site.get(move)["status"]
    assert (site.files() / "file").read_bytes() == data


def test_backups_pass_between_clusters_with_and_without_a_pool(
    lab: Cluster, without_pool: Cluster
) -> None:
    primary, standby = DataSite(without_pool, "shop"), DataSite(lab, "shop")
    flags = repository_flags(without_pool)
    primary.run(f"backup repository add main {flags}")
    primary.apply()
    (file := primary.files() / "rows").write_text("first")
    primary.run("backup create first")
    mapping = "--storage-class standard=replicated"
    standby.run(f"standby start --repository vault {mapping} --from {flags}")
    assert standby.volumes() == ["replicated"]

    file.write_text("second")
    primary.apply(size="400Mi")
    primary.run("backup create second")
    standby.run("standby promote --yes")
    assert (standby.files() / "rows").read_text() == "second"
    assert standby.get("pvc/data")["status"]["capacity"] == {"storage": "400Mi"}
    until(lambda: standby.volumes() == ["replicated"], "the first volume is deleted")

    standby.run("backup create third --repository main")
    primary.run(f"backup repository add other --read-only {repository_flags(lab)}")
    primary.run("wait --for=create backup/third")
    restore = "restore third --to-namespace back --yes"
    with pytest.raises(AssertionError, match="run `holdfast storage enable` first"):
        primary.run(restore)
    primary.run(f"{restore} --storage-class replicated=standard")
    assert (DataSite(without_pool, "back").files() / "rows").read_text() == "second"


def test_the_replicas_of_a_compose_service_share_a_volume(lab: Cluster, tmp_path: Path) -> None:
    site, file = DataSite(lab, "wiki"), tmp_path / "compose.yaml"
    service = {
        "image": DEMO,
        "entrypoint": ["sh", "-c", "touch /bin/from-$$HOSTNAME; exec sleep 9999"],
        "stop_grace_period": "1s",
        "volumes": ["programs:/bin"],  # The service starts only if the image has filled it.
        "deploy": {"replicas": 3},
    }
    volumes = {"programs": {"x-holdfast": {"shared": True}}}
    project = {"name": "wiki", "services": {"web": service}, "volumes": volumes}
    file.write_text(json.dumps(project))
    for _ in range(2):
        site.run(f"compose -f {file} up --wait")
    assert len({pod["spec"]["nodeName"] for pod in site.get("pods")["items"]}) > 1
    names = site.run("exec deployment/web -- ls -A /bin")
    assert names.count("from-") == 3 and ".compose" not in names
    site.run(f"compose -f {file} down --volumes")
