"""Name a bundle and write its metadata and archive. The same contents produce the same bytes."""

from __future__ import annotations

import hashlib
import json
import tarfile
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from bundle import lock
from bundle.wheels import Wheel
from holdfast.api import package_files


@dataclass(frozen=True, slots=True)
class Manifest:
    """The contents of `manifest.json`."""

    release: str
    distribution: str = ""
    """The codename that an offline bundle is for, or "" if the bundle works on any machine."""
    architecture: str = ""
    """The architecture of an offline bundle, as Debian names it."""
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


def release(product: Wheel, dependencies: Sequence[Wheel | lock.LockedPackage]) -> str:
    """Return the version plus a digest of Holdfast's wheel and of its dependencies' versions.

    `product` is Holdfast's wheel. Only the dependencies' names and versions are hashed, so a
    release has the same name on every architecture.
    """
    lines = [
        _digest(product.path),
        *sorted(f"{wheel.name}=={wheel.version}" for wheel in dependencies),
    ]
    return f"{product.version}-{hashlib.sha256(chr(10).join(lines).encode()).hexdigest()[:12]}"


def requirements(wheels: Sequence[Wheel], complete: bool) -> str:
    """Return the text of requirements.txt.

    `complete` means an offline bundle, which includes all dependencies and disables the package
    index. Any other bundle lists the locked dependencies, which pip downloads and verifies.
    """
    lines = [f"./wheels/{w.path.name} --hash=sha256:{_digest(w.path)}\n" for w in wheels]
    return ("--no-index\n" if complete else lock.text(lock.read())) + "".join(lines)


def write(folder: Path, archive: Path) -> None:
    """Write all files in a directory to the archive, atomically."""
    archive.parent.mkdir(parents=True, exist_ok=True)
    part = archive.with_name(archive.name + ".part")
    try:
        with tarfile.open(part, "w", format=tarfile.PAX_FORMAT) as tar:
            for path in sorted(folder.rglob("*")):
                tar.add(
                    path, str(path.relative_to(folder)), recursive=False, filter=_normalize_tar_info
                )
        part.replace(archive)
    finally:
        part.unlink(missing_ok=True)


def _normalize_tar_info(info: tarfile.TarInfo) -> tarfile.TarInfo:
    info.uid = info.gid = 0
    info.uname = info.gname = "root"
    info.mtime = 0
    info.mode = 0o755 if info.isdir() else 0o644
    return info


def _digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()
