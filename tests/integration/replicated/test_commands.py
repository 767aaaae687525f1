"""The life of a pool through `holdfast storage`, with real disks on four nodes."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from holdfast.api.local import storage_files
from tests.machines.light import storage_pools
from tests.support.cluster import HOLDFAST, cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]


@pytest.fixture
def device(tmp_path: Path) -> Iterator[str]:
    """Yield a block device that has a file system."""
    image = tmp_path / "image"
    subprocess.run(["mkfs.ext4", "-q", image, "2G"], check=True)
    path = subprocess.check_output(["losetup", "--find", "--show", image], text=True).strip()
    yield path
    subprocess.run(["losetup", "--detach", path], check=True)
    image.unlink()


def test_disks_are_added_replaced_removed_and_erased(device: str) -> None:
    with cluster() as lab:

        def storage(*arguments: str) -> str:
            return lab.run(HOLDFAST, "storage", *arguments, timeout_s=storage_pools.WAIT_S)

        lab.run(HOLDFAST, "up", "--detach", "--nodes", "4", timeout_s=storage_pools.WAIT_S)
        names = lab.holdfast("get", "nodes", "-o", "jsonpath={.items[*].metadata.name}").split()
        files, (third, fourth) = [f"{name}=2Gi" for name in names[:3]], names[2:]
        assert "is rejected" in lab.refused("storage", "enable", *files[:2], f"{third}={device}")
        assert "claims can now use" in storage("enable", *files)
        assert "ext4" in lab.run("blkid", "--probe", device)
        assert " unchanged" in storage("enable", *files)
        assert "storage replace" in lab.refused("storage", "remove", third)
        assert "storage replace" in lab.refused("delete", "node", third)

        storage("replace", third, f"{fourth}=2Gi")
        status = storage("status")
        assert "all data has 3 copies" in status and third not in status
        assert "drained" in lab.holdfast("drain", fourth, "--ignore-daemonsets")

        lab.run("blkdiscard", "--force", device)
        storage("add", f"{third}={device}")
        assert "4/4" in lab.holdfast("get", "storagepool")
        storage("remove", third)
        assert not lab.attempt("blkid", "--probe", device).stdout

        assert "are off" in storage("disable")
        assert not [*lab.data_dir.glob(f"nodes/*/{storage_files.DISKS}/*")]
