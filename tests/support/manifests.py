"""Manifests that the tests of several areas apply with the command line."""

from __future__ import annotations

from tests.support.objects import claim_spec, demo_pod_spec, documents, manifest, workload_spec

BINDING = """apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: {user}}}
roleRef: {{kind: {kind}, name: {role}}}
subjects: [{{kind: User, name: {user}}}]
"""
_POD = demo_pod_spec(volumeMounts=[{"name": "data", "mountPath": "/data"}])
_CLAIM = {"metadata": {"name": "data"}, "spec": claim_spec("10Mi")}
_SPEC = workload_spec("notes", _POD, volumeClaimTemplates=[_CLAIM])
NOTES = documents(manifest("apps/v1", "StatefulSet", "notes", spec=_SPEC))
WRITE_NOTE = ("exec", "notes-0", "--", "sh", "-c", "echo kept >/data/note")
READ_NOTE = ("exec", "notes-0", "--", "cat", "/data/note")
