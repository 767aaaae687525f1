"""An image without layers, as from a Dockerfile that has only FROM scratch and settings."""

import io
import json
import tarfile

import pytest

from holdfast.cli.features.images.archives import open_archive


@pytest.mark.parametrize("listed", [{}, {"diff_ids": None}, {"diff_ids": []}])
def test_builders_write_the_missing_layers_in_several_ways(tmp_path, listed):
    files = {
        "config.json": {"os": "linux", "architecture": "amd64", "rootfs": listed},
        "manifest.json": [{"Config": "config.json", "Layers": None}],
    }
    with tarfile.open(tmp_path / "image.tar", "w") as tar:
        for name, tree in files.items():
            info, content = tarfile.TarInfo(name), json.dumps(tree).encode()
            info.size = len(content)
            tar.addfile(info, io.BytesIO(content))
    with open_archive(tmp_path / "image.tar") as archive:
        assert [image.layers for image in archive.images] == [[]]
