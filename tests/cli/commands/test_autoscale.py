"""Test `autoscale` and HPAs on hollow nodes, where annotations set the metrics of a pod.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `web` is the shared test cluster with the Deployment "web" rolled out. A
cluster's `refused` runs a command that must fail, and returns the error message. Hollow nodes
simulate their containers, as in Kubemark.
"""

from __future__ import annotations

import json

import pytest

from tests.support.hollow_cluster import HollowCluster

WORKER = """apiVersion: apps/v1
kind: Deployment
metadata: {name: worker}
spec:
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec: {containers: [{name: main, image: demo}]}
---
apiVersion: v1
kind: Pod
metadata:
  name: queue
  annotations:
    prometheus.io/scrape: "true"
    hollow.holdfast.dev/metrics: |
      jobs{state="waiting"} 0
      jobs{state="done"} 70
spec: {containers: [{name: main, image: queue}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: worker}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: worker}
  minReplicas: 0
  maxReplicas: 9
  metrics:
  - type: External
    external:
      metric: {name: jobs, selector: {matchLabels: {state: waiting}}}
      target: {type: AverageValue, averageValue: "10"}
  behavior: {scaleDown: {stabilizationWindowSeconds: 0}}
"""


def test_deployment_scales_with_cpu_usage(web: HollowCluster) -> None:
    output = web.run("autoscale", "deployment/web", "--min=1", "--max=5", "--cpu=50%")
    assert output == "horizontalpodautoscaler.autoscaling/web autoscaled\n"
    web.eventually("cpu: 50%/50%", "get", "hpa", "web")  # hollow pods use half of their request
    web.run("annotate", "pod", "-l", "app=web", "hollow.holdfast.dev/cpu=200m")
    web.eventually("5 current / 5 desired", "describe", "hpa", "web")
    page = web.run("describe", "hpa", "web")
    assert "resource cpu on pods (as a percentage of request):" in page
    assert "cpu resource utilization (percentage of request) above target" in page
    text = web.run("get", "deployment", "web", "-o", "yaml")
    assert "replicas: 5" in text


def test_external_metric_scales_to_and_from_zero(local_cluster: HollowCluster) -> None:
    local_cluster.run("apply", "-f", "-", stdin=WORKER)
    local_cluster.eventually("0 current / 0 desired", "describe", "hpa", "worker")
    local_cluster.run(
        "annotate",
        "--overwrite",
        "pod",
        "queue",
        'hollow.holdfast.dev/metrics=jobs{state="waiting"} 25',
    )
    local_cluster.eventually("3 current / 3 desired", "describe", "hpa", "worker")
    assert "(avg)" in local_cluster.run("get", "hpa", "worker")
    local_cluster.run("apply", "-f", "-", stdin=WORKER.partition("---")[0])
    assert (
        local_cluster.run("get", "deployment", "worker", "-o", "jsonpath={.spec.replicas}") == "3"
    )


@pytest.mark.parametrize(
    ("arguments", "why", "code"),
    [
        (("deployment/web", "--max=2", "--min=3"), "--max must not be less than --min", 2),
        (("deployment/web", "--max=2", "--cpu=a lot"), "neither a percentage nor a quantity", 2),
        (("deployment/web", "--max=2", "--memory=0%"), "neither a percentage nor a quantity", 2),
        (
            ("deployment/web", "--max=2", "--cpu=9m", "--cpu-percent=9"),
            "cannot be used together",
            2,
        ),
        (("deployment/web", "--max=2", "--requests-per-second=0"), "not a positive number", 2),
        (("deployment/web",), "Missing option '--max'", 2),
        (("deployment", "--max=2"), "name the deployment to scale", 2),
        (("configmap/web", "--max=2"), "configmaps cannot be scaled", 1),
        (("deployment/nobody", "--max=2"), 'deployments.apps "nobody" not found', 1),
    ],
)
def test_invalid_arguments_are_rejected(
    local_cluster: HollowCluster, arguments: tuple[str, ...], why: str, code: int
) -> None:
    assert why in local_cluster.refused("autoscale", *arguments, code=code)


@pytest.mark.parametrize(
    ("flags", "targets"),
    [
        ((), ["cpu 80"]),
        (("--cpu-percent=60",), ["cpu 60"]),
        (("--cpu=500", "--memory=200"), ["cpu 500m", "memory 200Mi"]),
        (("--memory=1Gi", "--cpu=7%"), ["cpu 7", "memory 1Gi"]),
    ],
)
def test_flags_set_the_metric_targets(
    web: HollowCluster, flags: tuple[str, ...], targets: list[str]
) -> None:
    command = ("autoscale", "deployment/web", "--max=2", "--name=tried", "--dry-run=server", *flags)
    tree = json.loads(web.run(*command, "-o", "json"))
    summaries = []
    for metric in tree["spec"]["metrics"]:
        target = metric["resource"]["target"]
        amount = target.get("averageUtilization") or target["averageValue"]
        summaries.append(f"{metric['resource']['name']} {amount}")
    assert summaries == targets


def test_a_request_rate_allows_zero_replicas(web: HollowCluster) -> None:
    flags = ("--min=0", "--max=2", "--requests-per-second=2.5", "--name=tried", "--dry-run=server")
    spec = json.loads(web.run("autoscale", "deployment/web", *flags, "-o", "json"))["spec"]
    (metric,) = spec["metrics"]
    assert metric["object"] == {
        "describedObject": spec["scaleTargetRef"],
        "metric": {"name": "requests-per-second"},
        "target": {"type": "AverageValue", "averageValue": "2500m"},
    }
