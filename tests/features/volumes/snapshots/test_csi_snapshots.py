"""Test the VolumeSnapshot API with a fake CSI driver."""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.features.volumes import snapshots
from holdfast.api.objects.storage import claims, csi, sidecars
from holdfast.control.features.volumes.metrics import VOLUME_SNAPSHOTS
from holdfast.control.features.volumes.snapshot_class import create_default_class
from holdfast.control.monitoring.state import samples
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.table import examination_for
from holdfast.control.registry import Intent, IntentVerb
from holdfast.control.sessions.drivers import CsiDriverError
from holdfast.control.store.commands import ANY, Commit, StoreWrite
from tests.features.volumes.snapshots.cluster import SnapshotWorld
from tests.support.fake_csi_driver import FAILED, NAME, FakeCsiDriver, register
from tests.support.objects import claim
from tests.support.volumes import storage_class

DEFAULT = {"metadata": {"name": "disks", "annotations": {snapshots.DEFAULT_CLASS: "true"}}}


async def prepared(seed: int = 1, **class_fields: Any) -> tuple[SnapshotWorld, FakeCsiDriver]:
    """Return a cluster with the bound claim "data", and its driver."""
    world, disks = SnapshotWorld(seed), FakeCsiDriver(seed)
    world.drivers = disks
    await world.install()
    await world.node("n1")
    await register(world, "n1", csi.CREATE, csi.SNAPSHOT, csi.LIST_SNAPSHOTS)
    await world.create(claims.CLASSES, storage_class("disks", NAME, volumeBindingMode="Immediate"))
    await world.add_class("disks", NAME, **DEFAULT, **class_fields)
    await world.create(claims.CLAIMS, claim(storageClassName="disks"))
    await world.converge()
    return world, disks


def requests_to(disks: FakeCsiDriver, method: str) -> list[Any]:
    return [request for _, called, request in disks.calls if called == method]


async def test_a_snapshot_is_taken_used_and_deleted() -> None:
    secret = "csi.storage.k8s.io/snapshotter-secret-"
    parameters = {f"{secret}name": "key", f"{secret}namespace": "${volumesnapshot.namespace}"}
    world, disks = await prepared(parameters={"tier": "cold", **parameters})
    metadata = {"name": "key", "namespace": "default"}
    await world.create("secrets", {"metadata": metadata, "stringData": {"user": "me"}})
    await world.restore(storageClassName="disks")  # It waits for the snapshot.
    await world.take()
    await world.converge()
    (content,) = world.contents()
    assert world.status() == {
        "boundVolumeSnapshotContentName": content.metadata.name,
        "creationTime": world.status()["creationTime"],
        "readyToUse": True,
        "restoreSize": "1Gi",
    }
    request = requests_to(disks, "CreateSnapshot")[0]
    assert (request.parameters["tier"], dict(request.secrets)) == ("cold", {"user": "me"})
    assert not any("secret" in key for key in request.parameters)
    source = requests_to(disks, "CreateVolume")[-1].volume_content_source
    assert [source.snapshot.snapshot_id] == list(disks.snapshots)
    assert world.get(claims.CLAIMS, "copy").status.phase == "Bound"
    assert snapshots.CLAIM_FINALIZER not in world.get(claims.CLAIMS, "data").metadata.finalizers
    await world.drop()
    await world.converge()
    assert not (disks.snapshots or world.contents() or world.all(snapshots.SNAPSHOTS))
    assert not world.rejections


async def test_a_retained_snapshot_can_be_adopted_but_only_by_its_new_owner() -> None:
    world, disks = await prepared(deletionPolicy="Retain")
    await world.take()
    await world.converge()
    await world.drop()
    await world.converge()
    (content,) = world.contents()
    await world.add_snapshot("nightly", source={"volumeSnapshotContentName": content.metadata.name})
    await world.restore(storageClassName="disks")
    await world.adopt("adopted", NAME, content.handle)
    await world.adopt("typo", NAME, "unknown")
    await world.converge()
    assert "belongs to another snapshot" in world.status()["error"]["message"]
    assert world.get(claims.CLAIMS, "copy").status.phase == "Pending"
    assert world.status("adopted")["readyToUse"]
    assert 'has no snapshot "unknown"' in world.status("typo")["error"]["message"]
    await world.drop("adopted")
    await world.converge()
    assert not disks.snapshots


