"""Tests for CSI drivers that deploy their own sidecars, and for non-CSI external provisioners.

The tests make the sidecars' writes themselves; tests/integration/drivers runs the real programs.

`World` is an in-memory cluster with a clock that the test controls. An `Intent` is one write
request to the API server. `prepared()` returns a two-node `World` and its fake CSI driver, which
the tests call `disks`. "theirs" is the handle of the volume that a sidecar provisioned.
"""

from __future__ import annotations

from typing import Any

import pytest

from holdfast.api.objects.storage import claims, csi
from holdfast.control.registry import Intent, IntentVerb
from tests.control.controllers.csi.storage_world import prepared, settle_storage, start_controllers
from tests.support.fake_csi_driver import NAME, FakeCsiDriver
from tests.support.objects import claim, named, pod, workload_spec
from tests.support.volumes import mounting, storage_class, volume
from tests.support.world import World

CLAIMS, VOLUMES, ATTACHMENTS = claims.CLAIMS, claims.VOLUMES, csi.ATTACHMENTS
LEASES = "leases.coordination.k8s.io"
FINALIZER, OLD_FINALIZER = "external-attacher/disks-test", "external-attacher/disks.test"
"""The attachment finalizer as the external-attacher writes it, and as earlier Holdfast releases
wrote it, with the driver's name unsanitized.
"""
SOCKETS = "/var/lib/kubelet/plugins/plugin-of-disks"
SIDECARS = [
    {"name": name, "image": f"registry.test/sig-storage/csi-{name}:v1"}
    for name in ("provisioner", "attacher", "resizer")
]
REGISTRAR = {"name": "registrar", "image": "registry.test/csi-node-driver-registrar:v2"}


def workload(name: str, *containers: Any, namespace: str = "kube-system", path: str = "") -> Any:
    """Return a workload whose socket volume is the host path `path`, or else an emptyDir."""
    source = {"hostPath": {"path": path}} if path else {"emptyDir": {}}
    spec = {"containers": list(containers), "volumes": [{"name": "sockets", **source}]}
    return named(name, namespace, **workload_spec(name, spec))


def driver(image: str = "registry.test:5000/disks:v1", *args: str) -> Any:
    """Return the CSI driver's container."""
    return {"name": "driver", "image": image, "args": list(args)}


async def report_capabilities(world: World, text: str) -> None:
    """Change what every node reports about the driver."""
    for node in ("n1", "n2"):
        annotation = {csi.CAPABILITIES_PREFIX + NAME: text}
        await world.change(
            csi.NODES, node, lambda n, a=annotation: n.metadata.annotations.update(a)
        )


async def install(world: World, mode: str = "by name") -> None:
    """Declare the sidecars without running any of their pods, as during a restart.

    `mode` selects how the controllers can detect that the driver has sidecars: "by name",
    "by socket", "by image", "by lease" or "by annotation".
    """
    served = f'"controller": ["{csi.CREATE}", "{csi.PUBLISH}", "{csi.EXPAND}"]'
    await report_capabilities(world, f'{{{served}, "endpoint": "{SOCKETS}/csi.sock"}}')
    if mode == "by name":
        other_driver = driver("other", f"--drivername={NAME}")
        await world.create("deployments.apps", workload("controller", *SIDECARS, other_driver))
    elif mode == "by socket":
        await world.create("statefulsets.apps", workload("all", *SIDECARS, path=f"{SOCKETS}/"))
    elif mode == "by image":
        newer = driver("registry.test:5000/disks:v2")
        await world.create("daemonsets.apps", workload("node", REGISTRAR, driver(), path=SOCKETS))
        await world.create("deployments.apps", workload("controller", *SIDECARS, newer))
    elif mode == "by lease":
        for prefix in ("", "external-attacher-leader-", "external-resizer-"):
            metadata = {"name": f"{prefix}disks-test", "namespace": "kube-system"}
            await world.create(LEASES, {"metadata": metadata})
    else:
        annotations = {"holdfast.dev/sidecars": "provisioner, attacher,resizer"}
        await world.create(csi.DRIVERS, {"metadata": {"name": NAME, "annotations": annotations}})


