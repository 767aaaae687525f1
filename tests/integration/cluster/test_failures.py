"""Test that killing a cluster process loses no acknowledged write, container or request.

`local_cluster` is the test cluster, and `local_cluster.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import os
import signal
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from tests.machines.light.services import wait_for_backends
from tests.machines.namespaces import ROOT
from tests.support.cluster import HOLDFAST, Cluster, cluster, haproxy_pids, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]


@pytest.fixture(scope="module")
def local_cluster() -> Iterator[Cluster]:
    """Yield a cluster with three web pods behind a Service."""
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        lab.holdfast("apply", "-f", str(ROOT / "examples/web.yaml"))
        lab.holdfast("rollout", "status", "deployment/web", "--timeout=90s")
        wait_for_backends(lab, "web")
        yield lab


def pods(local_cluster: Cluster) -> list[dict[str, Any]]:
    items: list[dict[str, Any]] = local_cluster.items("pods", "-l", "app=web")
    return items


def containers(local_cluster: Cluster) -> dict[str, tuple[str, int]]:
    """Return the container ID and restart count of each pod."""
    by_pod = {}
    for pod in pods(local_cluster):
        status = pod["status"]["containerStatuses"][0]
        by_pod[pod["metadata"]["name"]] = (status["containerID"], status["restartCount"])
    return by_pod


def address(local_cluster: Cluster) -> str:
    return local_cluster.holdfast("get", "service", "web", "-o", "jsonpath={.spec.clusterIP}")


def kill(local_cluster: Cluster, program: str) -> int:
    """Kill the only process of a program with SIGKILL, and return its ID."""
    (pid,) = local_cluster.pids(program)
    os.kill(pid, signal.SIGKILL)
    return pid


def has_restarted(local_cluster: Cluster, program: str, old: int) -> bool:
    """Return whether the program runs again, with a process ID other than `old`."""
    return local_cluster.pids(program) not in ([], [old])


def test_killed_control_node_affects_no_request_or_container(local_cluster: Cluster) -> None:
    before = containers(local_cluster)
    local_cluster.holdfast("create", "configmap", "kept", "--from-literal=key=value")
    probe = subprocess.Popen(
        [*local_cluster.home.entering, "sh", "-c", _PROBE, "sh", address(local_cluster)],
        stdout=subprocess.PIPE,
        text=True,
    )
    old = kill(local_cluster, "holdfast.control")
    until(lambda: has_restarted(local_cluster, "holdfast.control", old), "a new control process")
    until(lambda: "kept" in _config_map_names(local_cluster), "the control node to serve again")
    output, _ = probe.communicate(timeout=150)
    succeeded, failed = output.split()
    assert int(failed) == 0
    assert int(succeeded) > 20
    assert containers(local_cluster) == before


_PROBE = """
good=0 bad=0 number=0
while [ $number -lt 200 ]; do
    if curl -sf -m 10 -o /dev/null "http://$1/"; then good=$((good + 1)); else bad=$((bad + 1)); fi
    number=$((number + 1))
    sleep 0.02
done
echo $good $bad
"""


def _config_map_names(local_cluster: Cluster) -> str:
    command = (HOLDFAST, "get", "configmaps", "-o", "name")
    return local_cluster.attempt(*command).stdout


def test_service_address_survives_a_killed_proxy(local_cluster: Cluster) -> None:
    url = f"http://{address(local_cluster)}/"
    old = kill(local_cluster, "holdfast.netproxy")
    assert "web-" in local_cluster.run("curl", "-sf", "-m", "20", url)
    until(lambda: has_restarted(local_cluster, "holdfast.netproxy", old), "a new proxy")
    assert "web-" in local_cluster.run("curl", "-sf", "-m", "20", url)


_INGRESS = """
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec:
  rules:
    - host: web.example
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
"""


def test_an_ingress_survives_a_killed_gateway_agent_and_a_paused_control_node(
    local_cluster: Cluster,
) -> None:
    """The fixture checks afterwards that `down` has stopped HAProxy."""
    assert not local_cluster.pids("holdfast.gateway")
    assert not haproxy_pids(local_cluster.data_dir)
    local_cluster.apply(_INGRESS)
    service = ("--namespace=kube-system", "service/holdfast-ingress")
    local_cluster.holdfast("wait", "--for=create", "--timeout=60s", *service)
    cluster_ip = local_cluster.holdfast("get", *service, "-o", "jsonpath={.spec.clusterIP}")
    request = ("curl", "-sf", "-m", "20", "-H", "Host: web.example", f"http://{cluster_ip}/")
    until(lambda: "web-" in local_cluster.attempt(*request).stdout, "the Ingress to be served")
    (control,) = local_cluster.pids("holdfast.control")
    os.kill(control, signal.SIGSTOP)
    try:
        old = kill(local_cluster, "holdfast.gateway")
        assert "web-" in local_cluster.run(*request)
        until(lambda: has_restarted(local_cluster, "holdfast.gateway", old), "a new gateway agent")
        assert "web-" in local_cluster.run(*request)
    finally:
        os.kill(control, signal.SIGCONT)
    until(lambda: "web-" in local_cluster.attempt(*request).stdout, "the Ingress to be served")


def test_a_killed_containerd_is_started_again(local_cluster: Cluster) -> None:
    """A pod that is created during the outage starts afterwards."""
    before = containers(local_cluster)
    kill(local_cluster, "containerd")
    local_cluster.holdfast("run", "during", "--image=localhost/holdfast-demo:1")
    local_cluster.holdfast("wait", "--for=condition=Ready", "pod/during", "--timeout=60s")
    assert containers(local_cluster) == before
    local_cluster.holdfast("delete", "pod", "during", "--now")


def test_pods_survive_a_killed_supervisor_and_up_adopts_them(local_cluster: Cluster) -> None:
    before, url = containers(local_cluster), f"http://{address(local_cluster)}/"
    pid = int((local_cluster.data_dir / "supervisor.lock").read_text())
    os.kill(pid, signal.SIGKILL)
    until(lambda: not local_cluster.pids("holdfast.control"), "the supervisor's children to exit")
    assert "web-" in local_cluster.run("curl", "-sf", "-m", "20", url)
    local_cluster.holdfast("up", "--detach")
    local_cluster.holdfast("rollout", "status", "deployment/web", "--timeout=90s")
    assert containers(local_cluster) == before
