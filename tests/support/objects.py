"""Builders for the objects that tests create, in JSON form.

The first group is for `World` and the registry, which are told the resource. The second group has
an `apiVersion` and a `kind`, and no namespace, for `apply` on a running cluster.
"""

from __future__ import annotations

import json
from typing import Any

from holdfast.api import codec
from holdfast.api.objects import run_states

Manifest = dict[str, Any]

DEMO_IMAGE = "localhost/holdfast-demo:1"
"""The image that every real node has. It has a shell, and serves HTTP on port 8080."""
DEMO_PROBE = {"tcpSocket": {"port": 8080}, "periodSeconds": 1}
"""A readiness probe for the server of `DEMO_IMAGE`."""


def mark_stopped(workload: Any) -> None:
    """Give a workload's message the run state of a service that was stopped with one pod."""
    state = run_states.WorkloadRunState(run_states.RunDemand.STOPPED, replicas=1)
    run_states.store(workload, state, run_states.StateLayout.ONE_KEY)


def decoded(message_class: Any, tree: Manifest) -> Any:
    """Return an object as a protobuf message. It must be valid."""
    message, causes = codec.from_json(message_class, tree)
    assert not causes, causes
    return message


def named(name: str, namespace: str = "default", **spec: Any) -> Manifest:
    """Return an object of any kind, with this name, namespace and spec."""
    return {"metadata": {"name": name, "namespace": namespace}, "spec": spec}


def template(image: str = "web:1", **labels: str) -> Manifest:
    """Return a pod template."""
    return {
        "metadata": {"labels": labels or {"app": "web"}},
        "spec": {"containers": [{"name": "main", "image": image}]},
    }


def workload_spec(app: str = "web", pod: Manifest | None = None, **spec: Any) -> Manifest:
    """Return the spec of a workload whose pods have the label `app`, and `pod` as their spec."""
    pods = template(app=app) | ({} if pod is None else {"spec": pod})
    return {"selector": {"matchLabels": {"app": app}}, "template": pods, **spec}


def replica_set(name: str = "web", replicas: int = 3, **spec: Any) -> Manifest:
    return named(name, replicas=replicas, **workload_spec(**spec))


def deployment(replicas: int = 3, **spec: Any) -> Manifest:
    return replica_set("web", replicas, **spec)


def daemon_set(**spec: Any) -> Manifest:
    return named("agent", **workload_spec(**spec))


def rolling(**limits: int) -> Manifest:
    """Return the spec fields of a rolling update with these limits."""
    return {"updateStrategy": {"rollingUpdate": limits}}


def pod(name: str, labels: dict[str, str] | None = None, **spec: Any) -> Manifest:
    return {
        "metadata": {"name": name, "namespace": "default", "labels": labels or {"app": "web"}},
        "spec": {"containers": [{"name": "main", "image": "web:1"}], **spec},
    }


def claim_spec(size: str = "1Gi", **spec: Any) -> Manifest:
    return {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}, **spec}


def claim(name: str = "data", size: str = "1Gi", **spec: Any) -> Manifest:
    return named(name, **claim_spec(size, **spec))


def owned_by(owner: Any, api_version: str, kind: str, **extra: Any) -> Manifest:
    """Return an owner reference."""
    meta = owner.metadata
    return {"apiVersion": api_version, "kind": kind, "name": meta.name, "uid": meta.uid, **extra}


def manifest(api_version: str, kind: str, name: str, **fields: Any) -> Manifest:
    """Return an object of any kind. The field `metadata` adds to its name."""
    metadata = {"name": name, **fields.pop("metadata", {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **fields}


def deployment_manifest(
    name: str, pod: Manifest, metadata: Manifest | None = None, **spec: Any
) -> Manifest:
    """Return a Deployment whose pods have the label `app=NAME`, and `pod` as their spec."""
    spec = workload_spec(name, pod, **spec)
    return manifest("apps/v1", "Deployment", name, metadata=metadata or {}, spec=spec)


def demo_pod_spec(name: str = "main", **container: Any) -> Manifest:
    """Return the spec of a pod that stops quickly, with one container of `DEMO_IMAGE`."""
    containers = [{"name": name, "image": DEMO_IMAGE, **container}]
    return {"terminationGracePeriodSeconds": 1, "containers": containers}


def service_manifest(name: str, app: str = "", target_port: int = 8080) -> Manifest:
    """Return a Service on port 80 for the pods of `app`, which defaults to its name."""
    spec = {"selector": {"app": app or name}, "ports": [{"port": 80, "targetPort": target_port}]}
    return manifest("v1", "Service", name, spec=spec)


def ingress_manifest(name: str, host: str) -> Manifest:
    """Return an Ingress that sends all requests for a host to port 80 of the Service `name`."""
    backend = {"service": {"name": name, "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    spec = {"rules": [{"host": host, "http": {"paths": paths}}]}
    return manifest("networking.k8s.io/v1", "Ingress", name, spec=spec)


def documents(*manifests: Manifest | str) -> str:
    """Return objects, or pieces of YAML, as one file."""
    return "\n---\n".join(each if isinstance(each, str) else json.dumps(each) for each in manifests)
