"""Test that `holdfast check` passes on a default cluster and detects each injected problem.

`local_cluster` is the test cluster, and `local_cluster.holdfast(...)` runs the CLI against it. In
the JSON output, each check has its name (`check`), a `result`, what it observed (`found`) and a
suggested `fix`.
"""

from __future__ import annotations

import json
import os
import random
import re
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import kubeconfig
from holdfast.control.access.ca import CertificateLifetimes, open_ca
from tests.support.cluster import HOLDFAST, Cluster, started_cluster
from tests.support.waiting import UNTIL_S, until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

DAY_S = 86400.0


@pytest.fixture(scope="module")
def local_cluster() -> Iterator[Cluster]:
    with started_cluster() as lab:
        yield lab


def check(local_cluster: Cluster, *flags: str) -> tuple[int, list[dict[str, Any]]]:
    """Return the exit code and the checks that did not pass.

    Disk speed is ignored: the host may be busy.
    """
    result = local_cluster.attempt(HOLDFAST, "check", "-o", "json", *flags)
    assert result.stdout, result.stderr
    checks = json.loads(result.stdout)["checks"]
    assert len(checks) > 10
    return result.returncode, [
        entry for entry in checks if entry["result"] != "ok" and entry["check"] != "disk speed"
    ]


def wait_until_checks_pass(local_cluster: Cluster) -> None:
    """Wait until every check passes. The cluster may still be recovering from an earlier test."""
    deadline = time.monotonic() + UNTIL_S
    while (outcome := check(local_cluster)) != (0, []):
        assert time.monotonic() < deadline, outcome


def wait_for_failed_check(local_cluster: Cluster, check_name: str, text: str, fix: str) -> str:
    """Wait until the named check fails with this text. Return its advice, which must have `fix`."""
    deadline = time.monotonic() + UNTIL_S
    while True:
        code, problems = check(local_cluster)
        if any(problem["check"] == check_name and text in problem["found"] for problem in problems):
            break
        assert time.monotonic() < deadline, f"{text!r} is not in {problems}"
    assert code == 1, problems
    (failure,) = (
        problem
        for problem in problems
        if problem["check"] == check_name and text in problem["found"]
    )
    assert fix in failure["fix"], failure
    return failure["fix"]


@contextmanager
def frozen(pid: int) -> Iterator[None]:
    """Suspend a process. It still exists, so the supervisor does not restart it."""
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def pid_of(local_cluster: Cluster, program: str, name: str) -> int:
    """Return the ID of this cluster's process with the given `--name`."""
    for pid in local_cluster.pids(program):
        if f"\0--name\0{name}\0" in Path(f"/proc/{pid}/cmdline").read_text():
            return pid
    raise AssertionError(f"{name} does not run")


def test_a_default_cluster_passes(local_cluster: Cluster) -> None:
    wait_until_checks_pass(local_cluster)


def test_a_key_readable_by_others_is_reported(local_cluster: Cluster) -> None:
    key = local_cluster.data_dir / "control/authority/ca.key"
    key.chmod(0o644)
    try:
        wait_for_failed_check(local_cluster, "files", f"others may read {key}", f"chmod 0600 {key}")
    finally:
        key.chmod(0o600)


def test_certificate_close_to_expiry(local_cluster: Cluster) -> None:
    rng, lifetimes = random.SystemRandom(), CertificateLifetimes(admin_s=5 * DAY_S)
    ca = open_ca(local_cluster.data_dir / "control", time.time, rng, lifetimes)
    addresses = kubeconfig.load((local_cluster.data_dir / "admin.kubeconfig",)).addresses
    path = local_cluster.data_dir / "short.kubeconfig"
    kubeconfig.write(path, kubeconfig.ours(ca.admin(addresses), "https://127.0.0.1:6443"))
    deadline = time.monotonic() + UNTIL_S
    while len((outcome := check(local_cluster, "--kubeconfig", str(path)))[1]) > 1:
        assert time.monotonic() < deadline, outcome
    code, (problem,) = outcome
    assert (code, problem["check"], problem["result"]) == (0, "certificates", "warning")
    assert f"{path} expires in 4d23h" in problem["found"]
    assert "holdfast certificate renew" in problem["fix"]


def test_missing_packet_rules_are_reported(local_cluster: Cluster) -> None:
    (proxy,) = local_cluster.pids("holdfast.netproxy")
    with frozen(proxy):
        (table,) = re.findall(r"holdfast-services-\d+", local_cluster.run("nft", "list", "tables"))
        local_cluster.run("nft", "flush", "chain", "ip", table, "nat-postrouting")
        wait_for_failed_check(
            local_cluster, "packet rules", "1 of its rules are missing", "netproxy restores them"
        )
    until(
        lambda: f"{table}\n" not in local_cluster.run("nft", "list", "tables"),
        "netproxy replaces the damaged table",
    )


def test_a_node_without_a_route_to_another_nodes_pods(local_cluster: Cluster) -> None:
    far_node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "far"}}
    far_node["spec"] = {"podCIDR": "10.244.200.0/24"}
    local_cluster.run("ip", "route", "add", "blackhole", "10.244.200.0/24")
    local_cluster.holdfast("create", "-f", "-", stdin=json.dumps(far_node))
    try:
        status = {"status": {"addresses": [{"type": "InternalIP", "address": "192.0.2.7"}]}}
        local_cluster.holdfast(
            "patch", "node", "far", "--subresource=status", "-p", json.dumps(status)
        )
        problem = "no route to 10.244.200.0/24"
        wait_for_failed_check(local_cluster, "nodes", problem, "holdfast describe node node-1")
        local_cluster.holdfast("wait", "node/node-1", "--for=condition=NetworkUnavailable=True")
    finally:
        local_cluster.holdfast("delete", "node", "far")
        local_cluster.run("ip", "route", "del", "blackhole", "10.244.200.0/24")
    local_cluster.holdfast("wait", "node/node-1", "--for=condition=NetworkUnavailable=False")


def test_a_stopped_agent_is_reported(local_cluster: Cluster) -> None:
    with frozen(pid_of(local_cluster, "holdfast.node", "node-1")):
        wait_for_failed_check(
            local_cluster, "nodes", "node-1 is not Ready", "holdfast describe node node-1"
        )
    local_cluster.holdfast("wait", "node/node-1", "--for=condition=Ready", "--timeout=60s")


def test_a_cluster_that_is_stopped_and_a_dead_control_node(local_cluster: Cluster) -> None:
    local_cluster.holdfast("down")
    wait_for_failed_check(
        local_cluster, "programs", "is stopped", f"holdfast up --data-dir {local_cluster.data_dir}"
    )
    local_cluster.holdfast("up", "--detach", "--control", "3")
    wait_until_checks_pass(local_cluster)
    with frozen(pid_of(local_cluster, "holdfast.control", "control-2")):
        fix = wait_for_failed_check(
            local_cluster, "control nodes", "control-2 does not answer", "member remove control-2"
        )
        (removal,) = re.findall(r"`holdfast (member remove [^`]+)`", fix)
        local_cluster.holdfast(*removal.split())
        assert "control-2" not in local_cluster.holdfast("member", "list")
        assert not any("control-2 does not" in each["found"] for each in check(local_cluster)[1])
