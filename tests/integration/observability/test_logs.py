"""Search the logs of real containers on two nodes."""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.cli.cluster.settings import LocalClusterSettings
from tests.support.cluster import HOLDFAST, Cluster, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

LONG_LINE = "0" * 40_000 + "end"
"""Long enough for containerd to split it."""
WORKLOAD = """
apiVersion: v1
kind: Namespace
metadata: {name: NAMESPACE}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: NAMESPACE}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: NAMESPACE}
spec:
  replicas: 2
  revisionHistoryLimit: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        command: [sh, -c]
        args:
        - |
          trap 'echo Goodbye; exit' TERM
          printf '%040000dend\\n' 0; echo hello; touch /ready
          while :; do sleep 1 & wait; done
        readinessProbe: {exec: {command: [ls, /ready]}, periodSeconds: 1}
"""
ROLE = """
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: one-pod, namespace: limited}
rules: [{apiGroups: [""], resources: [pods/log], resourceNames: [POD], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: one-pod, namespace: limited}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: one-pod}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: dev}]
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Cluster]:
    with started_cluster("--nodes", "2") as new_cluster:
        yield new_cluster


def pod_names(lab: Cluster, namespace: str) -> set[str]:
    listing = lab.get("pods", "-n", namespace)
    return {pod["metadata"]["name"] for pod in listing["items"]}


def deploy(lab: Cluster, namespace: str) -> set[str]:
    lab.apply(WORKLOAD.replace("NAMESPACE", namespace))
    lab.holdfast("rollout", "status", "deploy/web", "-n", namespace, "--timeout=120s")
    return pod_names(lab, namespace)


def search(lab: Cluster, namespace: str, *arguments: str) -> list[str]:
    return lab.holdfast("logs", "-n", namespace, *arguments).splitlines()


def lines(pods: set[str], text: str) -> list[str]:
    return sorted(f"[pod/{pod}/main] {text}" for pod in pods)


def test_logs_are_followed_and_found_across_a_rollout(lab: Cluster, tmp_path: Path) -> None:
    old_pods, followed = deploy(lab, "shop"), tmp_path / "followed"
    command = [HOLDFAST, "logs", "-n", "shop", "deploy/web", "-f", "--grep", "^(hello|Goodbye)$"]
    with (
        followed.open("w") as output,
        subprocess.Popen(
            [*lab.home.entering, *command], stdout=output, env=lab.environment
        ) as follower,
    ):
        try:
            until(lambda: followed.read_text().count("hello") == 2, "the history")
            lab.holdfast("rollout", "restart", "deploy/web", "-n", "shop")
            until(lambda: followed.read_text().count("\n") >= 6, "the lines of the rollout")
            until(lambda: not old_pods & pod_names(lab, "shop"), "the old pods are deleted")
        finally:
            follower.terminate()
    all_pods = old_pods | pod_names(lab, "shop")
    goodbyes = lines(old_pods, "Goodbye")
    expected = sorted(lines(all_pods, "hello") + goodbyes)
    assert sorted(followed.read_text().splitlines()) == expected

    nodes = LocalClusterSettings(lab.data_dir).node_dir("node-1").parent
    until(lambda: len(list(nodes.glob("*/log-archive/shop_*/*/*.zst"))) == 2, "compression")
    for selection in (["deploy/web"], ["service/web"], ["-l", "app=web"], []):
        options = "--since", "2h", "-i", "--grep", "goodbye"
        assert sorted(search(lab, "shop", *selection, *options)) == goodbyes
    assert sorted(search(lab, "shop", "--grep", "^0+end$")) == lines(all_pods, LONG_LINE)
    everything = search(lab, "shop", "--search", "--timestamps")
    times = [line.split()[1] for line in everything]
    assert len(times) == 10 and times == sorted(times)
    assert search(lab, "shop", "--search", "--timestamps", "--tail=3") == everything[-3:]
    deleted = min(old_pods)
    assert search(lab, "shop", deleted, "--search", "--tail=1") == goodbyes[:1]
    assert "add --search" in lab.refused("logs", "-n", "shop", deleted)
    assert search(lab, "shop", "deploy/web", "--since", "2h") == [LONG_LINE, "hello"]


def test_following_continues_after_the_leader_is_killed(lab: Cluster, tmp_path: Path) -> None:
    old_pods, followed = deploy(lab, "resumed"), tmp_path / "followed"
    command = [HOLDFAST, "logs", "-n", "resumed", "deploy/web", "-f", "--grep", "^hello$"]
    with (
        followed.open("w") as output,
        subprocess.Popen(
            [*lab.home.entering, *command], stdout=output, env=lab.environment
        ) as follower,
    ):
        try:
            until(lambda: followed.read_text().count("hello") == 2, "the history")
            [leader] = lab.pids("holdfast.control")
            os.kill(leader, signal.SIGKILL)
            scale = HOLDFAST, "scale", "deploy/web", "-n", "resumed", "--replicas=3"
            until(lambda: lab.attempt(*scale).returncode == 0, "the control node's restart")
            until(lambda: followed.read_text().count("\n") >= 3, "the new pod's line")
        finally:
            follower.terminate()
    all_pods = old_pods | pod_names(lab, "resumed")
    assert sorted(followed.read_text().splitlines()) == lines(all_pods, "hello")
    everything = HOLDFAST, "logs", "-n", "resumed", "--search"
    until(lambda: not lab.attempt(*everything).stderr, "both nodes are connected again")


def test_logs_reach_only_those_who_may_read_them(lab: Cluster) -> None:
    pod = min(deploy(lab, "limited"))
    lab.apply(ROLE.replace("POD", pod))
    as_dev = "--as", "dev", "--grep", "hello"
    until(lambda: search(lab, "limited", pod, *as_dev) == lines({pod}, "hello"), "the pod's line")
    for selection in ([], ["deploy/web"], [pod, "-n", "default"]):
        assert "forbidden" in lab.refused("logs", "-n", "limited", *selection, *as_dev)

    lab.holdfast("delete", "namespace", "limited")
    new_pods = deploy(lab, "limited")
    expected = lines(new_pods, "hello")
    until(lambda: sorted(search(lab, "limited", "--grep", "hello")) == expected, "only new lines")


def test_mistakes_get_a_sentence(lab: Cluster) -> None:
    assert "not a valid RE2 expression" in lab.refused("logs", "--grep", "(")
    assert "not found" in lab.refused("logs", "deploy/typo", "--search")
    assert "resource must be" in lab.refused("logs", "configmap/settings", "--search")


def test_a_node_that_does_not_answer_is_named(lab: Cluster) -> None:
    lab.apply("{apiVersion: v1, kind: Node, metadata: {name: absent}}")
    result = lab.attempt(HOLDFAST, "logs", "--search")
    lab.holdfast("delete", "node", "absent")
    assert result.returncode == 1
    assert 'Warning: node "absent" is not connected\n' in result.stderr
