"""Test `holdfast check` against a remote cluster, as a preflight check, and with invalid flags.

A cluster's `refused` runs a command that must fail, and returns the error message.
"""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from holdfast.cli.checks.collectors.cluster import STATUS_TIMEOUT_S
from holdfast.cli.checks.collectors.machine import TOOLS
from holdfast.cli.checks.table import check_registry
from tests.support.hollow_cluster import HollowCluster, hollow_cluster

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[HollowCluster]:
    """Start a cluster without the broken objects that other modules leave in theirs."""
    with hollow_cluster(tmp_path_factory.mktemp("cluster")) as instance:
        yield instance


def _results(text: str) -> dict[str, str]:
    """Return each check's result by the check's name, from the output of `check -o json`."""
    return {check["check"]: check["result"] for check in json.loads(text)["checks"]}


def test_remote_cluster(shared_cluster: HollowCluster, tmp_path: Path) -> None:
    """The data directory is empty, so only the kubeconfig leads to the cluster."""
    results = _results(shared_cluster.run("check", "--data-dir", str(tmp_path), "-o", "json"))
    assert set(results.values()) == {"ok"}, results
    assert {
        "control nodes",
        "nodes",
        "clocks",
        "versions",
        "certificates",
        "files",
    } <= results.keys()
    assert shared_cluster.run("check", "--data-dir", str(tmp_path)).endswith("\nall is well\n")


def test_problems_are_reported_with_their_remedies(
    shared_cluster: HollowCluster, tmp_path: Path
) -> None:
    kubeconfig = tmp_path / "open.kubeconfig"
    kubeconfig.write_bytes(shared_cluster.kubeconfig.read_bytes())
    kubeconfig.chmod(0o644)
    flags = ("--kubeconfig", str(kubeconfig), "--data-dir", str(tmp_path))
    shared_cluster.run("cordon", "node-1")
    token = shared_cluster.run("token", "create", "--ttl", "720h", "--description", "long")
    identifier = next(
        line.split()[0]
        for line in shared_cluster.run("token", "list").splitlines()
        if "long" in line
    )
    try:
        result = shared_cluster.attempt("check", *flags)
    finally:
        shared_cluster.run("uncordon", "node-1")
        shared_cluster.run("token", "revoke", identifier)
    assert result.code == 1
    assert f"→ `chmod 0600 {kubeconfig}`" in result.out
    assert "→ `holdfast uncordon node-1`" in result.out
    assert f"→ `holdfast token revoke {identifier}`" in result.out
    assert token.strip() not in result.out
    assert result.lines[-1] == "1 failure, 2 warnings"


def test_latest_backup_is_reported(shared_cluster: HollowCluster, tmp_path: Path) -> None:
    shared_cluster.run("backup", "save", str(tmp_path / "one.backup"))
    tree = yaml.safe_load(shared_cluster.run("check", "--data-dir", str(tmp_path), "-o", "yaml"))
    (backup_check,) = (check for check in tree["checks"] if check["check"] == "backup")
    assert backup_check["found"].startswith("the newest is ")


def test_a_backup_file_does_not_count_for_data(
    shared_cluster: HollowCluster, tmp_path: Path
) -> None:
    def result() -> str:
        checks = shared_cluster.run("check", "--data-dir", str(tmp_path), "-o", "json")
        return _results(checks)["backup"]

    volume = {"name": "data", "hostPath": {"path": "/srv/db"}}
    change = json.dumps({"spec": {"template": {"spec": {"volumes": [volume]}}}})
    shared_cluster.run("create", "deployment", "db", "--image=db", "--replicas=0")
    try:
        shared_cluster.run("patch", "deployment/db", "-p", change)
        shared_cluster.run("backup", "save", str(tmp_path / "one.backup"))
        assert result() == "warning"
    finally:
        shared_cluster.run("delete", "deployment/db")
    assert result() == "ok"


def test_preflight_check_reports_a_port_in_use(shared_cluster: HollowCluster) -> None:
    flags = ("--before", "control", "--data-dir", "/nowhere")
    result = shared_cluster.attempt("check", *flags, "--port", str(shared_cluster.port))
    assert result.code == 1
    assert f"port already in use on this machine ({shared_cluster.port}" in result.out
    assert "control nodes" not in result.out


