"""Manifests that the tests of several areas apply with the command line."""

from __future__ import annotations

BINDING = """apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: {user}}}
roleRef: {{kind: {kind}, name: {role}}}
subjects: [{{kind: User, name: {user}}}]
"""
NOTES = """{
  "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "notes"},
  "spec": {
    "selector": {"matchLabels": {"app": "notes"}},
    "volumeClaimTemplates": [{
      "metadata": {"name": "data"},
      "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Mi"}}}
    }],
    "template": {
      "metadata": {"labels": {"app": "notes"}},
      "spec": {
        "terminationGracePeriodSeconds": 1,
        "containers": [{
          "name": "main", "image": "localhost/holdfast-demo:1",
          "volumeMounts": [{"name": "data", "mountPath": "/data"}]
        }]
      }
    }
  }
}"""
WRITE_NOTE = ("exec", "notes-0", "--", "sh", "-c", "echo kept >/data/note")
READ_NOTE = ("exec", "notes-0", "--", "cat", "/data/note")
