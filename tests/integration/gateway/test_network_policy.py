"""Test that the gateways of two nodes treat an isolated pod alike. Only one node has a pod."""

from __future__ import annotations

import json

import pytest

from tests.integration.gateway.applications import POLICY, WAIT_S
from tests.support.cluster import Cluster, started_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

NODE_PORT = 30080
APPLICATION = """
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  nodeName: node-1
  terminationGracePeriodSeconds: 0
  containers:
    - name: web
      image: localhost/holdfast-demo:1
      readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 30}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {type: NodePort, selector: {app: web}, ports: [{port: 8080, nodePort: 30080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: web}
spec: {defaultBackend: {service: {name: web, port: {number: 8080}}}}
"""


def status(lab: Cluster, address: str, port: int) -> str:
    curl = f"curl -so /dev/null --noproxy '*' -m 9 -w '%{{http_code}}' http://{address}:{port}/"
    return lab.run("sh", "-c", f"{curl} || true")


def test_every_gateway_gets_the_same_answer() -> None:
    with started_cluster("--nodes", "2") as lab:
        lab.apply(APPLICATION + POLICY % "ingress-nginx")
        lab.holdfast("wait", "--for=condition=Ready", "pod/web", f"--timeout={WAIT_S}s")
        path = 'jsonpath={.items[*].status.addresses[?(@.type=="InternalIP")].address}'
        near, far = lab.holdfast("get", "nodes", "-o", path).split()
        service = lab.holdfast("get", "service/holdfast-ingress", "-n", "kube-system", "-o", "json")
        port = next(p["nodePort"] for p in json.loads(service)["spec"]["ports"] if p["port"] == 80)

        def both_answer(code: str) -> None:
            until(lambda: status(lab, near, port) == status(lab, far, port) == code, code, WAIT_S)

        both_answer("200")
        assert status(lab, far, NODE_PORT) == "000", "the node port must stay closed"
        lab.holdfast("label", "node", "node-2", "holdfast.dev/tunnel=always")
        lab.apply(POLICY % "monitoring")
        both_answer("503")
        lab.apply(POLICY % "kube-system")
        both_answer("200")
        assert status(lab, far, NODE_PORT) == "000", "also through the tunnel"
