"""An in-memory cluster with the storage controllers and a fake CSI driver."""

from __future__ import annotations

from typing import Any

from holdfast.api.objects.storage import claims, csi
from holdfast.control.controllers.csi import (
    CsiAttacher,
    CsiDeleter,
    CsiModifier,
    CsiProvisioner,
    CsiResizer,
    CsiTopologyLabeler,
)
from holdfast.control.controllers.persistentvolume import ClaimBinder, VolumeLifecycleController
from holdfast.control.registry import Intent, IntentVerb
from tests.control.controllers.writes import write
from tests.support.fake_csi_driver import NAME, FakeCsiDriver, register
from tests.support.volumes import storage_class
from tests.support.world import World

CLAIMS, VOLUMES, CLASSES, ATTACHMENTS = (
    claims.CLAIMS,
    claims.VOLUMES,
    claims.CLASSES,
    csi.ATTACHMENTS,
)


def start_controllers(world: World) -> None:
    """Start or restart all storage controllers."""
    csi_controllers = (CsiProvisioner(), CsiDeleter(), CsiAttacher(), CsiResizer(), CsiModifier())
    world.start(ClaimBinder(), VolumeLifecycleController(), *csi_controllers, CsiTopologyLabeler())


async def prepared(seed: int = 1, **extra: Any) -> tuple[World, FakeCsiDriver]:
    """Return a two-node cluster with running storage controllers, and its fake CSI driver.

    `extra` holds fields of the StorageClass "disks".
    """
    world, disks = await World(seed).boot(), FakeCsiDriver(seed)
    world.drivers = disks
    for name in ("n1", "n2"):
        await world.node(name)
        await register(world, name)
    immediate = {"volumeBindingMode": "Immediate"}
    await world.create(CLASSES, storage_class("disks", NAME, **{**immediate, **extra}))
    start_controllers(world)
    return world, disks


async def settle_storage(world: World) -> None:
    """Run the controllers and the simulated node agents until nothing is left to do."""
    for _ in range(20):
        await world.wait(60, agents=False)
        if not await sync_node_finalizers(world) and not world.requeue_at:
            return


async def sync_node_finalizers(world: World) -> bool:
    """Simulate the node agents, which hold a finalizer on an attachment while its node has pods.

    Return whether any attachment needed a change.
    """
    changed = False
    for entry in world.cache.list(ATTACHMENTS):
        attachment = entry.message
        node, has_finalizer = (
            attachment.spec.nodeName,
            csi.ON_NODE in attachment.metadata.finalizers,
        )
        has_pods = any(other.spec.nodeName == node for other in world.all("pods"))
        if has_finalizer == has_pods or (not has_finalizer and not attachment.status.attached):
            continue
        if not has_finalizer and attachment.metadata.HasField("deletionTimestamp"):
            continue
        copy = type(attachment)()
        copy.CopyFrom(attachment)
        remaining = [other for other in attachment.metadata.finalizers if other != csi.ON_NODE]
        copy.metadata.finalizers[:] = remaining if has_finalizer else [*remaining, csi.ON_NODE]
        await write(world, Intent(IntentVerb.UPDATE, *entry.key, copy))
        changed = True
    return changed
