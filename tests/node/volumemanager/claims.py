"""A bound claim and its volume, as the node's volume manager sees them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.storage import claims
from holdfast.node.object_cache import NodeObjectCache
from holdfast.node.volumemanager import mounter
from tests.support.objects import claim, decoded
from tests.support.volumes import mounting as mounts
from tests.support.volumes import volume


class FixedObjectCache(NodeObjectCache):
    """An object cache that serves the given objects by name."""

    def __init__(self, *objects: Any) -> None:
        super().__init__(lambda: 0.0)
        self.objects = {message.metadata.name: message for message in objects}

    async def _fetch(self, resource: str, namespace: str, name: str) -> Any:
        return self.objects.get(name)


def cluster_with_bound_claim(pv: core.PersistentVolume, **annotations: str) -> FixedObjectCache:
    """Return a cluster in which the claim "data" is bound to the volume."""
    data_claim = decoded(core.PersistentVolumeClaim, claim(volumeName=pv.metadata.name))
    data_claim.metadata.uid = pv.spec.claimRef.uid = "u"
    data_claim.metadata.annotations[claims.BIND_COMPLETED] = "yes"
    return FixedObjectCache(data_claim, pv, decoded(core.Node, {"metadata": {"name": "n1"}}))


def local(path: str = "pvc-u") -> core.PersistentVolume:
    """Return a volume as the built-in local provisioner creates it."""
    pv = decoded(core.PersistentVolume, volume(path, node="n1", local={"path": path}))
    pv.metadata.annotations[claims.PROVISIONED_BY] = claims.LOCAL
    pv.spec.persistentVolumeReclaimPolicy = "Delete"
    return pv


async def mount(pod: core.Pod, directory: Path, cluster: FixedObjectCache) -> None:
    await mounter.mount(pod, directory, mounter.VolumeSources(cluster, {}))


POD = {"metadata": {"name": "db", "namespace": "default"}, "spec": mounts("data", nodeName="n1")}
