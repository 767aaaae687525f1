"""Test a bundle's archive: its manifest, and that it is reproducible.

A complete bundle is one for offline installation, which includes all dependencies.
"""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

from bundle import archive
from bundle.archive import Manifest


def test_a_complete_bundle_names_its_target() -> None:
    manifest = Manifest("1.0-abc", "trixie", "arm64")
    assert manifest.file == "holdfast-1.0-abc-trixie-arm64.tar"
    assert json.loads(manifest.text()) == {
        "release": "1.0-abc",
        "distribution": "trixie",
        "architecture": "arm64",
        "installer": 1,
    }


def test_the_same_contents_give_the_same_bytes(tmp_path: Path) -> None:
    archives = []
    for number in range(2):
        folder = tmp_path / str(number)
        (folder / "wheels").mkdir(parents=True)
        (folder / "wheels" / "a.whl").write_text("a")
        (folder / "wheels" / "a.whl").chmod(0o600 + number * 0o44)
        archive.write(folder, tmp_path / "out" / f"{number}.tar")
        archives.append((tmp_path / "out" / f"{number}.tar").read_bytes())
    assert archives[0] == archives[1]
    with tarfile.open(tmp_path / "out" / "0.tar") as tar:
        assert tar.getnames() == ["wheels", "wheels/a.whl"]
    assert [path.name for path in sorted((tmp_path / "out").iterdir())] == ["0.tar", "1.tar"]
