"""Agents fill new volumes from images, for real containers."""

from __future__ import annotations

import json
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api.objects.pods.runtime_options import FILL_VOLUMES
from holdfast.node.volumedata import fills
from holdfast.runtime.images import archive
from holdfast.runtime.images.archive import ImageConfig, LayerEntry
from tests.support.busybox import static_busybox
from tests.support.cluster import HOLDFAST, Cluster, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

IMAGE = "localhost/volume-fills:1"
FILES = 4000
PROGRAMS = ("sh", "cat", "ls", "rm", "sleep", "stat", "touch", "wc")


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    folder = tmp_path_factory.mktemp("image")
    (folder / "outside").mkdir()
    (folder / "outside/secret").touch()
    entries = [
        LayerEntry("bin/busybox", Path(static_busybox()).read_bytes(), 0o755),
        *(LayerEntry(f"bin/{name}", link="busybox") for name in PROGRAMS),
        LayerEntry("etc/passwd", b"root:x:0:0::/:/bin/sh\napp:x:1500:1600::/:/bin/sh\n"),
        LayerEntry("small", mode=0o1757, directory=True),
        LayerEntry("small/page", b"from the image\n", 0o666),
        LayerEntry("escape", link=str(folder / "outside")),
        *(LayerEntry(f"large/{number}", b"%d\n" % number) for number in range(FILES)),
    ]
    config = ImageConfig(("sleep", "9999"), {"PATH": "/bin"}, user="app")
    (folder / "image.tar").write_bytes(archive.build(IMAGE, entries, config))
    with started_cluster("--nodes=2") as running:
        running.run(HOLDFAST, "image", "import", str(folder / "image.tar"))
        yield running


def output_of(lab: Cluster, pod: str) -> list[str]:
    def log() -> str:
        return lab.attempt(HOLDFAST, "logs", pod).stdout

    until(lambda: log().endswith("done\n"), f"the output of {pod}", 180, 1)
    return log().split()[:-1]


def test_a_project_gets_the_files_of_its_image_and_its_folders(lab: Cluster, tmp_path: Path):
    (tmp_path / "seed").mkdir()
    (tmp_path / "seed/settings").write_text("from the project\n")
    usual = {"image": IMAGE, "restart": "always", "stop_grace_period": "1s"}
    web = {
        "volumes": ["small:/small", "escape:/escape", "bare:/large:nocopy", "./seed:/seed:rw"],
        "pre_start": [{"command": ["sh", "-c", "cat /small/page >/small/hook"]}],
    }
    guest = {"network_mode": "service:web", "volumes": ["own:/small"]}
    project = {
        "name": "default",
        "services": {"web": usual | web, "guest": usual | guest},
        "volumes": {name: {} for name in ("small", "escape", "bare", "own")},
    }
    (tmp_path / "compose.yaml").write_text(json.dumps(project))
    compose = (HOLDFAST, "compose", "-f", str(tmp_path / "compose.yaml"))
    lab.run(*compose, "up", "--wait", "--bind-mounts=copy", timeout_s=300)

    def shell(service: str, script: str) -> str:
        return lab.attempt(*compose, "exec", "-T", service, "sh", "-c", script).stdout

    (pod,) = lab.items("pods")
    assert not [each for each in pod["spec"]["initContainers"] if "compose" in each["name"]]
    script = "cat /small/hook /seed/settings; stat -c '%a %u:%g' /small /seed/settings"
    assert shell("web", f"{script}; ls -A /small/; ls -A /escape/; ls -A /large/").splitlines() == [
        *("from the image", "from the project", "1757 0:0", "644 1500:1600", "hook", "page")
    ]

    assert shell("guest", "ls -A /small") == "page\n"
    (page,) = (p for p in lab.data_dir.glob("**/pvc-*/page") if not p.with_name("hook").exists())
    page.unlink()
    for pid in lab.processes_of(pod["metadata"]["uid"], b"9999"):
        os.kill(pid, signal.SIGKILL)
    until(
        lambda: lab.items("pods")[0]["status"]["containerStatuses"][0]["restartCount"],
        "a restart",
        120,
        1,
    )
    until(lambda: shell("guest", "ls -A /small; echo done") == "done\n", "an empty volume", 60, 1)
    lab.run(*compose, "down", "-v", timeout_s=300)


@pytest.mark.parametrize("is_killed", [False, True])
def test_pods_of_two_nodes_fill_a_volume_once(lab: Cluster, tmp_path: Path, is_killed: bool):
    name, size = "killed" if is_killed else "shared", {"storage": "1Gi"}
    access = {"accessModes": ["ReadWriteMany"], "storageClassName": name}
    specs = {
        ("PersistentVolume", name): access
        | {"capacity": size, "hostPath": {"path": str(tmp_path)}},
        ("PersistentVolumeClaim", name): access | {"resources": {"requests": size}},
    }
    script = "ls -A /large | wc -l; cat /large/* | wc -l; stat -c %i /large/0; echo done; sleep 999"
    mounts = [{"name": "data", "mountPath": "/large"}]
    container = {"name": "main", "image": IMAGE, "command": ["sh", "-c", script]}
    pods = [f"{name}-{number}" for number in range(3)]
    for pod, node in zip(pods, ("node-1", "node-2", "node-2"), strict=True):
        specs["Pod", pod] = {
            "nodeName": node,
            "terminationGracePeriodSeconds": 1,
            "containers": [container | {"volumeMounts": mounts}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
        }
    request = {FILL_VOLUMES + "main": "/large=image"}
    items = [
        {
            "apiVersion": "v1",
            "kind": kind,
            "metadata": {"name": each, "annotations": request if kind == "Pod" else {}},
            "spec": spec,
        }
        for (kind, each), spec in specs.items()
    ]
    agents = lab.pids("holdfast.node")
    lab.run(HOLDFAST, "apply", "-f", "-", stdin="\n---\n".join(map(json.dumps, items)))
    if is_killed:
        until((tmp_path / fills.STAGE / "draft").exists, "the copy", 120, 0.005)
        for pid in agents:
            os.kill(pid, signal.SIGKILL)
        assert (len(agents), (tmp_path / fills.STAGE / "draft").exists()) == (2, True)

    outputs = [output_of(lab, pod) for pod in pods]
    assert outputs == [[str(FILES), str(FILES), str((tmp_path / "0").stat().st_ino)]] * 3
    assert "fill.source" not in Path("/proc/self/mounts").read_text()
    lab.holdfast("delete", "pod", *pods)
