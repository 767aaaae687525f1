"""Test scheduling, networking and node failures with three real nodes on one machine.

`local_cluster` is the test cluster, and `local_cluster.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import contextlib
import os
import signal
from collections import Counter
from collections.abc import Iterator
from typing import Any

import psutil
import pytest

from holdfast.cli.cluster import network
from holdfast.cli.cluster.settings import LocalClusterSettings
from tests.machines.light.services import wait_for_backends
from tests.machines.namespaces import ROOT, Namespace
from tests.support.cluster import Cluster, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def local_cluster() -> Iterator[Cluster]:
    with started_cluster("--nodes", "3") as new_cluster:
        new_cluster.holdfast("apply", "-f", str(ROOT / "examples/web.yaml"))
        new_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=60s")
        yield new_cluster


def pods(local_cluster: Cluster) -> list[dict[str, Any]]:
    """Return the replicas, without those that were replaced and are still terminating."""
    items: list[dict[str, Any]] = local_cluster.items("pods", "-l", "app=web")
    return [pod for pod in items if not pod["metadata"].get("deletionTimestamp")]


def node_namespaces(local_cluster: Cluster) -> list[Namespace]:
    """Return the network namespaces of the three nodes."""
    settings = LocalClusterSettings(local_cluster.data_dir)
    return [
        Namespace(network.namespace_name(settings, node).removesuffix(f"-{node}"), node)
        for node in ("node-1", "node-2", "node-3")
    ]


def has_three_ready_pods(local_cluster: Cluster, excluded_node: str = "") -> bool:
    """Return whether all three replicas are ready, none of them on `excluded_node`."""
    replicas = pods(local_cluster)
    return len(replicas) == 3 and all(
        is_ready(pod) and pod["spec"]["nodeName"] != excluded_node for pod in replicas
    )


def is_ready(pod: dict[str, Any]) -> bool:
    return any(
        (condition["type"], condition["status"]) == ("Ready", "True")
        for condition in pod["status"].get("conditions", ())
    )


@pytest.fixture(autouse=True)
def _settled(local_cluster: Cluster) -> None:
    """Wait for the replicas. An earlier test may have made a node lose one."""
    until(lambda: has_three_ready_pods(local_cluster), "three ready pods")


@contextlib.contextmanager
def cut_off(local_cluster: Cluster, node: str) -> Iterator[None]:
    """Take a node's link down during the block. Afterwards, wait until the node is Ready again."""
    namespace = network.namespace_name(LocalClusterSettings(local_cluster.data_dir), node)
    local_cluster.run("ip", "-n", namespace, "link", "set", "eth0", "down")
    try:
        yield
    finally:
        local_cluster.run("ip", "-n", namespace, "link", "set", "eth0", "up")
        local_cluster.run("ip", "-n", namespace, "route", "replace", "default", "via", "10.89.0.1")
    local_cluster.holdfast("wait", "--for=condition=Ready", f"node/{node}", "--timeout=60s")


