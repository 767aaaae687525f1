"""Tests for the built-in CSI controllers, against a fake driver.

They cover provisioning, attachment, expansion, modification and deletion. A property test checks
that no volume is lost or leaked when calls fail and controllers restart.

`World` is an in-memory cluster, and its `settle` runs the controllers until they are idle. An
`Intent` is one write request to the API server.

`disks` is the fake driver. Its `calls` are (node, method, request), its `volumes` map each volume
ID to (name, size), and `attached` holds (volume ID, node ID) pairs.
"""

from __future__ import annotations

import asyncio
import random
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api.objects.storage import claims, csi
from holdfast.control.controllers.csi import (
    CsiAttacher,
)
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.sessions.drivers import CsiDriverError
from tests.control.controllers.csi.storage_world import (
    ATTACHMENTS,
    CLAIMS,
    CLASSES,
    VOLUMES,
    prepared,
    settle_storage,
    start_controllers,
    sync_node_finalizers,
)
from tests.control.controllers.writes import create_intent, write
from tests.support.fake_csi_driver import NAME, register
from tests.support.objects import claim, pod
from tests.support.volumes import mounting, storage_class
from tests.support.world import World


async def test_volume_is_provisioned_attached_detached_and_deleted() -> None:
    parameters = {"kind": "fast", "csi.storage.k8s.io/fstype": "ext4"}
    world, disks = await prepared(parameters=parameters, mountOptions=["noatime"])
    await world.create(CLAIMS, claim(size="3Gi", storageClassName="disks"))
    await settle_storage(world)
    pvc = world.get(CLAIMS, "data")
    volume = world.get(VOLUMES, pvc.spec.volumeName)
    source = volume.spec.persistentVolumeSource.csi
    assert pvc.status.phase == "Bound"
    assert list(disks.volumes) == [source.volumeHandle]
    assert volume.spec.capacity.get("storage").string == "3Gi"
    assert (source.fsType, [*volume.spec.mountOptions]) == ("ext4", ["noatime"])
    (request,) = [request for _, method, request in disks.calls if method == "CreateVolume"]
    assert dict(request.parameters) == {
        "kind": "fast",
        "csi.storage.k8s.io/pvc/name": "data",
        "csi.storage.k8s.io/pvc/namespace": "default",
        "csi.storage.k8s.io/pv/name": volume.metadata.name,
    }

    await world.create("pods", pod("db", **mounting("data", nodeName="n2")))
    await settle_storage(world)
    assert disks.attached == {(source.volumeHandle, "id-of-n2")}
    (attachment,) = world.all(ATTACHMENTS, "")
    assert dict(attachment.status.attachmentMetadata) == {"device": "sdb"}
    await world.delete("pods", "db", grace_period_s=0)
    await world.wait(60, agents=False)
    assert disks.attached, "the node agent has not released the volume yet"
    await settle_storage(world)
    assert not disks.attached
    await world.delete(CLAIMS, "data")
    await settle_storage(world)
    assert not disks.volumes
    assert not world.all(VOLUMES, "")


async def test_volume_is_detached_from_one_node_before_it_is_attached_to_another() -> None:
    world, disks = await prepared()
    await world.create(CLAIMS, claim(storageClassName="disks"))
    await world.create("pods", pod("one", **mounting("data", nodeName="n1")))
    await settle_storage(world)
    await world.create("pods", pod("two", **mounting("data", nodeName="n2")))
    await world.wait(60, agents=False)
    assert ("FailedAttachVolume", "the volume is still attached to node n1") in world.events
    await world.delete("pods", "one", grace_period_s=0)
    # The node can no longer confirm that it unmounted the volume.
    await world.delete("nodes", "n1")
    await settle_storage(world)
    assert {node for _, node in disks.attached} == {"id-of-n2"}


async def test_exhausted_capacity_clears_the_selected_node() -> None:
    world, disks = await prepared(volumeBindingMode=claims.WAIT)
    disks.error = CsiDriverError(8, "the disk is full")  # 8 is RESOURCE_EXHAUSTED.
    await world.create(CLAIMS, claim(storageClassName="disks"))
    choose = lambda pvc: pvc.metadata.annotations.update({claims.SELECTED_NODE: "n1"})  # noqa: E731
    await world.change(CLAIMS, "data", choose)
    await world.settle(agents=False)
    assert claims.SELECTED_NODE not in world.get(CLAIMS, "data").metadata.annotations
    text = 'failed to provision volume with StorageClass "disks": the disk is full'
    assert ("ProvisioningFailed", text) in world.events
    assert disks.calls[0][0] == "n1", "the driver on the selected node must be called"


