"""Test HorizontalPodAutoscalers on real containers, with CPU load and with an external metric.

`lab` is the test cluster, and `lab.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.machines.light.examples import run_example
from tests.support.cluster import Cluster
from tests.support.objects import demo_pod_spec, deployment_manifest
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

BUSY_RESOURCES = {"requests": {"cpu": "20m"}, "limits": {"cpu": "200m"}}
"""The limit is far above what four pods may use, and leaves the CPU to the other tests."""
BUSY = deployment_manifest("busy", demo_pod_spec(resources=BUSY_RESOURCES))
BUSY_AUTOSCALER = """
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: busy}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: busy}
  maxReplicas: 4
  metrics:
  - type: Resource
    resource: {name: cpu, target: {type: Utilization, averageUtilization: 60}}
  behavior: {scaleDown: {stabilizationWindowSeconds: 10}}
"""
QUEUE = """apiVersion: v1
kind: Pod
metadata:
  name: queue
  annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9100"}
spec:
  containers:
  - name: main
    image: localhost/holdfast-demo:1
    command: [sh, -c]
    args:
    - |
      mkdir /exposed && echo 'jobs{queue="mails"} 0' > /exposed/metrics
      exec httpd -f -p 9100 -h /exposed
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: worker}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: worker}
  minReplicas: 0
  maxReplicas: 5
  metrics:
  - type: External
    external:
      metric: {name: jobs, selector: {matchLabels: {queue: mails}}}
      target: {type: AverageValue, averageValue: "10"}
  behavior: {scaleDown: {stabilizationWindowSeconds: 0}}
"""
BUSY_LOOP = "touch /busy; while [ -e /busy ]; do :; done >/dev/null 2>&1 &"


def wait_for_replicas(lab: Cluster, name: str, count: int, field: str) -> None:
    condition = f"--for=jsonpath={{.{field}}}={count}"
    lab.holdfast("wait", f"deployment/{name}", condition, "--timeout=90s")


def wait_for_single_pod(lab: Cluster, app: str) -> str:
    """Wait until a Deployment has one pod, which no scale-down can remove, and return its name."""
    names: list[str] = []

    def is_single() -> bool:
        names[:] = lab.holdfast("get", "pods", "-l", f"app={app}", "-o", "name").split()
        return len(names) == 1

    until(is_single, f"a single pod of {app}")
    return names[0]


def check_cpu_scaling(cluster: Cluster) -> None:
    """Check that a busy loop scales a Deployment to its maximum, and back to one pod afterwards."""
    cluster.apply(BUSY, BUSY_AUTOSCALER)
    cluster.holdfast("rollout", "status", "deployment/busy")
    until(lambda: "cpu: 0%/60%" in cluster.holdfast("get", "hpa", "busy"), "metrics of an idle pod")
    pod = wait_for_single_pod(cluster, "busy")
    cluster.holdfast("exec", pod, "--", "sh", "-c", BUSY_LOOP)
    wait_for_replicas(cluster, "busy", 4, "status.readyReplicas")
    cluster.holdfast("exec", pod, "--", "rm", "/busy")
    wait_for_replicas(cluster, "busy", 1, "spec.replicas")


def check_queue_scaling(cluster: Cluster) -> None:
    """Check that a queue's length scales workers up from zero and back to zero."""
    cluster.apply(deployment_manifest("worker", demo_pod_spec()), QUEUE)
    cluster.holdfast("wait", "pod/queue", "--for=condition=Ready", "--timeout=90s")
    wait_for_replicas(cluster, "worker", 0, "spec.replicas")
    expose = """echo 'jobs{{queue="mails"}} {}' >/exposed/metrics"""
    cluster.holdfast("exec", "queue", "--", "sh", "-c", expose.format(35))
    wait_for_replicas(cluster, "worker", 4, "status.readyReplicas")
    cluster.holdfast("exec", "queue", "--", "sh", "-c", expose.format(0))
    wait_for_replicas(cluster, "worker", 0, "spec.replicas")
    until(lambda: not cluster.get("deployment/worker")["status"].get("readyReplicas"), "no workers")


def test_pods_scale_with_load_and_queue_length(one_node: Cluster) -> None:
    with ThreadPoolExecutor() as pool:  # Both spend most of their time waiting for metrics.
        list(pool.map(lambda check: check(one_node), (check_cpu_scaling, check_queue_scaling)))
    output = run_example(one_node, "autoscaling.yaml")
    assert "shop" in output["holdfast get hpa shop"]
    until(
        lambda: "All metrics below target" in one_node.holdfast("describe", "hpa", "shop"),
        "the Event of the scale-down",
    )
