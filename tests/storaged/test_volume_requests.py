"""What a CreateVolume request gets."""

from __future__ import annotations

import pytest

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.storaged.csi.handles import VolumeRequestError
from holdfast.storaged.csi.requests import MIB, new_volume

MANY = "MULTI_NODE_MULTI_WRITER"


def create(mode="SINGLE_NODE_WRITER", size=1, use=None, snapshot="", **parameters):
    request = csi.CreateVolumeRequest(
        name="pvc-1",
        capacity_range={"required_bytes": size},
        volume_capabilities=[{"access_mode": {"mode": mode}, **(use or {"mount": {}})}],
        volume_content_source={"snapshot": {"snapshot_id": snapshot}} if snapshot else None,
        parameters=parameters,
    )
    return new_volume(request)


@pytest.mark.parametrize(
    ("given", "kind", "size_mib"),
    [
        ({}, "block", 16),
        ({"size": 100 * MIB + 1}, "block", 101),
        ({"use": {"mount": {"fs_type": "xfs"}}}, "block", 300),
        ({"use": {"block": {}}}, "block", 1),
        ({"mode": MANY}, "shared", 1),
        ({"shared": "true"}, "shared", 1),
        ({"snapshot": "shared-a_0f@b"}, "shared", 1),
    ],
)
def test_type_and_size(given, kind, size_mib):
    assert create(**given)[:2] == (f"{kind}-pvc-1", size_mib * MIB)


@pytest.mark.parametrize(
    ("given", "field"),
    [
        ({"mode": MANY, "use": {"block": {}}}, "volumeMode"),
        ({"mode": MANY, "snapshot": "block-a@b"}, "accessModes"),
        ({"use": {"mount": {"fs_type": "btrfs"}}}, "fstype"),
        ({"size": 1 << 50}, "resources.requests.storage"),
        ({"replicas": "2"}, "parameters.replicas"),
        ({"snapshot": "block-a/../b@c"}, "volumeHandle"),
        ({"snapshot": "block-a, allow *@c"}, "volumeHandle"),
    ],
)
def test_an_error_names_the_field(given, field):
    with pytest.raises(VolumeRequestError, match=field):
        create(**given)