async def test_volume_is_expanded_by_the_controller_and_then_on_the_node() -> None:
    world, disks = await prepared(allowVolumeExpansion=True)
    limited = {"resources": {"requests": {"storage": "1Gi"}, "limits": {"storage": "4Gi"}}}
    await world.create(CLAIMS, claim(storageClassName="disks", **limited))
    await settle_storage(world)
    (request,) = [request for _, method, request in disks.calls if method == "CreateVolume"]
    assert request.capacity_range.limit_bytes == 4 << 30
    request_2gi = lambda pvc: setattr(pvc.spec.resources.requests["storage"], "string", "2Gi")  # noqa: E731
    await world.change(CLAIMS, "data", request_2gi)
    await settle_storage(world)
    assert [size for _, size in disks.volumes.values()] == [2 << 30]
    capacity = lambda: world.get(CLAIMS, "data").status.capacity.get("storage").string  # noqa: E731
    assert capacity() == "1Gi", "the file system has not been expanded yet"
    assert world.get(CLAIMS, "data").status.allocatedResources.get("storage").string == "2Gi"
    await world.create("pods", pod("db", **mounting("data", nodeName="n2")))
    await settle_storage(world)
    set_running = lambda pod: setattr(pod.status, "phase", "Running")  # noqa: E731
    await world.change("pods", "db", set_running, "status")
    await settle_storage(world)
    assert [node for node, method, _ in disks.calls if method == "NodeExpandVolume"] == ["n2"]
    assert capacity() == "2Gi"


async def test_claim_is_cloned_from_another_claim() -> None:
    world, disks = await prepared()
    source = {"dataSource": {"kind": "PersistentVolumeClaim", "name": "data"}}
    await world.create(CLAIMS, claim("copy", storageClassName="disks", **source))
    await world.settle(agents=False)
    assert any("cannot clone volumes (spec.dataSource)" in text for _, text in world.events)
    for node in ("n1", "n2"):
        await world.delete(csi.NODES, node)
        await register(world, node, csi.CREATE, csi.CLONE)
    await world.settle(agents=False)
    assert any("does not exist or has no volume yet" in text for _, text in world.events)
    assert not disks.calls
    await world.create(CLAIMS, claim(storageClassName="disks"))
    await settle_storage(world)
    first, copy = [request for _, method, request in disks.calls if method == "CreateVolume"]
    assert not first.HasField("volume_content_source")
    pv = world.get(VOLUMES, world.get(CLAIMS, "data").spec.volumeName)
    handle = pv.spec.persistentVolumeSource.csi.volumeHandle
    assert copy.volume_content_source.volume.volume_id == handle
    assert world.get(CLAIMS, "copy").status.phase == "Bound"


async def test_volume_follows_the_attributes_class_of_its_claim() -> None:
    world, disks = await prepared()
    for node in ("n1", "n2"):
        await world.delete(csi.NODES, node)
        await register(world, node, csi.CREATE, csi.MODIFY)
    await world.create(CLAIMS, claim(storageClassName="disks", volumeAttributesClassName="slow"))
    await settle_storage(world)
    assert not disks.calls
    for name in ("slow", "fast"):
        attributes_class = {
            "metadata": {"name": name},
            "driverName": NAME,
            "parameters": {"speed": name},
        }
        await world.create(csi.ATTRIBUTES, attributes_class)
    await settle_storage(world)
    (creation,) = [request for _, method, request in disks.calls if method == "CreateVolume"]
    assert dict(creation.mutable_parameters) == {"speed": "slow"}

    def faster(message: Any) -> None:
        message.spec.volumeAttributesClassName = "fast"

    def slower(message: Any) -> None:
        message.spec.volumeAttributesClassName = "slow"

    await world.change(CLAIMS, "data", faster)
    await settle_storage(world)
    _, method, request = disks.calls[-1]
    assert (method, dict(request.mutable_parameters)) == (
        "ControllerModifyVolume",
        {"speed": "fast"},
    )
    assert world.get(CLAIMS, "data").status.currentVolumeAttributesClassName == "fast"
    for node in ("n1", "n2"):
        await world.delete(csi.NODES, node)
    await world.change(CLAIMS, "data", slower)
    await settle_storage(world)
    await register(world, "n1", csi.CREATE, csi.MODIFY)
    await settle_storage(world)
    assert world.get(CLAIMS, "data").status.currentVolumeAttributesClassName == "slow"


