"""Test autoscaling on the gateway's request rate, `top routes` and access logs, on real pods."""

from __future__ import annotations

import contextlib
import json
import os
import signal
from collections.abc import Iterator

import pytest

from tests.integration.gateway.applications import application, send
from tests.support.cluster import Cluster, cluster, haproxy_pids, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def lab() -> Iterator[Cluster]:
    with cluster() as local, node_address(local):
        local.holdfast("up", "--detach")
        yield local


def deploy(lab: Cluster, name: str, *autoscale_flags: str) -> None:
    lab.apply(application(name))
    lab.holdfast("wait", "--for=create", "-n", "kube-system", "service/holdfast-ingress")
    until(lambda: send(lab, name, 1) == ["200"], f"{name} to be served", 120)
    lab.holdfast("autoscale", f"deployment/{name}", *autoscale_flags)


def replicas(lab: Cluster, name: str) -> int:
    return int(lab.holdfast("get", "deployment", name, "-o", "jsonpath={.spec.replicas}") or 0)


def test_requests_wake_a_workload_from_zero(lab: Cluster) -> None:
    deploy(lab, "sleepy", "--min=0", "--max=2", "--requests-per-second=1000")
    patch = {"spec": {"behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}}}
    lab.holdfast("patch", "hpa", "sleepy", "--type=merge", "-p", json.dumps(patch))
    until(lambda: not lab.holdfast("get", "pods", "-l", "app=sleepy", "-o", "name"), "no pods", 120)
    assert send(lab, "sleepy", 200) == ["200"] * 200
    until(lambda: replicas(lab, "sleepy") == 0, "the workload to be idle again", 120)


def test_load_scales_only_its_own_deployment_and_is_shown(lab: Cluster) -> None:
    for name in ("busy", "quiet"):
        deploy(lab, name, "--max=2", "--requests-per-second=2")
    until(lambda: send(lab, "busy", 30) and replicas(lab, "busy") == 2, "a second pod", 120)
    assert replicas(lab, "quiet") == 1
    rows = [row.split() for row in lab.holdfast("top", "routes", "-A", "-o", "wide").splitlines()]
    assert any(
        row[:3] == ["default", "ingress/busy", "busy"] and row[3].startswith("ReplicaSet/busy-")
        for row in rows
    )
    lines = lab.holdfast("logs", "ingress/busy", "--tail=5", "--timestamps", "--since=1h")
    assert [line.split()[2:4] for line in lines.splitlines()] == [["GET", "busy.example/"]] * 5
    assert "not found" in lab.refused("logs", "ingress/nothing")
    assert "RE2" in lab.refused("logs", "ingress/busy", "--grep=(")
    search = ("logs", "ingress/quiet", "--since=1h", "-i", "--grep= 200 .* pod=QUIET-")
    (found,) = lab.holdfast(*search).splitlines()
    for pid in (*lab.pids("holdfast.gateway"), *haproxy_pids(lab.data_dir)):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    lab.holdfast("delete", "deployment", "quiet")
    until(lambda: lab.holdfast(*search).splitlines() == [found], "the stored line", 120)
