"""Build Holdfast's wheel from this checkout, and download the wheels of its dependencies.

pip downloads wheels for the target platform, but evaluates markers such as `python_version <
"3.13"` for the Python that it runs on. This module therefore selects the target's entries from the
lock file itself.
"""

from __future__ import annotations

import email.parser
import re
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from dataclasses import dataclass
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from bundle import BundleError, lock
from bundle.target import Target

ROOT = Path(__file__).parents[1]


@dataclass(frozen=True, slots=True)
class Wheel:
    """A wheel file and its metadata."""

    path: Path
    name: str
    version: str
    requires: tuple[Requirement, ...]


def build(folder: Path) -> Wheel:
    """Build Holdfast's wheel without touching the checkout, from which programs may be running."""
    with tempfile.TemporaryDirectory(prefix="holdfast-wheel-") as scratch:
        _run_hatchling(ROOT, "sdist", Path(scratch))
        (archive,) = Path(scratch).glob("*.tar.gz")
        with tarfile.open(archive) as tar:
            # Set as an attribute, because Debian 12's Python 3.11.2 has no `filter` argument.
            tar.extraction_filter = getattr(tarfile, "data_filter", None)
            tar.extractall(scratch)  # noqa: S202  # The archive was just built.
        _run_hatchling(Path(scratch, archive.name.removesuffix(".tar.gz")), "wheel", folder)
    (path,) = folder.glob("holdfast-*.whl")
    return read(path)


def _run_hatchling(project_dir: Path, build_target: str, output_dir: Path) -> None:
    command = [
        sys.executable,
        "-m",
        "hatchling",
        "build",
        "-t",
        build_target,
        "-d",
        str(output_dir),
    ]
    result = subprocess.run(command, cwd=project_dir, capture_output=True, text=True)
    if result.returncode:
        raise BundleError(f"the wheel cannot be built: {(result.stderr or result.stdout).strip()}")


def read(path: Path) -> Wheel:
    """Read the metadata of a wheel."""
    with zipfile.ZipFile(path) as archive:
        (name,) = (n for n in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/METADATA", n))
        fields = email.parser.BytesParser().parsebytes(archive.read(name), headersonly=True)
    requires = tuple(Requirement(str(text)) for text in fields.get_all("Requires-Dist", []))
    return Wheel(path, canonicalize_name(str(fields["Name"])), str(fields["Version"]), requires)


def complete(product: Wheel, folder: Path, target: Target) -> list[Wheel]:
    """Download all dependencies of `product`, Holdfast's wheel, into `folder` for the target.

    Returns `product`, followed by the dependencies' wheels.
    Raises BundleError if a dependency is not locked or has no wheel for the target.
    """
    _download(folder, target)
    wheels = {wheel.name: wheel for wheel in map(read, folder.glob("*.whl"))}
    needed, missing = closure(product, wheels, target.markers)
    if missing:
        raise BundleError(f"the lock file lacks {', '.join(missing)}: run bin/lock")
    for wheel in wheels.values():
        if wheel.name not in needed:
            wheel.path.unlink()
    return [product, *(wheels[name] for name in sorted(needed - {product.name}))]


def closure(
    product: Wheel, downloaded: dict[str, Wheel], markers: dict[str, str]
) -> tuple[set[str], list[str]]:
    """Follow the dependencies of Holdfast's wheel, `product`, under the target's `markers`.

    `downloaded` holds the downloaded wheels by name. Returns the names of those that the target
    needs, and the requirements that none of them satisfies.
    """
    needed: set[str] = set()
    missing: list[str] = []
    todo: list[tuple[str, frozenset[str]]] = [(product.name, frozenset())]
    seen = set(todo)
    while todo:
        name, extras = todo.pop()
        needed.add(name)
        for requirement in downloaded[name].requires:
            if not _marker_applies(requirement, extras, markers):
                continue
            wheel = downloaded.get(canonicalize_name(requirement.name))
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


def install(folder: Path, target: Target) -> None:
    """Install the locked dependencies for the target into a directory, without byte code."""
    _run_pip(target, "install", "--no-compile", "--target", str(folder))


def _download(folder: Path, target: Target) -> None:
    _run_pip(target, "download", "--dest", str(folder))


def _run_pip(target: Target, *arguments: str) -> None:
    major, minor = target.python
    command = [sys.executable, "-m", "pip", *arguments, "--quiet"]
    command += ["--only-binary", ":all:", "--implementation", "cp"]
    command += ["--python-version", f"{major}.{minor}"]
    for abi in (f"cp{major}{minor}", "abi3", "none"):
        command += ["--abi", abi]
    for platform in target.platforms:
        command += ["--platform", platform]
    command += ["--no-deps", "--require-hashes", "--requirement", "/dev/stdin"]
    requirements = lock.text(lock.select(lock.read(), target.markers))
    result = subprocess.run(command, input=requirements, capture_output=True, text=True)
    if result.returncode:
        errors = [line[7:] for line in result.stderr.splitlines() if line.startswith("ERROR: ")]
        raise BundleError("pip: " + "; ".join(errors or [result.stderr.strip()]))
