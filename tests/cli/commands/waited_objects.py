"""The manifests and commands that the tests of `apply --wait` share."""

from __future__ import annotations

from tests.support.command_line import Result
from tests.support.hollow_cluster import HollowCluster

WORKLOAD = """apiVersion: apps/v1
kind: {kind}
metadata: {{name: web}}
spec:
  selector: {{matchLabels: {{app: web}}}}
  template:
    metadata: {{labels: {{app: web}}}}
    spec:
      containers:
      - name: main
        image: demo
        command: [{command!r}]
        ports: [{{name: http, containerPort: 8080}}]
"""
PROBE = "        readinessProbe: {tcpSocket: {port: http}}\n"
"""Ends a pod's last container. Without a probe, a wait gives the container seconds to crash."""
FAILING_JOB = """apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec:
  backoffLimit: 0
  template: {spec: {restartPolicy: Never, containers: [{name: c, image: demo, command: ["false"]}]}}
"""
CLAIM = """apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""
NAMESPACE = "{{apiVersion: v1, kind: Namespace, metadata: {{name: {}}}}}\n"


def web(command: str = "serve", kind: str = "Deployment", probe: str = PROBE) -> str:
    return WORKLOAD.format(kind=kind, command=command) + probe


def apply(lab: HollowCluster, flags: str, *manifests: str) -> Result:
    return lab.attempt("apply", "-f", "-", *flags.split(), stdin="---\n".join(manifests))


def exists(lab: HollowCluster, *words: str) -> bool:
    return lab.attempt("get", *words).code == 0
