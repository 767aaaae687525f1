"""A store whose containerd cannot open its database says so, and recovers without a restart."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.images.images import STORE_UNUSABLE
from holdfast.control.features.images.engine import ContentEngine

pytestmark = pytest.mark.integration


@pytest.mark.parametrize("renamed", ["database", "directory"])
async def test_a_damaged_database_is_not_taken_for_lost_images(tmp_path: Path, renamed: str):
    directory = tmp_path / "images"
    database = directory / "root/io.containerd.metadata.v1.bolt/meta.db"
    database.parent.mkdir(parents=True)
    database.write_bytes(b"damaged" * 9999)
    engine = ContentEngine(directory)
    try:
        with pytest.raises(ApiError, match=STORE_UNUSABLE):
            await engine.blobs("default")
        (database if renamed == "database" else directory).rename(tmp_path / "damaged")
        assert await engine.blobs("default") == {}
    finally:
        await engine.close()
