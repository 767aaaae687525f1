"""Provide the manifests that the CLI tests apply."""

from __future__ import annotations

CONFIG = """apiVersion: v1
kind: ConfigMap
metadata:
  name: {name}
data:
  color: {color}
"""

POD = """apiVersion: v1
kind: Pod
metadata:
  name: {name}
  labels: {{app: {name}}}
spec:
  containers:
  - name: main
    image: demo
"""

DEPLOYMENT = """apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels: {app: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: main
        image: demo:1
        ports: [{name: http, containerPort: 8080}]
        env:
        - {name: MODE, value: fast}
        - {name: PASSWORD, valueFrom: {secretKeyRef: {name: keys, key: password}}}
        resources: {requests: {cpu: 50m, memory: 16Mi}, limits: {memory: 64Mi}}
        readinessProbe: {httpGet: {path: /healthy, port: http}, periodSeconds: 1}
        volumeMounts: [{name: scratch, mountPath: /scratch}]
      volumes:
      - {name: scratch, emptyDir: {}}
"""

SERVICE = """apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector: {app: web}
  ports: [{name: http, port: 80, targetPort: http}]
"""

SECRET = """apiVersion: v1
kind: Secret
metadata:
  name: keys
stringData:
  password: open-sesame
"""
MANIFESTS = """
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
      terminationGracePeriodSeconds: 0
      containers: [{name: c, image: "web:1", envFrom: [{configMapRef: {name: settings}}]}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {COLOR: %s}
"""


def config(name: str, color: str = "red") -> str:
    """Return the manifest of a ConfigMap."""
    return CONFIG.format(name=name, color=color)


def pod(name: str) -> str:
    return POD.format(name=name)


DAEMON_SET = """\
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {containers: [{name: a, image: "a:1"}]}
"""

STATEFUL_SET = """\
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: a, image: "a:1"}]}
"""


FERRIES = r"""apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ferries.harbor.example.com
spec:
  group: harbor.example.com
  scope: Namespaced
  names: {plural: ferries, kind: Ferry, shortNames: [fy], categories: [all]}
  versions:
  - name: v1
    served: true
    storage: true
    subresources:
      status: {}
      scale: {specReplicasPath: .spec.boats, statusReplicasPath: .status.afloat}
    additionalPrinterColumns:
    - {name: Pier, type: string, jsonPath: .spec.crossing.pier}
    - {name: Cargo, type: string, jsonPath: .spec.cargo}
    selectableFields:
    - jsonPath: .spec.crossing.pier
    schema:
      openAPIV3Schema:
        type: object
        properties:
          spec:
            type: object
            required: [crossing]
            properties:
              crossing:
                type: object
                properties:
                  pier: {type: string, description: Where passengers board.}
              cargo: {type: string, enum: [bicycles, cars], default: bicycles}
              boats: {type: integer}
              fares:
                type: array
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [ticket]
                items:
                  type: object
                  required: [ticket]
                  properties: {ticket: {type: string}, cents: {type: integer}}
          status:
            type: object
            properties: {afloat: {type: integer}}
"""
"""A CRD with subresources, columns, a selectable field, a default and a keyed list."""


def ferry(name: str, pier: str = "north", **spec: str) -> str:
    extra = "".join(f"\n  {key}: {value}" for key, value in spec.items())
    return f"""apiVersion: harbor.example.com/v1
kind: Ferry
metadata:
  name: {name}
spec:
  crossing:
    pier: {pier}
  boats: 2{extra}
"""
