"""The files of a pod's service account, written into the pod as a volume. Pure module.

Nodes mount them also where the pod does not say so. The volume is for those who read pods as
Kubernetes' admission plugin ServiceAccount leaves them.
"""

from __future__ import annotations

from holdfast.api.core.v1 import core_pb2 as core

FEATURE = "ServiceAccountVolume"
"""Of agents that know the volume for what they mount anyway."""
NAME = "kube-api-access-token"
"""Kubernetes draws the last five characters. With fixed ones, equal pods stay equal."""
PATH = "/var/run/secrets/kubernetes.io/serviceaccount"
TOKEN_S = 3607
"""How long the token lives that every pod is given: Kubernetes' own number."""


def _volume() -> core.Volume:
    volume = core.Volume(name=NAME)
    projected = volume.volumeSource.projected
    projected.defaultMode = 0o644
    token = projected.sources.add().serviceAccountToken
    token.path, token.expirationSeconds = "token", TOKEN_S
    authority = projected.sources.add().configMap
    authority.localObjectReference.name = "kube-root-ca.crt"
    authority.items.add(key="ca.crt", path="ca.crt")
    field = projected.sources.add().downwardAPI.items.add(path="namespace").fieldRef
    field.apiVersion, field.fieldPath = "v1", "metadata.namespace"
    return volume


_VOLUME = _volume()
_MOUNT = core.VolumeMount(name=NAME, readOnly=True, mountPath=PATH)


def are_wanted(spec: core.PodSpec) -> bool:
    """Whether the pod has not declined them."""
    return spec.automountServiceAccountToken or not spec.HasField("automountServiceAccountToken")


def is_standard(volume: core.Volume) -> bool:
    """Whether this is the volume that `declare` adds."""
    return volume.name == NAME and volume == _VOLUME


def are_declared(spec: core.PodSpec) -> bool:
    """Whether the pod has that volume."""
    volumes = spec.volumes
    return bool(volumes) and any(map(is_standard, volumes))


def declare(spec: core.PodSpec) -> None:
    """Mount the volume in each container that has nothing else there. A pod that declines, or has
    another volume of that name, stays as it is."""
    there = next((volume for volume in spec.volumes if volume.name == NAME), None)
    if not are_wanted(spec) or (there is not None and not is_standard(there)):
        return
    is_used = False
    for container in (*spec.initContainers, *spec.containers):
        mounts = container.volumeMounts
        if all(mount.mountPath.strip("/") != PATH[1:] for mount in mounts):
            mounts.append(_MOUNT)
        is_used = is_used or any(mount.name == NAME for mount in mounts)
    if is_used and there is None:
        spec.volumes.append(_VOLUME)
