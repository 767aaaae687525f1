"""Name a bundle and write its metadata and archive. The same contents produce the same bytes."""

from __future__ import annotations

import hashlib
import json
import tarfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from bundle import lock
from bundle.target import Target
from bundle.wheels import Wheel


@dataclass(frozen=True, slots=True)
class Manifest:
    """The contents of `manifest.json`."""

    release: str
    packages: Sequence[str]
    """The system packages that a machine needs."""
    target: Target | None = None
    """The platform of an offline bundle, or None if the bundle works on any machine."""

    @property
    def file(self) -> str:
        """Return the bundle's file name."""
        target = self.target
        suffix = f"-{target.distribution}-{target.architecture}" if target else ""
        return f"holdfast-{self.release}{suffix}.tar"

    def text(self) -> str:
        """Return the text of `manifest.json`."""
        fields: dict[str, object] = {"release": self.release, "packages": list(self.packages)}
        if self.target:
            fields["distribution"] = self.target.distribution
            fields["architecture"] = self.target.architecture
            fields["python"] = ".".join(map(str, self.target.python))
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
