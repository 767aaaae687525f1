"""What is read from a disk's label, and which features and owners a volume's file system gets."""

from __future__ import annotations

import os

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.storage.replicated import DRIVER
from holdfast.node.csi.publisher import fs_group_context
from holdfast.storaged.csi import mkfs
from holdfast.storaged.pool import devices

GIB = 1 << 30


@pytest.mark.parametrize(("size", "growth"), [(GIB, 0), (2 * GIB + 4096, 0), (3 * GIB, GIB)])
def test_growth_is_what_the_label_does_not_cover(tmp_path, size, growth):
    (disk := tmp_path / "block").write_bytes(b"\x08\0\0\0bfm_size\x0a\0\0\x002147483648\x31\0\0\0")
    os.truncate(disk, size)
    assert devices.growth_bytes(disk) == growth


def test_mkfs_is_told_only_of_features_that_it_knows():
    flags = mkfs.xfs_flags("[-m crc=0|1,rmapbt=0|1] [-i nrext64=0|1]")
    assert flags[4:] == ("-m", "crc=1,rmapbt=0", "-i", "nrext64=0")


@pytest.mark.parametrize(
    ("driver", "handle", "given", "policy"),
    [
        (DRIVER, "shared-a", "", "OnRootMismatch"),
        (DRIVER, "shared-a", "Always", "Always"),
        (DRIVER, "block-a", "", ""),
        ("other", "shared-a", "", ""),
    ],
)
def test_fs_group_walks_a_shared_volume_again_only_on_request(driver, handle, given, policy):
    pod = core.Pod(spec={"securityContext": {"fsGroupChangePolicy": given}})
    source = {"csi": {"driver": driver, "volumeHandle": handle}}
    volume = core.PersistentVolume(spec={"persistentVolumeSource": source})
    assert fs_group_context(pod, volume).fsGroupChangePolicy == policy
