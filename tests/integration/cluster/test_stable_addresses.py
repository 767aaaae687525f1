"""Test the stable address of a headless Service with real containers."""

from __future__ import annotations

import pytest

from holdfast.api.objects.stable_addresses import ALLOCATED_ANNOTATION, ANNOTATION
from tests.support.cluster import Cluster
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]
SERVER = """
apiVersion: v1
kind: Service
metadata: {name: api}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: api}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: api}
spec:
  selector: {matchLabels: {app: api}}
  template:
    metadata: {labels: {app: api}}
    spec:
      terminationGracePeriodSeconds: 3
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        command:
        - sh
        - -c
        - |
          sleep 1; hostname >/tmp/index.html
          # httpd binds only to a numeric address, so ping resolves the name.
          address=$(ping -c 1 -W 1 $BIND | head -n 1 | tr '()' '::' | cut -d : -f 2)
          exec httpd -f -p $address:8000 -h /tmp
        env: [{name: BIND, value: 0.0.0.0}]
        readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 1}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: api}
spec:
  podSelector: {matchLabels: {app: api}}
  ingress: [{from: [{podSelector: {matchLabels: {run: visitor}}}]}]
"""
LOAD = """
while :; do
  [ -s /tmp/host ] && { timeout 10 wget -qO- http://$(cat /tmp/host):8000 || echo FAILED; }
  usleep 20000
done
"""


def test_a_name_gets_its_address_and_survives_a_release_under_load(one_node: Cluster) -> None:
    def inside(pod: str, script: str) -> str:
        return one_node.holdfast("exec", pod, "--", "sh", "-c", script).strip()

    def served_by() -> list[str]:
        return one_node.holdfast("logs", "visitor").splitlines()

    def load(host: str) -> None:
        """Send the requests to this host from now on, and wait for a few of them."""
        inside("visitor", f"echo {host} >/tmp/next; mv /tmp/next /tmp/host")
        count = len(served_by())
        eventually(served_by, lambda lines: len(lines) > count + 5, "more requests")

    one_node.apply(SERVER)
    for name, script in (("visitor", LOAD), ("stranger", "sleep 600")):
        image = "--image=localhost/holdfast-demo:1"
        one_node.holdfast("run", name, image, "--command", "--", "sh", "-c", script)
    one_node.holdfast("wait", "pod/visitor", "pod/stranger", "--for=condition=Ready")
    one_node.holdfast("rollout", "status", "deployment/api")
    eventually(lambda: inside("visitor", "timeout 1 wget -qO- api:8000 || true"), bool, "an answer")
    load("api")

    one_node.holdfast("annotate", "service/api", f"{ANNOTATION}=true")
    address = one_node.get("service/api")["metadata"]["annotations"][ALLOCATED_ANNOTATION]
    lookup = "nslookup -type=a api.default.svc.cluster.local."
    eventually(lambda: inside("visitor", lookup), lambda text: address in text, "the address")
    assert inside("stranger", "timeout 1 wget -qO- api:8000 || echo denied") == "denied"

    load(address)  # Like nginx, which resolves a name only once.
    (old,) = one_node.items("pods", "-l", "app=api")
    one_node.holdfast("set", "env", "deployment/api", "BIND=api")
    one_node.holdfast("rollout", "status", "deployment/api")
    one_node.holdfast("wait", f"pod/{old['metadata']['name']}", "--for=delete")
    load(address)
    (new,) = one_node.items("pods", "-l", "app=api")
    assert set(served_by()) == {old["metadata"]["name"], new["metadata"]["name"]}
    assert new["status"]["containerStatuses"][0]["restartCount"] == 0