def test_a_cluster_that_cannot_be_reached(shared_cluster: HollowCluster, tmp_path: Path) -> None:
    tree = yaml.safe_load(shared_cluster.kubeconfig.read_text())
    tree["clusters"][0]["cluster"]["extensions"][0]["extension"]["endpoints"] = ["127.0.0.1:1"]
    kubeconfig = tmp_path / "lost.kubeconfig"
    kubeconfig.touch(0o600)
    kubeconfig.write_text(yaml.safe_dump(tree))
    result = shared_cluster.attempt(
        "check", "--kubeconfig", str(kubeconfig), "--data-dir", str(tmp_path)
    )
    assert result.code == 1
    assert "cannot reach the control node at 127.0.0.1:1" in result.out
    assert "→ check that `holdfast control` is running" in result.out


def test_invalid_flags_are_rejected(shared_cluster: HollowCluster, tmp_path: Path) -> None:
    assert "--port" in shared_cluster.refused("check", "--port", "7000", code=2)
    assert "'pod'" in shared_cluster.refused("check", "--before", "pod", code=2)
    stderr = shared_cluster.refused("check", "--kubeconfig", str(tmp_path / "none"))
    assert str(tmp_path / "none") in stderr
    stderr = shared_cluster.refused("check", "--before", "node", "--pod-cidr", "nonsense")
    assert "--pod-cidr must be a range" in stderr


def test_the_tools_are_those_that_bin_holdfast_installs() -> None:
    installed = {pair.partition(":")[2] for pair in (ROOT / "bin/packages").read_text().split()}
    # libnftables1 has no program, and netproxy works without it in iptables mode.
    assert {tool.package for tool in TOOLS.values()} == installed - {"libnftables1"}


def test_node_check_is_skipped_for_a_user_who_may_not_list_nodes(
    shared_cluster: HollowCluster, tmp_path: Path
) -> None:
    team = shared_cluster.inside("check-team")
    team.run("create", "serviceaccount", "developer")
    binding = {
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "RoleBinding",
        "metadata": {"name": "developer"},
        "roleRef": {"kind": "ClusterRole", "name": "edit"},
        "subjects": [{"kind": "ServiceAccount", "name": "developer"}],
    }
    team.run("apply", "-f", "-", stdin=json.dumps(binding))
    tree = yaml.safe_load(team.kubeconfig.read_text())
    tree["users"][0]["user"] = {"token": team.run("create", "token", "developer").strip()}
    kubeconfig = tmp_path / "developer.kubeconfig"
    kubeconfig.touch(0o600)
    kubeconfig.write_text(yaml.safe_dump(tree))
    flags = ("--kubeconfig", str(kubeconfig), "--data-dir", str(tmp_path))
    results = _results(shared_cluster.run("check", *flags, "-o", "json"))
    assert (results["control nodes"], results["nodes"]) == ("ok", "skipped")
    assert "all is well" not in shared_cluster.run("check", *flags)


def test_check_sees_what_the_impersonated_user_would(
    shared_cluster: HollowCluster, tmp_path: Path
) -> None:
    results = _results(
        shared_cluster.run("check", "--as=jane", "--data-dir", str(tmp_path), "-o", "json")
    )
    assert [results[name] for name in ("control nodes", "nodes", "pods")] == [
        "ok",
        *["skipped"] * 2,
    ]


def test_a_busy_machine_does_not_fail_a_working_control_node(
    shared_cluster: HollowCluster, tmp_path: Path
) -> None:
    async def starve_the_others(_scope: object) -> None:
        for _ in range(3):
            time.sleep(STATUS_TIMEOUT_S + 0.1)  # noqa: ASYNC251
            await asyncio.sleep(0.001)

    check_registry().collectors[object] = starve_the_others
    try:
        result = shared_cluster.attempt("check", "--data-dir", str(tmp_path), "-o", "json")
    finally:
        del check_registry().collectors[object]
    assert _results(result.out)["control nodes"] == "ok"
