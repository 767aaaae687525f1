"""Test that Helm 4 can move a release from client-side to server-side apply and keep upgrading.

Helm is built from its Go module on the first run, unless HOLDFAST_HELM4 names the program. The
fixture `shared_cluster` is a running cluster. Its `inside` returns a runner for the `holdfast` CLI
in a new namespace.
"""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.clients import go_builds
from tests.support.hollow_cluster import HollowCluster

VERSION = "v4.2.0"
TIMEOUT_S = 120
MANIFESTS = """
apiVersion: v1
kind: ConfigMap
metadata: {name: web}
data: {{ toJson (fromYaml .Values.data) }}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: web}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: main, image: "web:{{ .Release.Revision }}"}]}
"""


def program() -> Path:
    """Return the path of Helm 4, building it if necessary."""
    override = os.environ.get("HOLDFAST_HELM4")
    if override:
        return Path(override)
    package = f"helm.sh/helm/v4/cmd/helm@{VERSION}"
    return go_builds.build(f"helm-{VERSION}", *go_builds.QUICK, package) / "helm"


@pytest.mark.timeout(1800)  # the first run builds helm
def test_a_client_side_release_moves_to_server_side_apply(
    shared_cluster: HollowCluster, tmp_path: Path
) -> None:
    helm, namespaced = program(), shared_cluster.inside("moving")
    (tmp_path / "templates").mkdir()
    (tmp_path / "Chart.yaml").write_text("apiVersion: v2\nname: web\nversion: 1.0.0\n")
    (tmp_path / "templates" / "web.yaml").write_text(MANIFESTS)
    steps = [
        (["install", "--server-side=false"], {"a": "1", "b": "1"}),
        (["upgrade", "--server-side=true"], {"a": "2", "c": "2"}),
        (["upgrade"], {"a": "3"}),
    ]
    for revision, (arguments, data) in enumerate(steps, 1):
        values = f"--set-literal=data={json.dumps(data)}"
        result = subprocess.run(
            [helm, *arguments, "web", str(tmp_path), values],
            env=namespaced.environment,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        assert result.returncode == 0, result.stderr
        namespaced.run("rollout", "status", "deployment/web")
        assert json.loads(namespaced.run("get", "configmap/web", "-o=json"))["data"] == data
        image = "-o=jsonpath={.spec.template.spec.containers[0].image}"
        assert namespaced.run("get", "deployment/web", image) == f"web:{revision}"