async def provision(world: World, provisioner: str = NAME, **spec: Any) -> None:
    """Create the volume that an external provisioner would create for the claim "data"."""
    reference = {"namespace": "default", "name": "data"}
    reference["uid"] = world.get(CLAIMS, "data").metadata.uid
    spec = spec or {"hostPath": None, "csi": {"driver": NAME, "volumeHandle": "theirs"}}
    pv = volume(claimRef=reference, persistentVolumeReclaimPolicy="Delete", **spec)
    pv["metadata"]["annotations"] = {claims.PROVISIONED_BY: provisioner}
    await world.create(VOLUMES, pv)
    await settle_storage(world)


async def cluster_with_claim_in_use(mode: str = "by name") -> tuple[World, FakeCsiDriver]:
    """Return a cluster with a volume from the sidecar, and a pod on n1 that waits for it."""
    world, disks = await prepared(allowVolumeExpansion=True)
    await install(world, mode)
    await world.create(CLAIMS, claim(storageClassName="disks"))
    await settle_storage(world)
    await provision(world)
    disks.volumes["theirs"] = ("disk", 1 << 30)
    await world.create("pods", pod("db", **mounting("data", nodeName="n1")))
    await settle_storage(world)
    return world, disks


async def set_attachment_state(world: World, *finalizers: str, attached: bool = True) -> None:
    """Set the attacher's finalizers and the status on the only VolumeAttachment."""
    (attachment,) = world.all(ATTACHMENTS, "")
    name = attachment.metadata.name

    def set_attached(copy: Any) -> None:
        copy.status.attached = attached

    def set_finalizers(copy: Any) -> None:
        others = [
            finalizer for finalizer in copy.metadata.finalizers if "attacher" not in finalizer
        ]
        copy.metadata.finalizers[:] = [*others, *finalizers]

    await world.change(ATTACHMENTS, name, set_attached, "status")
    await world.change(ATTACHMENTS, name, set_finalizers)
    await settle_storage(world)


async def delete_pod(world: World) -> None:
    await world.delete("pods", "db", grace_period_s=0)
    await settle_storage(world)


async def run_pod(world: World) -> None:
    await world.change("pods", "db", lambda p: setattr(p.status, "phase", "Running"), "status")
    await settle_storage(world)


def request_2gi(message: Any) -> None:
    """Raise a claim's storage request to 2Gi."""
    message.spec.resources.requests["storage"].string = "2Gi"


def claim_capacity(world: World) -> str:
    """Return the capacity in the status of the claim "data"."""
    return str(world.get(CLAIMS, "data").status.capacity.get("storage").string)


@pytest.mark.parametrize("how", ["by name", "by socket", "by image", "by lease", "by annotation"])
async def test_driver_is_not_called_for_operations_that_its_sidecars_handle(how: str) -> None:
    world, disks = await cluster_with_claim_in_use(how)
    (attachment,) = world.all(ATTACHMENTS, "")
    assert not attachment.metadata.finalizers
    assert not attachment.status.ListFields()
    await set_attachment_state(world, FINALIZER)
    await world.change(CLAIMS, "data", request_2gi)
    await delete_pod(world)
    await set_attachment_state(world, attached=False)
    assert not world.all(ATTACHMENTS, "")
    await world.delete(CLAIMS, "data")
    await settle_storage(world)
    remaining = world.get(VOLUMES, "disk")
    assert (remaining.status.phase, remaining.metadata.HasField("deletionTimestamp")) == (
        "Released",
        False,
    )
    assert not disks.calls


