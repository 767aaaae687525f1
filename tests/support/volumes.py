"""Manifests of PersistentVolumeClaims, PersistentVolumes and StorageClasses for tests."""

from __future__ import annotations

from typing import Any

from holdfast.api.objects.storage import claims
from holdfast.control.controllers.persistentvolume import ClaimBinder, VolumeLifecycleController
from tests.support.objects import claim, pod
from tests.support.world import World

CLAIMS, VOLUMES = claims.CLAIMS, claims.VOLUMES


def volume(name: str = "disk", size: str = "1Gi", node: str = "", **spec: Any) -> dict[str, Any]:
    """Return a hostPath volume at /srv/NAME, or a local volume at that path if `node` is given."""
    source: dict[str, Any] = {"hostPath": {"path": f"/srv/{name}"}}
    if node:
        wanted = [{"key": "metadata.name", "operator": "In", "values": [node]}]
        affinity = {"required": {"nodeSelectorTerms": [{"matchFields": wanted}]}}
        source = {"local": {"path": f"/srv/{name}"}, "nodeAffinity": affinity}
    return {
        "metadata": {"name": name},
        "spec": {"capacity": {"storage": size}, "accessModes": ["ReadWriteOnce"], **source, **spec},
    }


def storage_class(name: str = "local", provisioner: str = claims.LOCAL, **extra: Any) -> Any:
    """Return a WaitForFirstConsumer StorageClass, by default of the built-in local provisioner."""
    waits = {"volumeBindingMode": claims.WAIT}
    return {"metadata": {"name": name}, "provisioner": provisioner, **waits, **extra}


def mounting(*names: str, **spec: Any) -> dict[str, Any]:
    """Return the pod spec fields that declare a volume for each named claim."""
    volumes = [{"name": n, "persistentVolumeClaim": {"claimName": n}} for n in names]
    return {"volumes": volumes, **spec}


async def provisioned_world(**spec: Any) -> World:
    """Return a cluster with a default-class claim, bound for the pod "db" on a 100Gi node."""
    world = await World().boot()
    await world.node()
    await resize_disk(world, "100Gi")
    world.start(ClaimBinder(), VolumeLifecycleController())
    await world.create(CLAIMS, claim(**spec))
    await world.create("pods", pod("db", **mounting("data", nodeName="n1")))
    await world.settle(agents=False)
    return world


async def resize_disk(world: World, size: str) -> None:
    def report(node: Any) -> None:
        node.status.capacity.get_or_create("ephemeral-storage").string = size

    await world.change("nodes", "n1", report, "status")