def test_the_pods_are_spread_over_all_nodes(local_cluster: Cluster) -> None:
    for replicas in (6, 3):
        # Start from zero, because scale-down does not test placement.
        local_cluster.holdfast("scale", "deployment/web", "--replicas=0")
        until(
            lambda: not local_cluster.holdfast("get", "pods", "-l", "app=web", "-o", "name"),
            "no pod",
        )
        local_cluster.holdfast("scale", "deployment/web", f"--replicas={replicas}")
        local_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=60s")
        local_cluster.holdfast("wait", "--for=jsonpath={.status.replicas}=" + str(replicas),
                      "deployment/web", "--timeout=60s")  # fmt: skip
        counts = Counter(pod["spec"]["nodeName"] for pod in pods(local_cluster))
        assert counts == dict.fromkeys(("node-1", "node-2", "node-3"), replicas // 3)
    until(lambda: len(pods(local_cluster)) == 3, "three pods")


def test_every_pod_reaches_every_pod_and_the_service(local_cluster: Cluster) -> None:
    wait_for_backends(local_cluster, "web", node_namespaces(local_cluster))
    addresses = {pod["status"]["podIP"]: pod["metadata"]["name"] for pod in pods(local_cluster)}
    for name in addresses.values():
        for address, expected_name in addresses.items():
            fetch = ("wget", "-qO-", "-T", "20", f"http://{address}:8080/")
            assert local_cluster.holdfast("exec", name, "--", *fetch).strip() == expected_name
        fetch = ("wget", "-qO-", "-T", "20", "http://web.default.svc.cluster.local/")
        assert "web-" in local_cluster.holdfast("exec", name, "--", *fetch)


def test_the_host_reaches_pods_and_the_service(local_cluster: Cluster) -> None:
    """The client runs on the machine that hosts the nodes, outside any pod."""
    url = wait_for_backends(local_cluster, "web")
    responses = {local_cluster.run("curl", "-sf", "-m", "20", url).strip() for _ in range(40)}
    assert len(responses) == 3


def test_a_node_port_answers_on_every_node(local_cluster: Cluster) -> None:
    local_cluster.holdfast("expose", "deployment/web", "--name=web-port", "--type=NodePort",
        "--port=80",
                  "--target-port=8080")  # fmt: skip
    port = local_cluster.holdfast(
        "get", "service", "web-port", "-o", "jsonpath={.spec.ports[0].nodePort}"
    )
    for host_number in (11, 12, 13):
        retry = ("--retry", "10", "--retry-all-errors", "--retry-delay", "1")
        url = f"http://10.89.0.{host_number}:{port}/"
        assert "web-" in local_cluster.run("curl", "-sf", "-m", "20", *retry, url)


def test_pods_of_a_dead_node_are_replaced(local_cluster: Cluster) -> None:
    """The node's link goes down, so no connection is closed cleanly."""
    victim = pods(local_cluster)[0]["spec"]["nodeName"]
    timeout = ("--timeout=90s",)
    with cut_off(local_cluster, victim):
        local_cluster.holdfast("wait", "--for=condition=Ready=Unknown", f"node/{victim}", *timeout)
        until(lambda: has_three_ready_pods(local_cluster, victim), "replacements on other nodes")
        local_cluster.holdfast("rollout", "status", "deployment/web", *timeout)
        url = wait_for_backends(local_cluster, "web")
        for _ in range(10):
            local_cluster.run("curl", "-sf", "-m", "20", url)


def test_a_killed_agent_adopts_its_containers_on_restart(local_cluster: Cluster) -> None:
    def containers() -> dict[str, str]:
        return {
            pod["metadata"]["name"]: pod["status"]["containerStatuses"][0]["containerID"]
            for pod in pods(local_cluster)
        }

    before, agents = containers(), set(local_cluster.pids("holdfast.node"))
    os.kill(min(agents), signal.SIGKILL)
    until(lambda: len(set(local_cluster.pids("holdfast.node")) - agents) == 1, "a new agent")
    for node in ("node-1", "node-2", "node-3"):
        local_cluster.holdfast("wait", "--for=condition=Ready", f"node/{node}", "--timeout=90s")
    assert containers() == before


STATEFUL_WORKLOADS = """
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {selector: {app: db}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db, precious: "yes"}}
    spec:
      nodeName: node-2
      terminationGracePeriodSeconds: 1
      containers: [{name: c, image: "localhost/holdfast-demo:1", command: [httpd, -f, -p, "8080"]}]
---
apiVersion: batch/v1
kind: Job
metadata: {name: once}
spec:
  backoffLimit: 0
  template:
    metadata: {labels: {precious: "yes"}}
    spec:
      nodeName: node-2
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers: [{name: c, image: "localhost/holdfast-demo:1", command: [sleep, "3600"]}]
"""


def test_paused_agent_affects_no_pod_or_traffic(local_cluster: Cluster) -> None:
    def running() -> set[str]:
        """Return the container IDs of the ready pods from STATEFUL_WORKLOADS."""
        pods = local_cluster.items("pods", "-l", "precious")
        return {
            pod["status"]["containerStatuses"][0]["containerID"]
            for pod in pods
            if not pod["metadata"].get("deletionTimestamp") and is_ready(pod)
        }

    def is_lost() -> bool:
        """Return whether node-2 has the NoExecute taint that an unreachable node gets."""
        return "NoExecute" in local_cluster.holdfast(
            "get", "node/node-2", "-o", "jsonpath={.spec.taints}"
        )

    local_cluster.apply(STATEFUL_WORKLOADS)
    local_cluster.holdfast("rollout", "status", "statefulset/db", "--timeout=60s")
    until(lambda: len(running()) == 2, "both pods to be ready")
    before = running()
    (agent,) = (
        pid
        for pid in local_cluster.pids("holdfast.node")
        if "node-2" in psutil.Process(pid).cmdline()
    )
    os.kill(agent, signal.SIGSTOP)
    try:
        until(is_lost, "the node to be lost")
        assert running() == before, "other nodes still reach the pods, so they stay Ready"
    finally:
        os.kill(agent, signal.SIGCONT)
    local_cluster.holdfast("wait", "--for=condition=Ready", "node/node-2", "--timeout=60s")
    local_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=60s")
    assert running() == before
    assert "Failed" not in local_cluster.holdfast("get", "job/once")
    local_cluster.holdfast("delete", "-f", "-", stdin=STATEFUL_WORKLOADS)


FENCED = """
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: fenced}
spec:
  selector: {matchLabels: {app: fenced}}
  template:
    metadata: {labels: {app: fenced}, annotations: {holdfast.dev/self-fencing: "true"}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: c, image: "localhost/holdfast-demo:1", command: [sleep, "3600"]}]
"""


def test_a_self_fencing_pod_has_stopped_before_it_is_replaced(local_cluster: Cluster) -> None:
    """A self-fencing pod is stopped by its own node when that node's lease expires.

    The lease-over taint marks that this has happened. The pod's process (`sleep 3600`) ignores
    SIGTERM, as PID 1 does if it has no handler.
    """

    def pod_field(field: str) -> str:
        return local_cluster.holdfast(
            "get", "pods", "-l", "app=fenced", "-o", f"jsonpath={{.items[*].{field}}}"
        )

    local_cluster.apply(FENCED)
    local_cluster.holdfast("rollout", "status", "statefulset/fenced", "--timeout=60s")
    uid, node = pod_field("metadata.uid"), pod_field("spec.nodeName")
    until(lambda: local_cluster.processes_of(uid, b"3600"), "the pod's process")
    lease_over = '--for=jsonpath={.spec.taints[?(@.key=="holdfast.dev/lease-over")].key}'
    with cut_off(local_cluster, node):
        local_cluster.holdfast(
            "wait", "--for=condition=Ready=Unknown", f"node/{node}", "--timeout=90s"
        )
        local_cluster.holdfast("wait", lease_over, f"node/{node}", "--timeout=60s")
        assert not local_cluster.processes_of(uid, b"3600")
        until(lambda: pod_field("metadata.uid") not in ("", uid), "a new pod")
        local_cluster.holdfast("rollout", "status", "statefulset/fenced", "--timeout=60s")
        assert pod_field("spec.nodeName") != node
    local_cluster.holdfast("delete", "-f", "-", stdin=FENCED)
