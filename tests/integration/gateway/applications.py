"""Applications and policies behind the gateway of a real cluster."""

from __future__ import annotations

from tests.support.cluster import Cluster
from tests.support.objects import (
    demo_pod_spec,
    deployment_manifest,
    documents,
    ingress_manifest,
    service_manifest,
)

WAIT_S = 120
POLICY = """---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: web}
spec:
  podSelector: {}
  ingress: [{from: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %s}}}]}]
"""


def application(name: str) -> str:
    """Return the manifests of a site at NAME.example."""
    ingress = ingress_manifest(name, f"{name}.example")
    return documents(deployment_manifest(name, demo_pod_spec()), service_manifest(name), ingress)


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