@pytest.mark.parametrize("case", ["another driver", "tenant", "declared none"])
async def test_other_sidecars_do_not_stop_a_driver_that_has_none(case: str) -> None:
    world, disks = await prepared()
    if case == "another driver":
        other = driver("other", f"--drivername=more.{NAME}")
        await world.create("deployments.apps", workload("other", *SIDECARS, other))
    elif case == "tenant":
        other_driver = driver("other", f"--drivername={NAME}")
        await world.create(
            "deployments.apps", workload("a", *SIDECARS, other_driver, namespace="default")
        )
        await world.create(LEASES, {"metadata": {"name": "disks-test", "namespace": "default"}})
    else:
        await install(world)
        metadata = {"name": NAME, "annotations": {"holdfast.dev/sidecars": "none"}}
        await world.create(csi.DRIVERS, {"metadata": metadata})
    await world.create(CLAIMS, claim(storageClassName="disks"))
    await settle_storage(world)
    assert len(disks.volumes) == 1


async def test_pending_operations_of_uninstalled_sidecars_are_completed() -> None:
    world, disks = await cluster_with_claim_in_use()
    await set_attachment_state(world, FINALIZER)
    await world.change(VOLUMES, "disk", lambda pv: pv.metadata.finalizers.append(FINALIZER))
    disks.attached.add(("theirs", "id-of-n1"))
    await delete_pod(world)
    await world.delete(CLAIMS, "data")
    await settle_storage(world)
    (controller,) = world.all("deployments.apps", "kube-system")
    await world.do(
        Intent(IntentVerb.DELETE, "deployments.apps", "kube-system", controller.metadata.name)
    )
    await settle_storage(world)
    assert not disks.attached
    assert not disks.volumes
    assert not world.all(VOLUMES, "")


# `detected` is whether the sidecars' Deployment still exists for the controllers to find.
@pytest.mark.parametrize("detected", [True, False])
async def test_legacy_attachment_is_removed_after_the_sidecar_detaches_it(
    detected: bool,
) -> None:
    world, _ = await cluster_with_claim_in_use()
    await report_capabilities(world, "{}")  # The controller service runs in a separate pod.
    if not detected:
        await world.do(Intent(IntentVerb.DELETE, "deployments.apps", "kube-system", "controller"))
    world.start()  # With no arguments, this stops all controllers.
    await set_attachment_state(world, OLD_FINALIZER, FINALIZER)
    await delete_pod(world)
    await world.delete(ATTACHMENTS, world.all(ATTACHMENTS, "")[0].metadata.name)
    await set_attachment_state(world, OLD_FINALIZER, attached=False)
    start_controllers(world)
    await settle_storage(world)
    assert not world.all(ATTACHMENTS, "")


@pytest.mark.parametrize("deleted_before", [True, False])
async def test_volume_attached_by_an_earlier_release_is_detached(deleted_before: bool) -> None:
    """With `deleted_before`, the attachment is deleted before the upgraded controllers start."""
    world, disks = await prepared()
    await world.create(CLAIMS, claim(storageClassName="disks"))
    await world.create("pods", pod("db", **mounting("data", nodeName="n1")))
    await settle_storage(world)
    world.start()  # With no arguments, this stops all controllers.
    await set_attachment_state(world, OLD_FINALIZER)
    if deleted_before:
        await world.delete(ATTACHMENTS, world.all(ATTACHMENTS, "")[0].metadata.name)
    start_controllers(world)
    await settle_storage(world)
    assert (FINALIZER in world.all(ATTACHMENTS, "")[0].metadata.finalizers) != deleted_before
    await delete_pod(world)
    assert not disks.attached
    assert not world.all(ATTACHMENTS, "")


async def test_node_expansion_completes_a_resize_by_the_sidecar() -> None:
    world, disks = await cluster_with_claim_in_use()
    await world.change(CLAIMS, "data", request_2gi)

    async def report_resize_step(step: str, condition: str) -> None:
        def write(message: Any) -> None:
            message.status.allocatedResourceStatuses["storage"] = step
            message.status.conditions.add(type=condition, status="True")

        await world.change(CLAIMS, "data", write, "status")
        await settle_storage(world)

    await report_resize_step("ControllerResizeInProgress", "Resizing")
    disks.volumes["theirs"] = ("disk", 2 << 30)
    await world.change(
        VOLUMES, "disk", lambda v: setattr(v.spec.capacity["storage"], "string", "2Gi")
    )
    await report_resize_step("NodeResizePending", "FileSystemResizePending")
    assert claim_capacity(world) == "1Gi"
    await run_pod(world)
    assert [(node, method) for node, method, _ in disks.calls] == [("n1", "NodeExpandVolume")]
    status = world.get(CLAIMS, "data").status
    assert (claim_capacity(world), [*status.conditions], [*status.allocatedResourceStatuses]) == (
        "2Gi",
        [],
        [],
    )


