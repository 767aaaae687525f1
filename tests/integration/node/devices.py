"""A fixture with a block device for a storage pool."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from holdfast.api.features.storagepool.pools import DISK_BYTES_MIN


@pytest.fixture
def device(tmp_path):
    with (tmp_path / "disk").open("wb") as file:
        file.truncate(DISK_BYTES_MIN)
    path = subprocess.check_output(["losetup", "--find", "--show", file.name], text=True).strip()
    yield Path(path)
    subprocess.run(["losetup", "--detach", path], check=True)
