"""The part of the `gateway` benchmark that wakes a Deployment from zero, with real containers."""

from __future__ import annotations

import asyncio
import json

from bench.gateway_clients import ANSWER_S, WAIT_S, send_burst, wait_for
from bench.results import emit
from holdfast.api.features.gateway.gateway import INGRESS_SERVICE, SETTINGS_NAMESPACE
from tests.support.cluster import Cluster, cluster, node_address
from tests.support.waiting import until

REQUESTS = 200
HOST = "shop.test"
WORKLOAD = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: localhost/holdfast-demo:1
          ports: [{containerPort: 8080}]
          readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
"""
AUTOSCALER_FLAGS = ("--min=0", "--max=1", "--requests-per-second=1000")
SCALE_DOWN_AT_ONCE = {"spec": {"behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}}}


def _has_no_pods(local: Cluster) -> bool:
    return not json.loads(local.holdfast("get", "pods", "-o", "json"))["items"]


def measure_from_zero(rounds: int) -> None:
    """Let an autoscaler remove the only pod, and send a burst of requests, `rounds` times."""
    bursts = []
    with cluster() as local, node_address(local):
        local.holdfast("up", "--detach")
        local.holdfast("apply", "-f", "-", stdin=WORKLOAD)
        local.holdfast("expose", "deployment/shop", "--host", HOST)
        local.holdfast("rollout", "status", "deployment/shop", f"--timeout={WAIT_S:.0f}s")
        query = ("service", INGRESS_SERVICE, "-n", SETTINGS_NAMESPACE)
        port = int(local.holdfast("get", *query, "-o", "jsonpath={.spec.ports[0].nodePort}"))
        with local.home.entered():
            asyncio.run(wait_for(port, HOST))
        local.holdfast("autoscale", "deployment/shop", *AUTOSCALER_FLAGS)
        local.holdfast("patch", "hpa", "shop", "--type=merge", "-p", json.dumps(SCALE_DOWN_AT_ONCE))
        for _ in range(rounds):
            until(lambda: _has_no_pods(local), "scaling to zero", WAIT_S)
            with local.home.entered():
                bursts.append(asyncio.run(send_burst(port, HOST, REQUESTS)))
    emit("gateway.from_zero.answered_min", min(map(len, bursts)), f"of {REQUESTS} requests")
    emit("gateway.from_zero.first_s", [min(times, default=ANSWER_S) for times in bursts], "s")
    emit("gateway.from_zero.last_s", [max(times, default=ANSWER_S) for times in bursts], "s")