async def test_driver_topology_becomes_node_labels() -> None:
    world, _ = await prepared()
    for name, rack in (("n3", "r3"), ("n4", "no label!")):
        await world.node(name)
        await register(world, name, topology=rack)
    await settle_storage(world)
    assert world.get("nodes", "n3").metadata.labels.get(f"{NAME}/rack") == "r3"
    assert f"{NAME}/rack" not in world.get("nodes", "n4").metadata.labels


async def test_a_claim_of_an_unknown_driver_waits_and_can_be_deleted() -> None:
    world, _ = await prepared()
    await world.create(CLASSES, storage_class("other", "none.test", volumeBindingMode="Immediate"))
    await world.create(CLAIMS, claim(storageClassName="other"))
    await world.settle(agents=False)
    text = 'waiting for the controller service of the driver "none.test" on a node'
    assert ("ExternalProvisioning", text) in world.events
    await world.delete(CLAIMS, "data")
    await world.settle(agents=False)
    assert world.get(CLAIMS, "data") is None


DISTURBANCES = (
    "claim",
    "claim",
    "pod",
    "pod",
    "delete claim",
    "delete pod",
    "crash",
    "steps",
    "steps",
    "nodes",
)
"""The disturbances that the property test draws from. Repeated ones are more likely.

"claim" and "pod" create such an object, "crash" restarts the controllers, "steps" lets them run for
a few steps, and "nodes" lets the simulated node agents update their finalizers.
"""


async def disturb(world: World, name: str, rng: random.Random) -> None:
    """Apply the disturbance `name`, which is one of `DISTURBANCES`."""
    target = f"x{rng.randrange(2)}"
    if name == "crash":
        start_controllers(world)
    elif name == "steps":
        for _ in range(rng.randrange(15)):
            await world.step()
    elif name == "nodes":
        await sync_node_finalizers(world)
    elif name == "claim":
        await write(world, create_intent(CLAIMS, claim(target, storageClassName="disks")))
    elif name == "pod":
        spec = mounting(target, nodeName=rng.choice(("n1", "n2")))
        await write(world, create_intent("pods", pod(target, **spec)))
    else:
        resource = CLAIMS if name == "delete claim" else "pods"
        grace = {"grace_period_s": 0} if resource == "pods" else {}
        await write(world, Intent(IntentVerb.DELETE, resource, "default", target, **grace))


async def play(actions: list[str], seed: int) -> None:
    """Apply the disturbances while driver calls fail at random, then check for lost volumes.

    The driver's volumes and attachments must match the API objects.
    """
    world, disks = await prepared(seed)
    disks.failure_rate = 0.3
    for name in actions:
        await disturb(world, name, world.rng)
    disks.failure_rate = 0.0
    await settle_storage(world)
    volumes = {obj.spec.persistentVolumeSource.csi.volumeHandle for obj in world.all(VOLUMES, "")}
    assert disks.volumes.keys() == volumes, "a volume was leaked or lost"
    for pvc in world.all(CLAIMS):
        assert pvc.metadata.HasField("deletionTimestamp") or pvc.status.phase == "Bound"
    attached_nodes = {obj.spec.nodeName for obj in world.all(ATTACHMENTS, "")}
    assert {node.removeprefix("id-of-") for _, node in disks.attached} == attached_nodes


@settings(max_examples=50, deadline=None)
@given(st.lists(st.sampled_from(DISTURBANCES), max_size=16), st.integers(0, 2**16))
def test_no_volume_is_lost_or_leaked(acts: list[str], seed: int) -> None:
    asyncio.run(play(acts, seed))


async def test_attachments_created_by_others_are_left_alone(world: World) -> None:
    spec = {"attacher": "other.example", "nodeName": "n1", "source": {"persistentVolumeName": "v"}}
    world.start(CsiAttacher())
    await world.create(ATTACHMENTS, {"metadata": {"name": "theirs"}, "spec": spec})
    await world.settle()
    assert [attachment.metadata.name for attachment in world.all(ATTACHMENTS, "")] == ["theirs"]
