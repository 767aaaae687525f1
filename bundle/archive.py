"""Name a bundle and write its metadata and archive. The same contents produce the same bytes."""

from __future__ import annotations

import json
import tarfile
from dataclasses import asdict, dataclass
from pathlib import Path

from holdfast.system.files import atomic_files
from holdfast.system.packages import package_files

PACKAGE = "holdfast.deb"


@dataclass(frozen=True, slots=True)
class Manifest:
    """The contents of `manifest.json`."""

    release: str
    distribution: str = ""
    """The codename that an offline bundle is for, or "" if the bundle works on any machine."""
    architecture: str = ""
    """The architecture of an offline bundle, as Debian names it."""
    changed_at: int = 0
    """The time of a product-only bundle's commit in Unix seconds, for the package's version."""
    installer: int = package_files.INSTALLER

    @property
    def file(self) -> str:
        """Return the bundle's file name."""
        suffix = f"-{self.distribution}-{self.architecture}" if self.distribution else ""
        return f"holdfast-{self.release}{suffix}.tar"

    def text(self) -> str:
        """Return the text of `manifest.json`, which omits empty fields."""
        fields = {name: value for name, value in asdict(self).items() if value}
        return json.dumps(fields, indent=2) + "\n"


def write(folder: Path, archive: Path) -> None:
    """Write all files in a directory to the archive, atomically."""
    archive.parent.mkdir(parents=True, exist_ok=True)
    with atomic_files.staging(archive) as part, tarfile.open(part, "w") as tar:
        for path in sorted(folder.rglob("*")):
            tar.add(path, path.relative_to(folder), recursive=False, filter=_normalize_tar_info)


def _normalize_tar_info(info: tarfile.TarInfo) -> tarfile.TarInfo:
    info.uid = info.gid = 0
    info.uname = info.gname = "root"
    info.mtime = 0
    info.mode = 0o755 if info.isdir() else 0o644
    return info
