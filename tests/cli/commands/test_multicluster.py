"""Test that `plan` and `why` name the custom resources of the Multi-Cluster Services API."""

from __future__ import annotations

from importlib import resources
from pathlib import Path

from tests.support.hollow_cluster import hollow_cluster

EXPORT = "{apiVersion: multicluster.x-k8s.io/v1beta1, kind: ServiceExport, metadata: {name: web}}"
IMPORTED = """
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata: {name: web}
spec: {type: ClusterSetIP, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: web-clusterset, labels: {multicluster.kubernetes.io/service-name: web}}
spec: {ports: [{port: 80}]}
"""


def test_plan_and_why_explain_exports_and_imports(tmp_path: Path) -> None:
    with hollow_cluster(tmp_path) as instance:
        for plural in ("serviceexports", "serviceimports"):
            definition = (
                resources.files("holdfast.api.features.federation")
                / "crds/mcs_api"
                / f"{plural}.json"
            )
            instance.run("apply", "-f", "-", stdin=definition.read_text())
            name = f"crd/{plural}.multicluster.x-k8s.io"
            instance.run("wait", "--for=condition=Established", "--timeout=60s", name)
        planned = instance.attempt("plan", "-f", "-", stdin=EXPORT).err
        assert "serviceexport/web: this cluster is in no federation; There is no Service" in planned
        instance.run("apply", "-f", "-", stdin=IMPORTED)
        explained = instance.attempt("why", "service", "web-clusterset").out
        assert "serviceimport/web: no exporting cluster has a ready endpoint" in explained
