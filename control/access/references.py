"""Find the ConfigMaps, Secrets, claims and ServiceAccount that a pod references.

The node authorizer lets a node read only these, and only while the pod is bound to it. Mirror pods
reference nothing, because nodes create them themselves.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.pods import mirrors
from holdfast.api.objects.storage import claims


def references_object(pod: core.Pod, resource: str, name: str) -> bool:
    """Return whether the pod references the named object in its namespace.

    `resource` is "configmaps", "secrets", "serviceaccounts" or "persistentvolumeclaims".
    """
    if mirrors.is_mirror(pod):
        return False
    if resource == "serviceaccounts":
        return name == (pod.spec.serviceAccountName or "default")
    if resource == claims.CLAIMS:
        return name in claims.used_by(pod)
    find = _configmaps if resource == "configmaps" else _secrets
    return any(name == referenced for referenced in find(pod.spec))


def secret_names(pod: core.Pod) -> list[str]:
    """Return the names of the Secrets that the pod references, those of its environment first."""
    return [] if mirrors.is_mirror(pod) else [*dict.fromkeys(filter(None, _secrets(pod.spec)))]


def token_audiences(pod: core.Pod) -> Iterator[str]:
    """Yield the custom audiences of the pod's projected service account tokens."""
    for volume in pod.spec.volumes:
        for projection in volume.volumeSource.projected.sources:
            if projection.serviceAccountToken.audience:
                yield projection.serviceAccountToken.audience


def _configmaps(spec: core.PodSpec) -> Iterator[str]:
    for container in _containers(spec):
        for source in container.envFrom:
            yield source.configMapRef.localObjectReference.name
        for variable in container.env:
            yield variable.valueFrom.configMapKeyRef.localObjectReference.name
    for volume in spec.volumes:
        yield volume.volumeSource.configMap.localObjectReference.name
        for projection in volume.volumeSource.projected.sources:
            yield projection.configMap.localObjectReference.name


def _secrets(spec: core.PodSpec) -> Iterator[str]:
    for container in _containers(spec):
        for source in container.envFrom:
            yield source.secretRef.localObjectReference.name
        for variable in container.env:
            yield variable.valueFrom.secretKeyRef.localObjectReference.name
    for volume in spec.volumes:
        yield volume.volumeSource.secret.secretName
        yield volume.volumeSource.azureFile.secretName
        yield volume.volumeSource.csi.nodePublishSecretRef.name
        for projection in volume.volumeSource.projected.sources:
            yield projection.secret.localObjectReference.name
    for reference in spec.imagePullSecrets:
        yield reference.name


def _containers(spec: core.PodSpec) -> Iterator[Any]:
    yield from spec.initContainers
    yield from spec.containers
    for container in spec.ephemeralContainers:
        yield container.ephemeralContainerCommon