async def test_a_driver_may_expand_on_the_node_only_and_gets_its_secret() -> None:
    secret = "csi.storage.k8s.io/node-expand-secret"
    parameters = {f"{secret}-name": "key", f"{secret}-namespace": "default"}
    world, disks = await prepared(allowVolumeExpansion=True, parameters=parameters)
    await report_capabilities(world, f'{{"controller": ["{csi.CREATE}"], "nodeExpands": true}}')
    await world.create(CLAIMS, claim(storageClassName="disks"))
    await world.create("pods", pod("db", **mounting("data", nodeName="n1")))
    await run_pod(world)
    ((handle, (name, _)),) = disks.volumes.items()
    disks.volumes[handle] = (name, 2 << 30)
    await world.change(CLAIMS, "data", request_2gi)
    await settle_storage(world)
    assert ("VolumeResizeFailed", 'secret "default/key" not found') in world.events
    metadata = {"name": "key", "namespace": "default"}
    await world.create("secrets", {"metadata": metadata, "stringData": {"passphrase": "x"}})
    await settle_storage(world)
    assert [method for _, method, _ in disks.calls] == ["CreateVolume", "NodeExpandVolume"]
    assert dict(disks.calls[-1][2].secrets) == {"passphrase": "x"}
    assert claim_capacity(world) == "2Gi"


async def test_driver_can_opt_out_of_extra_create_metadata() -> None:
    world, disks = await prepared()
    metadata = {"name": NAME, "annotations": {"holdfast.dev/extra-create-metadata": "false"}}
    await world.create(csi.DRIVERS, {"metadata": metadata})
    await world.create(CLAIMS, claim(storageClassName="disks"))
    await settle_storage(world)
    assert not disks.calls[0][2].parameters


async def test_a_directory_that_claims_may_share_is_never_deleted() -> None:
    world, disks = await prepared()
    await world.create(CLAIMS, claim(storageClassName=""))
    source = {"driver": NAME, "volumeHandle": "server#share#${pvc.metadata.name}#pvc-1#"}
    await provision(world, hostPath=None, csi=source)
    await world.change(
        VOLUMES, "disk", lambda v: v.metadata.finalizers.append(claims.PROVISIONER_FINALIZER)
    )
    await world.delete(CLAIMS, "data")
    await settle_storage(world)
    status = world.get(VOLUMES, "disk").status
    assert (status.phase, "may share its directory" in status.message) == ("Failed", True)
    await world.delete(VOLUMES, "disk")
    await settle_storage(world)
    assert not world.all(VOLUMES, "")
    assert not disks.calls


@pytest.mark.parametrize("volume_first", [False, True])
async def test_non_csi_provisioner_is_requested_and_its_volume_is_released(
    volume_first: bool,
) -> None:
    world, _ = await prepared()
    name = "example.com/paths"
    await world.create(claims.CLASSES, storage_class("paths", name, volumeBindingMode="Immediate"))
    await world.create(CLAIMS, claim(storageClassName="paths"))
    await settle_storage(world)
    annotations = world.get(CLAIMS, "data").metadata.annotations
    assert annotations.get("volume.beta.kubernetes.io/storage-provisioner") == name
    await provision(world, name, storageClassName="paths")
    await world.change(
        VOLUMES, "disk", lambda v: v.metadata.finalizers.append(claims.PROVISIONER_FINALIZER)
    )
    if volume_first:
        await world.delete(VOLUMES, "disk")
    await world.delete(CLAIMS, "data")
    await settle_storage(world)
    assert world.get(VOLUMES, "disk").status.phase == "Released"