async def test_sources_outlive_the_work_that_needs_them() -> None:
    world, disks = await prepared()
    disks.error = CsiDriverError(FAILED, "the array is busy")
    await world.take()
    await world.converge()
    assert world.status()["error"]["message"] == "the array is busy"
    (entry,) = world.cache.list(snapshots.SNAPSHOTS)
    diagnose = examination_for(snapshots.SNAPSHOTS).diagnose
    diagnosis = diagnose(DiagnosisContext(world.cache, world.now), entry, ())
    assert diagnosis.problems == ["it is not ready: the array is busy"]
    objects = [("x", message) for message in world.all(snapshots.SNAPSHOTS)]
    text = "".join(samples.lines(VOLUME_SNAPSHOTS, f, objects) for f in VOLUME_SNAPSHOTS.families)
    assert "_ready{x} 0\nholdfast_volumesnapshot_failed{x} 1" in text
    await world.delete(claims.CLAIMS, "data")
    await world.converge()
    assert world.get(claims.CLAIMS, "data") is not None
    disks.error = None
    await world.converge()
    assert world.get(claims.CLAIMS, "data") is None
    assert "error" not in world.status()
    await world.restore(size="1Mi", storageClassName="disks")
    await world.drop()
    await world.converge()
    assert any("is larger than the claim's request" in text for _, text in world.events)
    assert disks.snapshots
    await world.delete(claims.CLAIMS, "copy")
    await world.converge()
    assert not disks.snapshots


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        ({"source": "absent"}, "(spec.source.persistentVolumeClaimName) does not exist"),
        ({"volumeSnapshotClassName": "absent"}, "(spec.volumeSnapshotClassName) does not exist"),
        ({"volumeSnapshotClassName": "standard"}, "does not belong to the volume's driver"),
    ],
)
async def test_a_mistake_is_named_in_the_status(spec: dict[str, str], message: str) -> None:
    world, _ = await prepared()
    await world.take(**spec)
    await world.converge()
    assert message in world.status()["error"]["message"]
    assert not world.contents()
    await world.drop()
    await world.converge()
    assert not world.all(snapshots.SNAPSHOTS)


async def test_a_snapshot_whose_content_is_lost_is_not_taken_again() -> None:
    world, _ = await prepared()
    await world.take()
    await world.converge()
    (entry,) = world.cache.list(snapshots.CONTENTS)
    await world.engine.commit(Commit(b"", [StoreWrite(entry.key, None, ANY)]))
    await world.converge()
    assert not (world.contents() or world.status()["readyToUse"])


@pytest.mark.parametrize("has_controller", [True, False])
async def test_the_real_programs_are_left_to_do_their_work(has_controller: bool) -> None:
    world, disks = await prepared()
    sidecar_lease = sidecars.lease_name(sidecars.Sidecar.SNAPSHOTTER, NAME)
    name = sidecars.SNAPSHOT_CONTROLLER_LEASE if has_controller else sidecar_lease
    await world.create(sidecars.LEASES, {"metadata": {"name": name, "namespace": "kube-system"}})
    await world.take()
    await world.converge()
    assert not disks.snapshots
    assert bool(world.contents()) is not has_controller
    await world.do(Intent(IntentVerb.DELETE, sidecars.LEASES, "kube-system", name))
    await world.converge()
    assert world.status()["readyToUse"]


@pytest.mark.parametrize("seed", range(12))
async def test_nothing_leaks_when_calls_fail_and_leaders_change(seed: int) -> None:
    world, disks = await prepared(seed)
    disks.failure_rate = 0.4
    await world.take()
    for _ in range(2 + 3 * seed):
        await world.step()
        if world.rng.random() < 0.3:
            world.restart()
    await world.drop()
    await world.converge()
    disks.failure_rate = 0.0
    await world.converge()
    assert not (disks.snapshots or world.contents() or world.all(snapshots.SNAPSHOTS))
    assert list(world.get(claims.CLAIMS, "data").metadata.finalizers) == [claims.CLAIM_PROTECTION]


@pytest.mark.parametrize("class_name", ["disks", "standard"])
async def test_an_unknown_data_source_never_gets_an_empty_volume(class_name: str) -> None:
    world, _ = await prepared()
    source = {"apiGroup": "example.com", "kind": "Image", "name": "debian"}
    tree = claim("image", storageClassName=class_name, dataSourceRef=source)
    tree["metadata"]["annotations"] = {claims.SELECTED_NODE: "n1"}
    await world.create(claims.CLAIMS, tree)
    await world.converge()
    assert len(world.all(claims.VOLUMES, "")) == 1
    assert any("populator for Image.example.com" in text for _, text in world.events)


async def test_a_deleted_default_class_stays_deleted() -> None:
    world, _ = await prepared()
    await world.do(Intent(IntentVerb.DELETE, snapshots.CLASSES, "", "standard"))
    await create_default_class(world.registry, world.cache)
    assert world.cache.get(snapshots.CLASSES, "", "standard") is None
