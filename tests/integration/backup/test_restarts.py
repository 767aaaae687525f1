"""Test `holdfast up` on a data directory that was restored or edited while the cluster was down.

`lab` is the test cluster, and `lab.holdfast(...)` runs the CLI against it. `lab.refused(...)` runs
a command that must fail, and returns its error message.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from tests.support.cluster import cluster, started_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]
HOLLOW = ("--runtime", "hollow", "--nodes", "1")


def test_a_restore_never_runs_beside_the_old_control_nodes(tmp_path: Path) -> None:
    """`restore` and `up` fail while the directory holds data of the old cluster's other members."""
    with cluster() as lab:
        data, backup = lab.data_dir, str(tmp_path / "cluster.backup")
        lab.holdfast("up", "--detach", "--control", "3", *HOLLOW)
        lab.holdfast("backup", "save", backup)
        lab.holdfast("down")
        (data / "control").rename(data.parent / "old")
        restore = ("backup", "restore", backup, "--data-dir", str(data))
        assert "control-2" in lab.refused(*restore)
        assert "would start a second cluster" in lab.refused("up", "--detach")

        for name in ("control-2", "control-3"):
            (data / name).rename(data.parent / name)
        restored = lab.holdfast(*restore)
        (data.parent / "control-2").rename(data / "control-2")
        assert "holds a different cluster" in lab.refused("up", "--detach")

        (data / "control-2").rename(data.parent / "control-2")
        output = lab.holdfast("up", "--detach")
        assert "control-3 votes" in output
        lab.holdfast("run", "after", "--image=web")
        lab.holdfast("wait", "pod/after", "--for=condition=Ready", "--timeout=60s")
        (endpoints_file,) = (data / "nodes").glob("**/node-0/endpoints.json")
        assert f"became {json.loads(endpoints_file.read_text())['clusterID']}" in restored


def test_changes_to_the_admin_kubeconfig_survive_a_restart() -> None:
    with started_cluster(*HOLLOW) as lab:
        lab.holdfast("config", "set-context", "--current", "--namespace=shop")
        lab.holdfast("down")
        path = lab.data_dir / "admin.kubeconfig"
        before = yaml.safe_load(path.read_text())
        before["clusters"].append({"name": "other", "cluster": {"server": "https://127.0.0.1:1"}})
        before["users"].append({"name": "dev", "user": {"token": "none"}})
        before["contexts"].append({"name": "dev", "context": {"cluster": "other", "user": "dev"}})
        before["current-context"] = "dev"
        path.write_text(yaml.safe_dump(before))
        lab.holdfast("up", "--detach")
        after = yaml.safe_load(path.read_text())
        assert after["users"].pop(0) != before["users"].pop(0), "the certificate is renewed"
        assert after == before
