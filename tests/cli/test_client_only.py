"""The client-only wheel works against a cluster with nothing but the libraries that it declares."""

from __future__ import annotations

import hashlib
import io
import json
import subprocess
import sys
import tarfile
import zipfile
from collections.abc import Callable
from importlib import metadata
from pathlib import Path

import pytest
import zstandard
from packaging.requirements import Requirement
from packaging.utils import parse_wheel_filename
from packaging.version import Version

from bundle import ROOT, client_wheel
from tests.support.hollow_cluster import HollowCluster, Result

VERSION = "0.5.0+g1a2b3c4d"
RunClient = Callable[..., Result]


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return client_wheel.build(ROOT, VERSION, tmp_path_factory.mktemp("wheel"))


@pytest.fixture(scope="module")
def client(wheel: Path, local_cluster: HollowCluster) -> RunClient:
    """Unpack the wheel beside links to its libraries, and run it without any other package."""
    folder = wheel.with_name("site-packages")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(folder)
    _link_requirements(next(iter(metadata.distributions(path=[str(folder)]))), folder)

    def run(*arguments: str) -> Result:
        argv = [sys.executable, "-S", "-E", "-m", "holdfast.cli.main", *arguments]
        environment = local_cluster.environment
        done = subprocess.run(argv, cwd=folder, env=environment, capture_output=True, text=True)
        return Result(done.returncode, done.stdout, done.stderr)

    return run


def _link_requirements(distribution: metadata.Distribution, folder: Path) -> None:
    for requirement in map(Requirement, distribution.requires or ()):
        if requirement.marker is None or requirement.marker.evaluate({"extra": ""}):
            library = metadata.distribution(requirement.name)
            for name in {file.parts[0] for file in library.files or ()} - {"..", "__pycache__"}:
                if not (folder / name).exists():
                    (folder / name).symlink_to(str(library.locate_file(name)))
            _link_requirements(library, folder)


def _write_image_with_a_zstd_layer(path: Path, architecture: str) -> None:
    halves = (b"a" * 1024, b"b" * 1024)
    diff_id = f"sha256:{hashlib.sha256(b''.join(halves)).hexdigest()}"
    config = {"os": "linux", "architecture": architecture, "rootfs": {"diff_ids": [diff_id]}}
    manifest = [{"Config": "config.json", "RepoTags": ["web:1"], "Layers": ["layer"]}]
    files = {
        "layer": b"".join(map(zstandard.compress, halves)),
        "config.json": json.dumps(config).encode(),
        "manifest.json": json.dumps(manifest).encode(),
    }
    with tarfile.open(path, "w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))


def test_it_is_a_build_of_the_same_distribution_which_installers_rank_lower(wheel: Path) -> None:
    name, version, _build, _tags = parse_wheel_filename(wheel.name)
    assert name == "holdfast"
    assert version.public == Version(VERSION).public and version < Version(VERSION)


def test_it_uploads_an_image(
    client: RunClient, local_cluster: HollowCluster, tmp_path: Path
) -> None:
    architecture = local_cluster.items("nodes")[0]["status"]["nodeInfo"]["architecture"]
    _write_image_with_a_zstd_layer(tmp_path / "web.tar", architecture)
    result = client("image", "push", str(tmp_path / "web.tar"))
    assert result.code == 0 and "web:1 pushed" in result.out, result.err


def test_it_reports_the_servers_errors(client: RunClient, local_cluster: HollowCluster) -> None:
    assert client("get", "pod", "missing") == local_cluster.attempt("get", "pod", "missing")


@pytest.mark.parametrize("command", ["up", "node", "certificate renew"])
def test_what_needs_the_whole_project_says_how_to_get_it(client: RunClient, command: str) -> None:
    result = client(*command.split())
    (line,) = result.err.splitlines()
    assert result.code == 1 and "needs all of Holdfast" in line and "pipx install" in line
