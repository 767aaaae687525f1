"""Applications and policies behind the gateway of a real cluster."""

from __future__ import annotations

from tests.support.cluster import Cluster

WAIT_S = 120
POLICY = """---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {}
  ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %s}}}]}]
"""
APPLICATION = """apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: "localhost/holdfast-demo:1"}]
---
apiVersion: v1
kind: Service
metadata: {name: NAME}
spec:
  selector: {app: NAME}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: NAME}
spec:
  rules:
  - host: NAME.example
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: NAME, port: {number: 80}}}}
"""


def send(lab: Cluster, name: str, count: int) -> list[str]:
    """Send concurrent requests to an application, and return their statuses."""
    service = ("--namespace=kube-system", "service/holdfast-ingress")
    address = lab.holdfast("get", *service, "-o", "jsonpath={.spec.clusterIP}")
    result = lab.attempt(
        *("curl", "-s", "-m", "100", "-o", "/dev/null", "-w", "%{http_code}\n"),
        *("--parallel", "--parallel-immediate", "--parallel-max", str(count)),
        *("-H", f"Host: {name}.example", f"http://{address}/?[1-{count}]"),
    )
    return result.stdout.split()
