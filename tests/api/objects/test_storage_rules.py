"""Test the validation of persistent volumes, claims and storage classes.

These tests cover updates and unsupported fields. New objects are mostly covered in
tests/kubernetes, which compares Holdfast with results recorded from Kubernetes.

The fixture `validator` (see conftest.py) defaults and validates a manifest as the API server does.
Its method `causes` returns the field errors of a new object, `update` returns the field errors of
an update and `unsupported` returns the errors for fields that Holdfast does not support.
"""

from __future__ import annotations

from typing import Any

import pytest

from tests.api.objects.conftest import Validator
from tests.support.objects import claim
from tests.support.volumes import storage_class, volume

CLAIMS, VOLUMES, CLASSES = (
    "persistentvolumeclaims", "persistentvolumes", "storageclasses.storage.k8s.io",
)  # fmt: skip


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        (
            {"dataSourceRef": {"kind": "PersistentVolumeClaim", "name": "s", "namespace": "n"}},
            "spec.dataSourceRef.namespace",
        ),
        (
            {"resources": {"requests": {"storage": "1"}, "limits": {"cpu": "2"}}},
            "spec.resources.limits",
        ),
    ],
)
def test_unsupported_claim_fields_are_rejected(
    validator: Validator, spec: dict[str, Any], field: str
) -> None:
    (cause,) = validator.unsupported(CLAIMS, claim(**spec))
    assert cause.startswith(field)


@pytest.mark.parametrize(
    ("spec", "field"),
    [
        ({"hostPath": None, "rbd": {"monitors": ["m"], "image": "i"}}, "spec.rbd"),
        ({"persistentVolumeReclaimPolicy": "Recycle"}, "spec.persistentVolumeReclaimPolicy"),
    ],
)
def test_unsupported_volume_fields_are_rejected(
    validator: Validator, spec: dict[str, Any], field: str
) -> None:
    (cause,) = validator.unsupported(VOLUMES, volume(**spec))
    assert cause.startswith(field)


def test_claim_data_source_may_be_another_claim(validator: Validator) -> None:
    """A claim's data source may be another claim (cloning), or an object of any API group."""
    source = {"kind": "PersistentVolumeClaim", "name": "other"}
    for field in ("dataSource", "dataSourceRef"):
        tree = claim(**{field: source})
        assert not validator.causes(CLAIMS, tree)
        assert not validator.unsupported(CLAIMS, tree)
    (cause,) = validator.causes(CLAIMS, claim(dataSource={**source, "apiGroup": "example.com"}))
    assert cause.startswith("spec.dataSource.apiGroup")
    differing = {"dataSource": source, "dataSourceRef": {**source, "name": "x"}}
    (cause,) = validator.causes(CLAIMS, claim(**differing))
    assert "must match dataSourceRef" in cause
    (cause,) = validator.causes(CLAIMS, claim(dataSource={"kind": "VolumeSnapshot", "name": "s"}))
    assert cause.startswith("spec.dataSource.apiGroup")
    snapshot = {"apiGroup": "snapshot.storage.k8s.io", "kind": "VolumeSnapshot", "name": "s"}
    other = {"apiGroup": "example.com", "kind": "Image", "name": "s"}
    for tree in (claim(dataSource=snapshot), claim(dataSourceRef=other)):
        assert not validator.causes(CLAIMS, tree)
        assert not validator.unsupported(CLAIMS, tree)
    (cause,) = validator.causes(CLAIMS, claim(dataSource=other))
    assert "use dataSourceRef" in cause
    causes = validator.causes(CLAIMS, claim(dataSourceRef={**other, "apiGroup": "A_b"}))
    assert any(cause.startswith("spec.dataSourceRef.apiGroup") for cause in causes)


def test_host_path_volume_cannot_be_a_block_device(validator: Validator) -> None:
    assert not validator.causes(VOLUMES, volume(node="a", volumeMode="Block"))
    (cause,) = validator.causes(VOLUMES, volume(volumeMode="Block"))
    assert cause.endswith("a hostPath volume cannot be a block device")


