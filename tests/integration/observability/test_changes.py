"""Test the change history on real clusters: the chain of `why`, and a change of leader."""

from __future__ import annotations

import re
import time

import pytest

from tests.support.cluster import started_cluster
from tests.support.control_nodes import HOLLOW, follower

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

TIMEOUT_S = 180.0
MANIFESTS = """
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {MODE: safe}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: unrelated}
data: {MODE: safe}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: dev}
roleRef: {kind: ClusterRole, name: edit}
subjects: [{kind: User, name: dev}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  annotations: {holdfast.dev/roll-on-change: "true"}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: c
          image: localhost/holdfast-demo:1
          command: [sh, -c, '[ $MODE = safe ] || echo "unknown mode $MODE"; sleep 999']
          envFrom: [{configMapRef: {name: settings}}]
          readinessProbe: {exec: {command: [sh, -c, '[ $MODE = safe ]']}, periodSeconds: 1}
"""


def test_why_leads_from_a_change_to_the_log() -> None:
    with started_cluster() as lab:
        lab.apply(MANIFESTS)
        lab.holdfast("rollout", "status", "deployment/web")
        for name in ("unrelated", "settings"):
            lab.holdfast("patch", "configmap", name, "--as=dev", "-p", '{"data":{"MODE":"fast"}}')
        story = re.compile(
            r"\d\d:\d\d:\d\d holdfast-admin \(as dev\) changed data.MODE of ConfigMap settings"
            r".*→ .*a rollout of Deployment web began.*readiness probe.*\| unknown mode fast",
            re.DOTALL,
        )
        deadline = time.monotonic() + TIMEOUT_S
        while not story.search(output := lab.holdfast("why", "deployment/web")):
            assert time.monotonic() < deadline, output
        assert "unrelated" not in output
        history = lab.holdfast("history", "deployment/web", "--related")
        assert "data.MODE: safe → fast" in history
        assert "unrelated" not in history


def test_the_history_survives_a_change_of_leader() -> None:
    with started_cluster("--control", "3", *HOLLOW) as lab:
        lab.holdfast("create", "configmap", "settings")
        assert "created" in lab.holdfast("history", "configmap/settings")
        lab.holdfast("member", "transfer", follower(lab))
        lab.holdfast("label", "configmap/settings", "team=a")
        history = lab.holdfast("history", "configmap/settings")
        assert "created" in history
        assert "metadata.labels.team: <none> → a" in history
