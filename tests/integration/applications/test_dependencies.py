"""Test on real containers that dependencies order the start, and `holdfast down` across nodes."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster import started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]


def _workload(kind: str, name: str, directory: Path, node: str, needs: str) -> dict[str, Any]:
    """Return a workload whose pod logs when it starts, gets SIGTERM and ends."""
    script = f"echo start-{name} >> /d/log; sleep 1; "
    if kind == "Job":
        script += f"echo end-{name} >> /d/log"
    else:
        on_term = f"echo term-{name} >> /d/log; sleep 1; echo end-{name} >> /d/log; exit"
        script += f'trap "{on_term}" TERM; echo > /d/{name}; sleep 999 & wait'
    container = {
        "name": "c",
        "image": "localhost/holdfast-demo:1",
        "command": ["sh", "-c", script],
        "volumeMounts": [{"name": "d", "mountPath": "/d"}],
    }
    pod_spec = {
        "nodeName": node,
        "restartPolicy": "Never" if kind == "Job" else "Always",
        "containers": [container],
        "volumes": [{"name": "d", "hostPath": {"path": str(directory)}}],
    }
    spec: dict[str, Any] = {"template": {"metadata": {"labels": {"app": name}}, "spec": pod_spec}}
    if kind != "Job":
        spec["selector"] = {"matchLabels": {"app": name}}
        probe = {"command": ["sh", "-c", f"test -f /d/{name} -a ! -f /d/hold"]}
        container["readinessProbe"] = {"exec": probe, "periodSeconds": 1, "timeoutSeconds": 30}
    return {
        "apiVersion": "batch/v1" if kind == "Job" else "apps/v1",
        "kind": kind,
        "metadata": {"name": name, "annotations": {"holdfast.dev/depends-on": needs}},
        "spec": spec,
    }


def test_pods_start_in_order_and_stop_in_reverse(tmp_path: Path) -> None:
    service = {"selector": {"app": "db"}, "ports": [{"port": 80}]}
    items = [
        _workload("Deployment", "web", tmp_path, "node-1", "deployment/api"),
        _workload("Deployment", "api", tmp_path, "node-2", "service/db, job/migrate"),
        _workload("Job", "migrate", tmp_path, "node-2", "service/db"),
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"}, "spec": service},
        _workload("StatefulSet", "db", tmp_path, "node-1", ""),
    ]
    with started_cluster("--nodes", "2") as lab:
        manifests = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
        lab.apply(manifests)
        for workload in ("statefulset/db", "deployment/api", "deployment/web"):
            lab.holdfast("rollout", "status", workload)
        lab.holdfast("down")
        log = tmp_path / "log"
        assert log.read_text().split() == [
            *("start-db", "start-migrate", "end-migrate", "start-api", "start-web"),
            *("term-web", "end-web", "term-api", "end-api", "term-db", "end-db"),
        ]
        # The second start is like one after a power cut, because the statuses still say "ready".
        for _ in range(2):
            for name in ("log", "db", "api", "web"):
                (tmp_path / name).unlink()
            (tmp_path / "hold").touch()
            lab.holdfast("up", "--detach")
            until(lambda: "Waiting for service/db" in lab.holdfast("why", "deploy/api"), "the wait")
            (tmp_path / "hold").unlink()
            until((tmp_path / "web").exists, "the start of web")
            assert log.read_text().split() == ["start-db", "start-api", "start-web"]
            until(lambda: "no problems" in lab.holdfast("why", "deploy/web"), "a healthy web")
            lab.holdfast("down", "--grace-period=0")
