"""Read archives that have both an index and Docker's own list, as `docker save` writes them."""

import json

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.images import oci
from holdfast.cli.features.images.archives import open_archive
from tests.machines.light.layered_images import tar_of

NAMES = ["docker.io/library/web:1", "docker.io/library/web:2"]


def read(path, *without):
    """Return the images in an Arm laptop's archive of two platforms, which lacks some files."""
    files = {}

    def blob(tree):
        data = json.dumps(tree).encode()
        files[oci.blob_path(oci.digest_of(data))] = data
        return {"digest": oci.digest_of(data)}

    attestation = blob({"config": blob({}), "layers": [blob("statement")]})
    entries = [attestation | {"platform": {"os": "unknown", "architecture": "unknown"}}]
    for architecture in ("amd64", "arm64"):
        layer, platform = blob(architecture), {"os": "linux", "architecture": architecture}
        config = blob(platform | {"rootfs": {"diff_ids": [layer["digest"]]}})
        entries.append(blob({"config": config, "layers": [layer]}) | {"platform": platform})
        if architecture in without:
            del files[oci.blob_path(layer["digest"])]
    index = blob({"manifests": entries})
    named = [index | {"annotations": {oci.FULL_NAME: name}} for name in NAMES]
    own = {"Config": oci.blob_path(config["digest"]), "Layers": [oci.blob_path(layer["digest"])]}
    files["index.json"] = json.dumps({"manifests": None if "names" in without else named}).encode()
    files["manifest.json"] = json.dumps([own | {"RepoTags": ["web:1", "web:2"]}]).encode()
    path.write_bytes(tar_of({name: files[name] for name in files if name not in without}))
    with open_archive(path) as archive:
        return [(image.platform, image.names) for image in archive.images]


@pytest.mark.parametrize(
    ("without", "expected"),
    [
        ("", [("linux/amd64", NAMES), ("linux/arm64", NAMES)]),
        ("manifest.json", [("linux/amd64", NAMES), ("linux/arm64", NAMES)]),
        ("amd64", [("linux/arm64", NAMES)]),
        ("names", [("linux/arm64", ["web:1", "web:2"])]),
    ],
)
def test_each_complete_platform_is_found_once(tmp_path, without, expected):
    assert read(tmp_path / "image.tar", without) == expected


def test_an_archive_without_a_complete_image_is_refused(tmp_path):
    with pytest.raises(ApiError, match="not a complete image archive"):
        read(tmp_path / "image.tar", "manifest.json", "amd64", "arm64")