def test_cloud_disks_must_be_translatable_to_csi(validator: Validator) -> None:
    def causes(**source: Any) -> list[str]:
        return [
            text.split(":")[0]
            for text in validator.causes(VOLUMES, volume(hostPath=None, **source))
        ]

    assert not causes(awsElasticBlockStore={"volumeID": "vol-1"}, mountOptions=["noatime"])
    assert causes(gcePersistentDisk={"partition": 256}) == [
        "spec.gcePersistentDisk.pdName",
        "spec.gcePersistentDisk.partition",
    ]
    invalid_ebs_source = {"volumeID": "aws://a/disk"}
    assert causes(awsElasticBlockStore=invalid_ebs_source) == ["spec.awsElasticBlockStore.volumeID"]
    disk = {"diskName": "d", "diskURI": "/subscriptions/d"}
    assert not causes(azureDisk={**disk, "kind": "Managed"})
    (text,) = validator.unsupported(VOLUMES, volume(hostPath=None, azureDisk=disk))
    assert text.endswith("supports only managed disks: set kind: Managed")
    in_two_regions = volume(hostPath=None, gcePersistentDisk={"pdName": "d"})
    in_two_regions["metadata"]["labels"] = {"topology.kubernetes.io/zone": "us-east1-b__us-west1-b"}
    (text,) = validator.causes(VOLUMES, in_two_regions)
    assert text.startswith("metadata.labels")
    conflicting = {
        "parameters": {"zone": "a"},
        "allowedTopologies": [
            {"matchLabelExpressions": [{"key": "topology.kubernetes.io/zone", "values": ["a"]}]}
        ],
    }
    (text,) = validator.causes(
        CLASSES, storage_class(provisioner="kubernetes.io/gce-pd", **conflicting)
    )
    assert text.startswith("allowedTopologies")


def test_parameters_and_mount_options_need_a_csi_driver(validator: Validator) -> None:
    extra = {"parameters": {"type": "gp3"}, "mountOptions": ["noatime"]}
    assert not validator.causes(CLASSES, storage_class(provisioner="ebs.csi.aws.com", **extra))
    texts = validator.causes(CLASSES, storage_class(**extra))
    assert [text.split(":")[0] for text in texts] == ["mountOptions", "parameters"]
    (cause,) = validator.causes(CLASSES, storage_class(volumeBindingMode="Immediate"))
    assert "it must be WaitForFirstConsumer" in cause
    (cause,) = validator.causes(VOLUMES, volume(mountOptions=["noatime"]))
    assert cause.startswith("spec.mountOptions")


def test_csi_volume_needs_a_driver_and_a_volume_handle(validator: Validator) -> None:
    secret = {"nodeStageSecretRef": {"name": "s"}}
    texts = validator.causes(VOLUMES, volume(hostPath=None, csi={"driver": "a_b", **secret}))
    fields = ["spec.csi.driver", "spec.csi.volumeHandle", "spec.csi.nodeStageSecretRef.namespace"]
    assert [text.split(":")[0] for text in texts] == fields


def test_claim_spec_is_immutable(validator: Validator) -> None:
    assert not validator.update(CLAIMS, claim(), claim(volumeName="v", storageClassName="c"))
    for changed in ({"volumeName": "w"}, {"accessModes": ["ReadWriteMany"]}):
        before = {"volumeName": "v"}
        (cause,) = validator.update(CLAIMS, claim(**before), claim(**{**before, **changed}))
        assert "immutable after creation" in cause
    (cause,) = validator.update(CLAIMS, claim(), claim(size="2Gi"))
    assert cause.startswith("spec.resources.requests[storage]")


def test_volume_source_and_node_affinity_are_immutable(validator: Validator) -> None:
    assert not validator.update(VOLUMES, volume(), volume(size="2Gi", storageClassName="c"))
    (cause,) = validator.update(VOLUMES, volume(), volume(hostPath={"path": "/etc"}))
    assert cause.startswith("spec.hostPath.path")
    (cause,) = validator.update(VOLUMES, volume(node="a"), volume(node="b"))
    assert cause.startswith("spec.nodeAffinity")


def test_reclaim_policy_of_a_storage_class_is_immutable(validator: Validator) -> None:
    (cause,) = validator.update(CLASSES, storage_class(), storage_class(reclaimPolicy="Retain"))
    assert cause.startswith("reclaimPolicy")
