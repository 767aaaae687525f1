"""Builders for the objects that tests create, in JSON form."""

from __future__ import annotations

from typing import Any


def template(image: str = "web:1", **labels: str) -> dict[str, Any]:
    """Return a pod template in JSON form."""
    return {
        "metadata": {"labels": labels or {"app": "web"}},
        "spec": {"containers": [{"name": "main", "image": image}]},
    }


def replica_set(name: str = "web", replicas: int = 3, **spec: Any) -> dict[str, Any]:
    return {
        "metadata": {"name": name, "namespace": "default"},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": {"app": "web"}},
            "template": template(),
            **spec,
        },
    }


def deployment(replicas: int = 3, **spec: Any) -> dict[str, Any]:
    return replica_set("web", replicas, **spec)


def pod(name: str, labels: dict[str, str] | None = None, **spec: Any) -> dict[str, Any]:
    return {
        "metadata": {"name": name, "namespace": "default", "labels": labels or {"app": "web"}},
        "spec": {"containers": [{"name": "main", "image": "web:1"}], **spec},
    }


def owned_by(owner: Any, api_version: str, kind: str, **extra: Any) -> dict[str, Any]:
    """Return an owner reference in JSON form."""
    meta = owner.metadata
    return {"apiVersion": api_version, "kind": kind, "name": meta.name, "uid": meta.uid, **extra}


def daemon_set(**spec: Any) -> dict[str, Any]:
    wanted = {"selector": {"matchLabels": {"app": "web"}}, "template": template(), **spec}
    return {"metadata": {"name": "agent", "namespace": "default"}, "spec": wanted}


def rolling(**limits: int) -> dict[str, Any]:
    """Return the spec fields of a rolling update with these limits."""
    return {"updateStrategy": {"rollingUpdate": limits}}


def named(name: str, namespace: str = "default", **spec: Any) -> dict[str, Any]:
    """Return a manifest of any kind, with this name, namespace and spec."""
    return {"metadata": {"name": name, "namespace": namespace}, "spec": spec}
