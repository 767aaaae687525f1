"""Assemble a release from the cached layers and this checkout's source."""

from __future__ import annotations

import contextlib
import hashlib
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from hatchling.builders.wheel import WheelBuilder

from bundle import lock
from bundle.package import bytecode, deb, layers
from bundle.package.commands import run
from bundle.wheels import ROOT
from holdfast.api import build_info, package_files, release
from holdfast.api.package_files import ReleaseManifest

_LAUNCHER = """\
#!/bin/sh
# Links are resolved, so that a process keeps its release when an upgrade switches to another.
script=$(/bin/readlink -f -- "$0")
exec "${script%/*}/python3" "${script%/bin/*}/libexec/holdfast" "$@"
"""
_SCRIPT = "from holdfast.cli.main import main\n\nmain()\n"
_BLOCK_BYTES = 4096


@contextlib.contextmanager
def assembled(
    architecture: str, sources: Path | None = None, *, update: bool = False
) -> Iterator[tuple[Path, ReleaseManifest]]:
    """Yield a temporary directory with a release, and the manifest for `deb.write`.

    Only Holdfast's own source files may be modified, because the rest are hard links into the
    cache. `sources` and `update` are as in `layers.debian`.
    """
    own = package_files.own_architecture()
    with layers.locked() as scratch:
        debian = {each: layers.debian(each, sources, update=update) for each in {own, architecture}}
        tree, version = scratch / "release", build_info.source_version(ROOT)
        _add_holdfast(tree, version)
        name = f"{version}-{_digest(tree, debian[architecture])}"
        for layer in (debian[architecture], layers.dependencies(architecture)):
            run("cp", "--archive", "--link", "--no-target-directory", layer, tree)
        run(debian[own] / "python3", "-B", bytecode.__file__, tree, layers.CACHE / "bytecode")
        blocks = sum(1 + path.stat().st_size // _BLOCK_BYTES for path in deb.files(tree))
        manifest = ReleaseManifest(
            name,
            version,
            release.KNOWN,
            architecture,
            deb.depends(),
            blocks * _BLOCK_BYTES,
            package_files.INSTALLER,
        )
        yield tree, manifest


def _add_holdfast(tree: Path, version: str) -> None:
    """Add what installing the wheel would, but with the checkout's generated protobuf modules."""
    site = tree / layers.SITE_PACKAGES
    ignored = shutil.ignore_patterns("__pycache__", "*.pyi", ".*", "node_modules")
    shutil.copytree(ROOT / "holdfast", site / "holdfast", ignore=ignored)
    builder = WheelBuilder(str(ROOT))
    metadata = builder.config.core_metadata_constructor(builder.metadata)
    for path, text in {
        site / f"holdfast-{version}.dist-info/METADATA": metadata,
        tree / "bin/holdfast": _LAUNCHER,
        tree / "libexec/holdfast": _SCRIPT,
    }.items():
        path.parent.mkdir()
        path.write_text(text, "utf-8")
    for path in tree.rglob("*"):
        path.chmod(0o755 if path.is_dir() or path.parent == tree / "bin" else 0o644)


def _digest(tree: Path, debian: Path) -> str:
    """Return a digest of a release's inputs that is the same for all architectures."""
    files = [*deb.files(tree), lock.RUNTIME, *sorted(Path(__file__).parent.glob("*.py"))]
    # Debian numbers the rebuilds of a package for each architecture, as in "0.14.0-1+b5".
    versions = re.sub(r"\+b\d+\n", "\n", (debian / layers.VERSIONS).read_text())
    hashes = (f"{path.name} {hashlib.sha256(path.read_bytes()).hexdigest()}" for path in files)
    return layers.digest(versions, *hashes)
