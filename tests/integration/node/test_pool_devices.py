"""Which real block devices the storage pool takes."""

from __future__ import annotations

import asyncio
import os
import subprocess

import pytest

from holdfast.storaged.pool import devices
from tests.integration.node.devices import device

__all__ = ["device"]

pytestmark = pytest.mark.integration


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("mkfs.ext4 -q $0", "it holds ext4"),
        ("mkswap $0", "it holds swap"),
        ("echo raw | dd of=$0 bs=1k seek=900", "first or last MiB"),
        ("echo raw | dd of=$0 bs=1M seek=2047", "first or last MiB"),
    ],
)
def test_a_device_that_holds_anything_is_rejected(device, script, reason):
    subprocess.run(["sh", "-c", script, device], check=True, capture_output=True)
    with pytest.raises(devices.DiskRejectedError, match=reason):
        asyncio.run(devices.check_empty(device))


def test_an_empty_device_is_rejected_while_it_is_in_use(device):
    with (
        os.fdopen(os.open(device, os.O_RDONLY | os.O_EXCL)),
        pytest.raises(devices.DiskRejectedError, match="is in use"),
    ):
        asyncio.run(devices.check_empty(device))


def test_a_disk_is_known_by_its_label_until_it_is_wiped(device):
    device.write_bytes(b"bluestore block device\nmine\n")
    assert devices.has_label(device, "mine")
    assert not devices.has_label(device, "other")
    devices.wipe(device)
    asyncio.run(devices.check_empty(device))
