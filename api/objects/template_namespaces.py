"""Template namespaces, whose objects are stored and validated but take no effect in this cluster.

The registry allocates nothing for a template, and ordinary controllers do not see it. A federation
copies templates to its members.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Protocol

TEMPLATES_FOR = "holdfast.dev/templates-for"
"""The label of a template namespace. Its value is the namespace that the members use."""
_LABEL_BYTES = TEMPLATES_FOR.encode()
KINDS: Mapping[str, str] = {
    "deployments.apps": "Deployment",
    "statefulsets.apps": "StatefulSet",
    "daemonsets.apps": "DaemonSet",
    "jobs.batch": "Job",
    "cronjobs.batch": "CronJob",
    "configmaps": "ConfigMap",
    "secrets": "Secret",
    "serviceaccounts": "ServiceAccount",
    "persistentvolumeclaims": "PersistentVolumeClaim",
    "services": "Service",
    "serviceexports.multicluster.x-k8s.io": "ServiceExport",
    "ingresses.networking.k8s.io": "Ingress",
    "httproutes.gateway.networking.k8s.io": "HTTPRoute",
    "grpcroutes.gateway.networking.k8s.io": "GRPCRoute",
    "networkpolicies.networking.k8s.io": "NetworkPolicy",
    "horizontalpodautoscalers.autoscaling": "HorizontalPodAutoscaler",
    "poddisruptionbudgets.policy": "PodDisruptionBudget",
    "servicelevelobjectives.holdfast.dev": "ServiceLevelObjective",
}
"""The kinds that can be templates, by resource. None of them grants a permission."""
_AUTOMATIC = (("configmaps", "kube-root-ca.crt"), ("serviceaccounts", "default"))
"""The objects that every namespace gets from its own cluster."""


class ObjectGetter(Protocol):
    """The part of the cache that finds one object."""

    def get(self, resource: str, namespace: str, name: str, /) -> Any:
        """Return the object's cache entry, or None."""


def target_namespace(view: ObjectGetter, namespace: str) -> str:
    """Return the namespace for which `namespace` holds templates, or "" if it holds none."""
    entry = view.get("namespaces", "", namespace)
    # This runs for every write, and searching the stored bytes is cheaper than reading the labels.
    # `in` would first try the label as an integer, and discard an exception.
    if entry is None or entry.data.find(_LABEL_BYTES) < 0:
        return ""
    return str(entry.message.metadata.labels.get(TEMPLATES_FOR, ""))


def is_template(view: ObjectGetter, resource: str, namespace: str, name: str) -> bool:
    """Return whether an object with this key is a template."""
    return (
        resource in KINDS
        and bool(target_namespace(view, namespace))
        and (resource, name) not in _AUTOMATIC
    )
