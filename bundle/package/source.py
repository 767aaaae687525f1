"""Copy this checkout's source into a release, and name the release. This needs no apt or root.

The release is named after the source alone, so that an update of Debian's Python does not make the
next run of the playbook restart the cluster.
"""

from __future__ import annotations

import hashlib
import shutil
from pathlib import Path

from bundle import ROOT
from bundle.package import deb, layers
from holdfast.api import build_info

BUNDLED = "release"
"""The directory in which a product-only bundle has Holdfast's own part of the release."""
_LAUNCHER = """\
#!/bin/sh
# Links are resolved, so that a process keeps its release when an upgrade switches to another.
script=$(/bin/readlink -f -- "$0")
exec "${script%/*}/python3" "${script%/bin/*}/libexec/holdfast" "$@"
"""
_SCRIPT = "from holdfast.cli.main import main\n\nmain()\n"
_IGNORED = shutil.ignore_patterns("__pycache__", "*.pyi", ".*", "node_modules")


def write(tree: Path, debian_versions: str = "") -> str:
    """Write what installing the wheel would, but with the checkout's generated protobuf modules.

    Returns the release's name, with a digest of its inputs that is the same for all architectures.
    """
    from hatchling.builders.wheel import WheelBuilder  # A target machine does not have it.

    site, version = tree / layers.SITE_PACKAGES, build_info.source_version(ROOT)
    shutil.copytree(ROOT / "holdfast", site / "holdfast", ignore=_IGNORED)
    builder = WheelBuilder(str(ROOT))
    metadata = builder.config.core_metadata_constructor(builder.metadata)
    for path, text in {
        site / f"holdfast-{version}.dist-info/METADATA": metadata,
        site / f"holdfast-{version}.dist-info/licenses/NOTICE": (ROOT / "NOTICE").read_text(),
        tree / "bin/holdfast": _LAUNCHER,
        tree / "libexec/holdfast": _SCRIPT,
    }.items():
        path.parent.mkdir()
        path.write_text(text, "utf-8")
    files = [*deb.files(tree), layers.REQUIREMENTS, *sorted(Path(__file__).parent.glob("*.py"))]
    hashes = (f"{path.name} {hashlib.sha256(path.read_bytes()).hexdigest()}" for path in files)
    return f"{version}-{layers.digest(debian_versions, *hashes)}"


def write_bundle(folder: Path) -> str:
    """Write the source and the code that packages it. Return the release's name."""
    for name in ("bundle", "requirements"):
        shutil.copytree(ROOT / name, folder / name, ignore=_IGNORED)
    shutil.copy(ROOT / "CHANGELOG.md", folder)
    (folder / "bundle/package/build.sh").rename(folder / "build")
    return write(folder / BUNDLED)
