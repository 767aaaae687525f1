"""Test inline CSI volumes, migrated in-tree cloud volumes, and claims used as block devices.

The fixture `validator` (see conftest.py) defaults and validates a manifest as the API server does.
Its method `causes` returns the field errors of a new object.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from holdfast.api import codec
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.storage import fencing, inline_volumes
from tests.support.objects import decoded

CLAIM = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
EMPTY_DIR = {"name": "empty", "emptyDir": {}}
AZURE_DISK_URI = "/subscriptions/s/disks/d"
COMMON_FIELDS = {"fsType": "ext4", "readOnly": True}


def csi_source(volume: dict[str, Any]) -> dict[str, Any]:
    """Return the CSI source that an inline volume translates to, without the driver's name."""
    tree = {"metadata": {"namespace": "web", "uid": "u"}, "spec": {"volumes": [volume]}}
    pod = decoded(core.Pod, tree)
    pv = inline_volumes.as_persistent_volume(pod, pod.spec.volumes[0])
    source: dict[str, Any] = codec.to_json(pv)["spec"]["csi"]
    assert source.pop("driver") == inline_volumes.driver_of(pod.spec.volumes[0])
    return source


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        (
            {
                "awsElasticBlockStore": {
                    "volumeID": "aws://a/vol-1",
                    "partition": 2,
                    **COMMON_FIELDS,
                }
            },
            {"volumeHandle": "vol-1", "volumeAttributes": {"partition": "2"}, **COMMON_FIELDS},
        ),
        (
            {"gcePersistentDisk": {"pdName": "d", "partition": 2, **COMMON_FIELDS}},
            {
                "volumeHandle": "projects/UNSPECIFIED/zones/UNSPECIFIED/disks/d",
                "volumeAttributes": {"partition": "2"},
                **COMMON_FIELDS,
            },
        ),
        (
            {
                "azureDisk": {
                    "diskName": "d",
                    "diskURI": AZURE_DISK_URI,
                    "kind": "Managed",
                    "cachingMode": "None",
                    **COMMON_FIELDS,
                }
            },
            {
                "volumeHandle": AZURE_DISK_URI,
                "volumeAttributes": {"kind": "Managed", "cachingmode": "None", "fstype": "ext4"},
                **COMMON_FIELDS,
            },
        ),
        (
            {"azureFile": {"secretName": "key", "shareName": "files", "readOnly": True}},
            {
                "volumeHandle": "#key#files#v#web",
                "volumeAttributes": {"sharename": "files"},
                "nodeStageSecretRef": {"name": "key", "namespace": "web"},
                "readOnly": True,
            },
        ),
        ({"cinder": {"volumeID": "c", **COMMON_FIELDS}}, {"volumeHandle": "c", **COMMON_FIELDS}),
        (
            {"portworxVolume": {"volumeID": "p", **COMMON_FIELDS}},
            {"volumeHandle": "p", **COMMON_FIELDS},
        ),
        (
            {
                "vsphereVolume": {
                    "volumePath": "[s] d.vmdk",
                    "fsType": "ext4",
                    "storagePolicyName": "gold",
                }
            },
            {
                "volumeHandle": "[s] d.vmdk",
                "fsType": "ext4",
                "volumeAttributes": {"storagepolicyname": "gold"},
            },
        ),
    ],
    ids=lambda tree: next(iter(tree)),
)
def test_in_tree_volume_fields_are_passed_to_the_csi_driver(
    source: dict[str, Any], expected: dict[str, Any]
) -> None:
    """An in-tree cloud volume is translated into the equivalent CSI source."""
    assert csi_source({"name": "v", **source}) == expected


def test_inline_csi_volume_handle_is_unique_per_pod() -> None:
    source = csi_source({"name": "v", "csi": {"driver": "notes.test"}})
    # The SHA-256 of the pod's UID and the volume's name, as in Kubernetes' makeVolumeHandle.
    digest = "e6184ce10e266134fdcfa401e8f1a95005bcd4f18d16b62b757323e2833fe9a9"
    assert source["volumeHandle"] == f"csi-{digest}"


@pytest.mark.parametrize(
    ("device", "mounts", "why"),
    [
        ({"name": "nope", "devicePath": "/dev/x"}, [], 'volumeDevices[0].name: Not found: "nope"'),
        ({"name": "empty", "devicePath": "/dev/x"}, [], "can only use volume source type of"),
        ({"name": "data"}, [], "volumeDevices[0].devicePath: Required value"),
        ({"name": "data", "devicePath": "/dev/../x"}, [], "must not contain '..'"),
        ({"name": "data", "devicePath": "/dev/x"}, ["data"], "must not already exist in volume"),
    ],
)
def test_volume_devices_must_be_claims(
    validator: Any, pod: Callable[..., Any], device: Any, mounts: list[str], why: str
) -> None:
    container = {
        "name": "c",
        "image": "i",
        "volumeDevices": [device],
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in mounts],
    }
    causes = validator.causes("pods", pod(containers=[container], volumes=[CLAIM, EMPTY_DIR]))
    assert causes
    assert all("data" in cause or "volumeDevices" in cause for cause in causes)
    assert any(why in cause for cause in causes), causes


def test_inline_csi_volume_needs_valid_driver_and_secret_names(
    validator: Any, pod: Callable[..., Any]
) -> None:
    volumes = [{"name": "v", "csi": {"driver": "a_b", "nodePublishSecretRef": {"name": ""}}}]
    causes = [text.split(":")[0] for text in validator.causes("pods", pod(volumes=volumes))]
    field_path = "spec.volumes[0].csi"
    assert causes == [f"{field_path}.driver", f"{field_path}.nodePublishSecretRef.name"]


@pytest.mark.parametrize(
    ("source", "needs_fencing"),
    [
        ({"awsElasticBlockStore": {"volumeID": "vol-1"}}, True),
        ({"gcePersistentDisk": {"pdName": "d", "readOnly": True}}, False),
        ({"azureFile": {"secretName": "key", "shareName": "files"}}, False),
        ({"csi": {"driver": "notes.test"}}, False),
    ],
)
def test_pod_with_a_writable_single_node_disk_needs_fencing(
    source: dict[str, Any], needs_fencing: bool
) -> None:
    """A pod that writes to a single-node disk is fenced, so it never runs on two nodes at once."""
    owner = {"kind": "ReplicaSet", "name": "web", "uid": "r", "controller": True}
    tree = {
        "metadata": {"ownerReferences": [owner]},
        "spec": {"volumes": [{"name": "v", **source}]},
    }
    pod = decoded(core.Pod, tree)
    assert fencing.must_not_run_twice(pod, ()) is needs_fencing
