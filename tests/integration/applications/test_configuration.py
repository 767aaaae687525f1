"""Test on real containers that a revision keeps its configuration, and that undo restores it."""

from __future__ import annotations

import pytest

from tests.support.cluster import Cluster, started_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

MANIFESTS = """
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {color: %s}
---
apiVersion: v1
kind: Secret
metadata: {name: keys}
stringData: {password: %s}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  annotations: {reloader.stakater.com/auto: "true"}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: c
          image: localhost/holdfast-demo:1
          command: [sleep, "999"]
          env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: keys, key: password}}}]
          volumeMounts: [{name: settings, mountPath: /settings}]
      volumes: [{name: settings, configMap: {name: settings}}]
"""


def rolled_out(lab: Cluster) -> str:
    """Wait for the rollout, and return the color and the password that its container reads."""
    lab.holdfast("rollout", "status", "deployment/web")
    pods = lab.items("pods")
    (name,) = (p["metadata"]["name"] for p in pods if "deletionTimestamp" not in p["metadata"])
    script = 'echo "$(cat /settings/color) $PASSWORD"'
    return lab.holdfast("exec", name, "--", "sh", "-c", script).strip()


def test_a_change_rolls_out_and_is_undone() -> None:
    with started_cluster() as lab:
        lab.apply(MANIFESTS % ("red", "one"))
        assert rolled_out(lab) == "red one"
        lab.apply(MANIFESTS % ("blue", "two"))
        assert rolled_out(lab) == "blue two"
        lab.holdfast("rollout", "undo", "deployment/web", "--to-revision=1")
        assert rolled_out(lab) == "red one"
        lab.apply(MANIFESTS % ("blue", "two"))
        assert rolled_out(lab) == "blue two"
