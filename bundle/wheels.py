"""The wheels of a bundle: the product's, built from this checkout, and all that it depends on.

pip chooses and fetches for the target, but judges conditions such as `python_version < "3.13"` by
the Python it runs on. So what the target lacks then is found here and asked for by name.
"""

from __future__ import annotations

import email.parser
import re
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from bundle import Refusal
from bundle.target import Target

ROOT = Path(__file__).parents[1]
ROUNDS_MAX = 10


@dataclass(frozen=True, slots=True)
class Wheel:
    """One file, and what its metadata says."""

    path: Path
    name: str
    version: str
    requires: tuple[Requirement, ...]


def build(folder: Path) -> Wheel:
    """The product's wheel. The checkout is left as it is: programs may be running from it."""
    with tempfile.TemporaryDirectory(prefix="holdfast-wheel-") as scratch:
        _hatchling(ROOT, "sdist", Path(scratch))
        (archive,) = Path(scratch).glob("*.tar.gz")
        with tarfile.open(archive) as tar:
            # As an attribute: Debian 12's Python (3.11.2) takes no argument `filter`.
            tar.extraction_filter = getattr(tarfile, "data_filter", None)
            tar.extractall(scratch)  # noqa: S202 (made just now)
        _hatchling(Path(scratch, archive.name.removesuffix(".tar.gz")), "wheel", folder)
    (path,) = folder.glob("holdfast-*.whl")
    return read(path)


def _hatchling(directory: Path, kind: str, folder: Path) -> None:
    command = [sys.executable, "-m", "hatchling", "build", "-t", kind, "-d", str(folder)]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True)
    if done.returncode:
        raise Refusal(f"the wheel cannot be built: {(done.stderr or done.stdout).strip()}")


def read(path: Path) -> Wheel:
    """A wheel's own metadata."""
    with zipfile.ZipFile(path) as archive:
        (name,) = (n for n in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/METADATA", n))
        fields = email.parser.BytesParser().parsebytes(archive.read(name), headersonly=True)
    requires = tuple(Requirement(str(text)) for text in fields.get_all("Requires-Dist", []))
    return Wheel(path, canonicalize_name(str(fields["Name"])), str(fields["Version"]), requires)


def complete(product: Wheel, folder: Path, target: Target) -> list[Wheel]:
    """Fetch all that the product needs on the target into the folder; returns every wheel.

    Raises Refusal when something has no wheel for it.
    """
    asked: list[str] = []
    for _ in range(ROUNDS_MAX):
        _download(product, asked, folder, target)
        found = {wheel.name: wheel for wheel in map(read, folder.glob("*.whl"))}
        needed, missing = closure(product, found, target.markers)
        if not missing:
            for wheel in found.values():
                if wheel.name not in needed:
                    wheel.path.unlink()
            return [product, *(found[name] for name in sorted(needed - {product.name}))]
        asked += missing
    raise Refusal(f"pip does not come to an end with {', '.join(asked)}")


def closure(
    product: Wheel, found: dict[str, Wheel], markers: dict[str, str]
) -> tuple[set[str], list[str]]:
    """What is needed on the target, by name, and which requirements nothing found meets."""
    needed: set[str] = set()
    missing: list[str] = []
    todo: list[tuple[str, frozenset[str]]] = [(product.name, frozenset())]
    seen = set(todo)
    while todo:
        name, extras = todo.pop()
        needed.add(name)
        for requirement in found[name].requires:
            if not _holds(requirement, extras, markers):
                continue
            wheel = found.get(canonicalize_name(requirement.name))
            if wheel is None or not requirement.specifier.contains(wheel.version):
                missing.append(f"{requirement.name}{requirement.specifier}")
                continue
            step = (wheel.name, frozenset(requirement.extras))
            if step not in seen:
                seen.add(step)
                todo.append(step)
    return needed, missing


def _holds(requirement: Requirement, extras: frozenset[str], markers: dict[str, str]) -> bool:
    marker = requirement.marker
    return marker is None or any(
        marker.evaluate({**markers, "extra": extra}) for extra in extras or {""}
    )


def _download(product: Wheel, also: Sequence[str], folder: Path, target: Target) -> None:
    major, minor = target.python
    command = [sys.executable, "-m", "pip", "download", "--quiet", "--dest", str(folder)]
    command += ["--only-binary", ":all:", "--implementation", "cp"]
    command += ["--python-version", f"{major}.{minor}"]
    for abi in (f"cp{major}{minor}", "abi3", "none"):
        command += ["--abi", abi]
    for platform in target.platforms:
        command += ["--platform", platform]
    done = subprocess.run([*command, str(product.path), *also], capture_output=True, text=True)
    if done.returncode:
        said = [line[7:] for line in done.stderr.splitlines() if line.startswith("ERROR: ")]
        raise Refusal("pip: " + "; ".join(said or [done.stderr.strip()]))
