"""The projected volume with a pod's service account token, CA certificate and namespace.

Nodes mount these files even if the pod does not declare the volume. The volume is added to the spec
for tools that expect the result of Kubernetes' ServiceAccount admission plugin.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core

NAME = "kube-api-access-token"
"""The volume's name.

Kubernetes randomizes the suffix. Here it is fixed, so that pods from one template have equal specs.
"""
PATH = "/var/run/secrets/kubernetes.io/serviceaccount"
TOKEN_S = 3607
"""The lifetime of every pod's default token, which is the same as in Kubernetes."""


def _volume() -> core.Volume:
    volume = core.Volume(name=NAME)
    projected = volume.volumeSource.projected
    projected.defaultMode = 0o644
    token = projected.sources.add().serviceAccountToken
    token.path, token.expirationSeconds = "token", TOKEN_S
    root_ca = projected.sources.add().configMap
    root_ca.localObjectReference.name = "kube-root-ca.crt"
    root_ca.items.add(key="ca.crt", path="ca.crt")
    field = projected.sources.add().downwardAPI.items.add(path="namespace").fieldRef
    field.apiVersion, field.fieldPath = "v1", "metadata.namespace"
    return volume


_VOLUME = _volume()
_MOUNT = core.VolumeMount(name=NAME, readOnly=True, mountPath=PATH)


def are_wanted(spec: core.PodSpec) -> bool:
    """Return whether the pod wants the token files: automountServiceAccountToken is not false."""
    return spec.automountServiceAccountToken or not spec.HasField("automountServiceAccountToken")


def is_standard(volume: core.Volume) -> bool:
    """Return whether this is the volume that `add_token_volume` adds."""
    return volume.name == NAME and volume == _VOLUME


def are_declared(spec: core.PodSpec) -> bool:
    """Return whether the pod has the service account volume."""
    volumes = spec.volumes
    return bool(volumes) and any(map(is_standard, volumes))


def add_token_volume(spec: core.PodSpec) -> None:
    """Add the volume, and mount it in each container that has nothing else at its path.

    A pod that opts out, or has a different volume of the same name, is left unchanged.
    """
    existing = next((volume for volume in spec.volumes if volume.name == NAME), None)
    if not are_wanted(spec) or (existing is not None and not is_standard(existing)):
        return
    is_used = False
    for container in (*spec.initContainers, *spec.containers):
        mounts = container.volumeMounts
        if all(mount.mountPath.strip("/") != PATH[1:] for mount in mounts):
            mounts.append(_MOUNT)
        is_used = is_used or any(mount.name == NAME for mount in mounts)
    if is_used and existing is None:
        spec.volumes.append(_VOLUME)
