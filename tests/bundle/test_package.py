"""Small packages from the real builder are inspected, staged, switched to and pruned."""

import dataclasses
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from bundle.package import deb, linkage
from holdfast.cli.features.machines import releases, system_packages
from holdfast.system.packages import package_files
from holdfast.system.packages.package_files import ReleaseError, ReleaseManifest

pytestmark = pytest.mark.skipif(not shutil.which("dpkg-deb"), reason="needs dpkg")
MANIFEST = ReleaseManifest("0.3.0+g1-a", "0.3.0+g1", 6, package_files.own_architecture(), (), 4096)


def build(out: Path, **changes: Any) -> Path:
    umask = os.umask(0o022)
    try:
        with tempfile.TemporaryDirectory() as scratch:
            tree = Path(scratch, "release")
            tree.mkdir()
            (tree / "program").write_text("text")
            return deb.write(tree, dataclasses.replace(MANIFEST, **changes), out, fast=True)
    finally:
        os.umask(umask)


def test_the_same_release_gives_the_same_file(tmp_path: Path) -> None:
    first, second = (build(tmp_path / name, packages=deb.depends()) for name in "ab")
    assert first.read_bytes() == second.read_bytes()
    assert "runc (>= 1.0) | containerd.io (>= 1.6)" in releases.inspect(first).packages


def test_apt_takes_a_later_commit_as_an_upgrade() -> None:
    old, new = deb.debian_version("0.3.0+gf-f", 1000), deb.debian_version("0.3.0+g0-0", 1001)
    subprocess.run(["dpkg", "--compare-versions", old, "lt", new], check=True)


def test_staging_replaces_what_an_interrupted_run_left(tmp_path: Path) -> None:
    root, package = tmp_path / "opt", build(tmp_path)
    for leftover in (".unfinished/usr", f"{MANIFEST.release}/half"):
        (root / leftover).mkdir(parents=True)
    with pytest.raises(ReleaseError, match="is not installed"):
        releases.switch(MANIFEST.release, root)
    assert releases.stage(package, root) == releases.stage(package, root) == MANIFEST
    assert {path.name for path in root.rglob("*")} == {MANIFEST.release, "program", "manifest.json"}
    assert releases.current(root) == ""
    releases.switch(MANIFEST.release, root)
    assert (root / "current").readlink() == Path(MANIFEST.release)
    for target in (root, tmp_path / "other"):
        assert [releases.stage_running(target, root / "current")] == releases.installed(target)
    with pytest.raises(ReleaseError, match="not installed from the Debian package"):
        releases.stage_running(root, tmp_path)


@pytest.mark.parametrize(
    ("changes", "damage", "message"),
    [
        ({}, lambda _: b"", "is not a Debian package"),
        ({}, lambda _: b"<html>Not found</html>", "is not a Debian package"),
        ({}, lambda data: data[:-10], "is incomplete or damaged"),
        ({}, lambda data: data[:150] + bytes(50) + data[200:], "is incomplete or damaged"),
        ({}, lambda data: data[:-900] + bytes(50) + data[-850:], "cannot unpack"),
        ({}, lambda data: data.replace(b"control.tar.gz", b"control.tar.xz"), "not a package of"),
        ({"architecture": "s390x"}, bytes, "is for s390x, but this machine needs"),
        ({"size_bytes": 1 << 60}, bytes, "MiB are free"),
    ],
)
def test_a_bad_package_changes_nothing(
    tmp_path: Path, changes: dict[str, Any], damage: Callable[[bytes], bytes], message: str
) -> None:
    package = build(tmp_path, **changes)
    package.write_bytes(damage(package.read_bytes()))
    with pytest.raises(ReleaseError, match=message):
        releases.stage(package, tmp_path / "opt")
    assert not list(tmp_path.glob("opt/*"))


@pytest.mark.parametrize("name", ["", "current", "0.3.0/a"])
def test_a_release_is_named_after_its_version(name: str) -> None:
    with pytest.raises(ValueError, match="invalid"):
        package_files.parse_manifest(dataclasses.replace(MANIFEST, release=name).text().encode())


def test_a_manifest_without_an_installer_version_has_version_0() -> None:
    text = dataclasses.replace(MANIFEST, installer=1).text().encode()
    assert package_files.parse_manifest(text).installer == 1
    assert package_files.parse_manifest(text.replace(b"installer", b"unknown")).installer == 0
    with pytest.raises(ValueError, match="invalid"):
        package_files.parse_manifest(text.replace(b": 1}", b': "1"}'))


def test_no_dependency_removes_busybox_or_recommends_a_kernel() -> None:
    assert {"busybox-static", "wireguard-tools"}.isdisjoint(deb.depends())


def test_pruning_keeps_what_is_needed(tmp_path: Path) -> None:
    for second, name in enumerate(("previous", "running", "named", "current", "old")):
        tree = tmp_path / f"0.3.0-{name}"
        tree.mkdir()
        (tree / "manifest.json").write_text("{}")
        os.utime(tree, (second, second))
    for name in ("0.3.0-half", "my-notes"):
        (tmp_path / name).mkdir()
    for name in ("0.3.0-previous", "0.3.0-current"):
        releases.switch(name, tmp_path)
    argv, pipe = [tmp_path / "0.3.0-running/bin/python3", "-c", "echo; read line"], subprocess.PIPE
    with subprocess.Popen(list(map(str, argv)), executable="sh", stdin=pipe, stdout=pipe) as child:
        assert child.stdout and child.stdout.readline()
        assert releases.prune(["0.3.0-named"], tmp_path) == ["0.3.0-half", "0.3.0-old"]
    assert releases.prune(root=tmp_path) == ["0.3.0-named", "0.3.0-running"]


def test_missing_dependencies() -> None:
    relations = ("libssl3t64 | libssl3", "libffi8", "runc (>= 1.0) | containerd.io (>= 1.6)")
    providers = {"libssl3": "libssl3"}
    assert system_packages.missing(relations, providers, is_node=True) == list(relations[1:])
    assert system_packages.missing(relations, providers, is_node=False) == ["libffi8"]


def test_libraries_that_the_oldest_distribution_lacks_are_found() -> None:
    listing = """
     0x1 (NEEDED)  Shared library: [libc.so.6]
     0x1 (NEEDED)  Shared library: [libown.so.1]
     0x1 (NEEDED)  Shared library: [libicu.so.72]
     0x10:   Name: GLIBC_2.4  Flags: none  Version: 2
     0x20:   Name: GLIBC_2.35  Flags: none  Version: 3
     0x30:   Name: GLIBC_2.36  Flags: none  Version: 4
     0x40:   Name: GLIBC_ABI_DT_RELR  Flags: none  Version: 5
    """
    needs = list(linkage.unmet_needs(listing, {"libown.so.1"}))
    assert needs == ["libicu.so.72", "GLIBC_2.36", "GLIBC_ABI_DT_RELR"]
