"""Test a bundle's archive: reproducibility, release name, manifest and requirements.

A complete bundle is one for offline installation, which includes all dependencies.
"""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

from bundle import archive
from bundle.archive import Manifest
from bundle.wheels import Wheel


def wheel(folder: Path, name: str, data: bytes, version: str = "1.0") -> Wheel:
    path = folder / f"{name}-{version}-py3-none-any.whl"
    path.write_bytes(data)
    return Wheel(path, name, version, ())


def test_different_builds_get_different_release_names(tmp_path: Path) -> None:
    holdfast_wheel = wheel(tmp_path, "holdfast", b"one")
    first = archive.release(holdfast_wheel, [])
    assert first.startswith("1.0-")
    assert archive.release(holdfast_wheel, []) == first
    assert archive.release(holdfast_wheel, [wheel(tmp_path, "numpy", b"")]) != first
    assert archive.release(wheel(tmp_path, "holdfast", b"two"), []) != first


def test_a_complete_bundle_names_its_target() -> None:
    manifest = Manifest("1.0-abc", "trixie", "arm64")
    assert manifest.file == "holdfast-1.0-abc-trixie-arm64.tar"
    assert json.loads(manifest.text()) == {
        "release": "1.0-abc",
        "distribution": "trixie",
        "architecture": "arm64",
        "installer": 1,
    }


def test_only_a_complete_bundle_disables_the_pip_index(tmp_path: Path) -> None:
    holdfast_wheel = wheel(tmp_path, "holdfast", b"")
    online = archive.requirements([holdfast_wheel], complete=False).splitlines()
    assert online[-1].startswith(f"./wheels/{holdfast_wheel.path.name} ")
    assert any(line.startswith("grpcio==") for line in online)
    assert all(" --hash=sha256:" in line for line in online)
    complete = archive.requirements([holdfast_wheel], complete=True)
    assert complete.startswith(
        "--no-index\n./wheels/holdfast-1.0-py3-none-any.whl --hash=sha256:e3b"
    )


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
