"""Read the lock files in requirements/, which `bin/lock` writes in pip's requirements format."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path

from packaging.markers import Marker
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name


@dataclass(frozen=True, slots=True)
class LockedPackage:
    """An entry of a lock file."""

    name: str
    version: str
    marker: Marker | None
    """The platforms that need the package, or None if all do."""
    hashes: tuple[str, ...]
    """The hashes of this version's files for all platforms, each as "sha256:DIGEST"."""


def read(path: Path) -> list[LockedPackage]:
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


@dataclass(frozen=True, slots=True)
class Wheel:
    """The metadata of a Python package."""

    name: str
    version: str
    requires: tuple[Requirement, ...]


def closure(
    product: Wheel, locked: dict[str, Wheel], markers: dict[str, str]
) -> tuple[set[str], list[str]]:
    """Follow the dependencies of Holdfast's wheel, `product`, under the target's `markers`.

    `locked` holds the locked wheels by name. Returns the names of those that the target
    needs, and the requirements that none of them satisfies.
    """
    needed: set[str] = set()
    missing: list[str] = []
    todo: list[tuple[str, frozenset[str]]] = [(product.name, frozenset())]
    seen = set(todo)
    while todo:
        name, extras = todo.pop()
        needed.add(name)
        for requirement in locked[name].requires:
            if not _marker_applies(requirement, extras, markers):
                continue
            wheel = locked.get(canonicalize_name(requirement.name))
            if wheel is None or not requirement.specifier.contains(wheel.version):
                missing.append(f"{requirement.name}{requirement.specifier}")
                continue
            step = (wheel.name, frozenset(requirement.extras))
            if step not in seen:
                seen.add(step)
                todo.append(step)
    return needed, missing


def _marker_applies(
    requirement: Requirement, extras: frozenset[str], markers: dict[str, str]
) -> bool:
    marker = requirement.marker
    return marker is None or any(
        marker.evaluate({**markers, "extra": extra}) for extra in extras or {""}
    )
