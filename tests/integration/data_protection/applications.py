"""Applications with data, and the commands that read and change it."""

from __future__ import annotations

import json
from pathlib import Path

from tests.support.cluster import HOLDFAST

CLAIM = """apiVersion: v1
kind: PersistentVolume
metadata:
  name: {name}
  annotations:
    pv.kubernetes.io/provisioned-by: holdfast.dev/local
    holdfast.dev/directory: Created
spec:
  accessModes: [ReadWriteOnce]
  capacity: {{storage: 1Gi}}
  local: {{path: {name}}}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{{matchFields: [{{key: metadata.name, operator: In, values: [{node}]}}]}}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{name: {name}}}
spec:
  accessModes: [ReadWriteOnce]
  resources: {{requests: {{storage: 1Gi}}}}
  storageClassName: ""
  volumeName: {name}
"""
WAIT_S = 600
IMAGE = "localhost/holdfast-demo:1"
APPLICATION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shops.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: shops, kind: Shop}
  versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
---
{apiVersion: example.com/v1, kind: Shop, metadata: {name: main}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {color: red}}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: NodePort, selector: {app: db}, ports: [{port: 80, nodePort: 30123}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{name: main, image: IMAGE, command: ["true"]}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, annotations: {holdfast.dev/depends-on: job/migrate}}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: IMAGE
          command: [sh, -c, "echo found: $(cat /data/rows); sleep 9999"]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
""".replace("IMAGE", IMAGE)


def addition(directory: Path, name: str = "main") -> tuple[str, ...]:
    password = f"--password-file={directory / 'password'}"
    return "backup", "repository", "add", name, str(directory / "repository"), password


def run(lab, command, stdin=""):
    return lab.run(HOLDFAST, *command.split(), stdin=stdin, timeout_s=WAIT_S)


def get(lab, name, namespace="shop"):
    return json.loads(run(lab, f"get {name} -n {namespace} -o json"))
