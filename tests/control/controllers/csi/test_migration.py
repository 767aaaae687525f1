"""Tests for CSI migration: in-tree cloud disk sources are handled by the matching CSI driver.

`World` is an in-memory cluster with a clock that the test controls.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.objects.storage import claims, csi
from tests.control.controllers.csi.storage_world import settle_storage, start_controllers
from tests.support.fake_csi_driver import FakeCsiDriver, register
from tests.support.objects import claim, pod
from tests.support.volumes import mounting, storage_class, volume
from tests.support.world import World

CLAIMS, VOLUMES, CLASSES = claims.CLAIMS, claims.VOLUMES, claims.CLASSES
NAME = "ebs.csi.aws.com"
DISK = {"awsElasticBlockStore": {"volumeID": "aws://a/vol-1", "fsType": "ext4"}}


async def prepare_cluster() -> tuple[World, FakeCsiDriver]:
    """Return a two-node cluster with running storage controllers, and its fake EBS driver."""
    world, driver = await World(1).boot(), FakeCsiDriver(1, NAME)
    world.drivers = driver
    for node in ("n1", "n2"):
        await world.node(node)
        await register(world, node, name=NAME)
    start_controllers(world)
    driver.volumes["vol-1"] = ("by hand", 1 << 30)
    return world, driver


def pod_with_inline_disk(name: str, node: str) -> Any:
    return pod(name, volumes=[{"name": "v", **DISK}], nodeName=node)


async def test_inline_disk_is_attached_and_detached() -> None:
    world, driver = await prepare_cluster()
    await world.create("pods", pod_with_inline_disk("one", "n1"))
    await settle_storage(world)
    assert driver.attached == {("vol-1", "id-of-n1")}
    (attachment,) = world.all(csi.ATTACHMENTS, "")
    source = attachment.spec.source.inlineVolumeSpec.persistentVolumeSource.csi
    assert (source.driver, source.volumeHandle) == (NAME, "vol-1")
    await world.create("pods", pod_with_inline_disk("two", "n2"))
    await world.wait(20, agents=False)
    assert ("FailedAttachVolume", "the volume is still attached to node n1") in world.events
    await world.delete("pods", "one", grace_period_s=0)
    await settle_storage(world)
    assert driver.attached == {("vol-1", "id-of-n2")}
    await world.delete("pods", "two", grace_period_s=0)
    await settle_storage(world)
    assert not driver.attached
    assert not world.all(csi.ATTACHMENTS, "")


async def test_in_tree_volume_keeps_its_source_and_is_attached() -> None:
    world, driver = await prepare_cluster()
    await world.create(VOLUMES, volume(hostPath=None, **DISK))
    await world.create(CLAIMS, claim(storageClassName=""))
    await world.create("pods", pod("db", **mounting("data", nodeName="n1")))
    await settle_storage(world)
    assert world.get(CLAIMS, "data").status.phase == "Bound"
    assert driver.attached == {("vol-1", "id-of-n1")}
    assert world.get(VOLUMES, "disk").spec.persistentVolumeSource.HasField("awsElasticBlockStore")


async def test_in_tree_storage_class_is_provisioned_by_the_csi_driver() -> None:
    world, driver = await prepare_cluster()
    extra = {"parameters": {"type": "gp2", "fsType": "xfs"}, "volumeBindingMode": "Immediate"}
    await world.create(CLASSES, storage_class("gp2", "kubernetes.io/aws-ebs", **extra))
    await world.create(CLAIMS, claim(storageClassName="gp2"))
    await settle_storage(world)
    pv = world.get(VOLUMES, world.get(CLAIMS, "data").spec.volumeName)
    source = pv.spec.persistentVolumeSource.csi
    assert (source.driver, source.fsType) == (NAME, "xfs")
    (request,) = [request for _, method, request in driver.calls if method == "CreateVolume"]
    assert dict(request.parameters) == {
        "type": "gp2",
        "csi.storage.k8s.io/pvc/name": "data",
        "csi.storage.k8s.io/pvc/namespace": "default",
        "csi.storage.k8s.io/pv/name": pv.metadata.name,
    }
    await world.delete(CLAIMS, "data")
    await settle_storage(world)
    assert [*driver.volumes] == ["vol-1"]
