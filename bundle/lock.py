"""Read the lock files in requirements/, which `bin/lock` writes in pip's requirements format."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from packaging.markers import Marker
from packaging.requirements import Requirement

RUNTIME = Path(__file__).parents[1] / "requirements" / "run.txt"
"""The lock file of the packages that an installed Holdfast needs."""


@dataclass(frozen=True, slots=True)
class LockedPackage:
    """An entry of a lock file."""

    name: str
    version: str
    marker: Marker | None
    """The platforms that need the package, or None if all do."""
    hashes: tuple[str, ...]
    """The hashes of this version's files for all platforms, each as "sha256:DIGEST"."""


def read(path: Path = RUNTIME) -> list[LockedPackage]:
    """Return the entries of a lock file and of the files that it includes."""
    packages = []
    for line in path.read_text().replace("\\\n", "").splitlines():
        if line.startswith("-r "):
            packages += read(path.with_name(line.removeprefix("-r ")))
        elif line and not line.startswith("#"):
            first, *hashes = map(str.strip, line.split("--hash="))
            pin = Requirement(first)
            version = str(pin.specifier).removeprefix("==")
            packages.append(LockedPackage(pin.name, version, pin.marker, tuple(hashes)))
    return packages


def select(packages: Iterable[LockedPackage], markers: dict[str, str]) -> list[LockedPackage]:
    """Return the entries that the platform with these `markers` needs, without their conditions."""
    return [
        replace(package, marker=None)
        for package in packages
        if package.marker is None or package.marker.evaluate(markers)
    ]


def text(packages: Iterable[LockedPackage]) -> str:
    """Return the entries as input for `pip install -r`."""
    lines = []
    for package in packages:
        marker = f" ; {package.marker}" if package.marker else ""
        hashes = "".join(f" --hash={digest}" for digest in package.hashes)
        lines.append(f"{package.name}=={package.version}{marker}{hashes}\n")
    return "".join(lines)
