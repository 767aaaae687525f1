"""Quotas, and the pods and claims that count against them and against limit ranges."""

from __future__ import annotations

from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.quotas.names import QUOTAS
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import decoded
from tests.support.registry import RegistryLab, pod


def pod_requesting(name: str, requests: dict[str, str], limits: dict[str, str]) -> core.Pod:
    new_pod = pod(name)
    for bound, quantities in (("requests", requests), ("limits", limits)):
        for resource, text in quantities.items():
            getattr(new_pod.spec.containers[0].resources, bound)[resource].string = text
    return new_pod


def claim(name: str, size: str) -> core.PersistentVolumeClaim:
    pvc = core.PersistentVolumeClaim()
    pvc.metadata.name, pvc.metadata.namespace = name, "default"
    pvc.spec.accessModes.append("ReadWriteOnce")
    pvc.spec.resources.requests["storage"].string = size
    return pvc


def quota(
    name: str = "team", hard: dict[str, str] | None = None, **spec: Any
) -> core.ResourceQuota:
    tree = {"metadata": {"name": name, "namespace": "default"}, "spec": {"hard": hard, **spec}}
    message = decoded(core.ResourceQuota, tree)
    assert isinstance(message, core.ResourceQuota)
    return message


def used(cluster: RegistryLab, name: str = "team") -> dict[str, str]:
    """Return the `status.used` of the quota, with the quantities as strings."""
    status = cluster.get(QUOTAS, name).status
    assert status.hard.keys() == status.used.keys()
    return {key: value.string for key, value in status.used.items()}


def created(message: Any, resource: str = "pods") -> Intent:
    """Return a request to create the object."""
    return Intent(IntentVerb.CREATE, resource, "", "", message)
