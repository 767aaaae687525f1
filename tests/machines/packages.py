"""Build this checkout's Debian package and variants of it, and install them on test machines.

The machines have no internet access, so apt gets the dependencies from a directory on their disks.
"""

from __future__ import annotations

import dataclasses
import fcntl
import functools
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING

from bundle import debs
from bundle.package import assembly, deb, haproxy, layers, mirrors
from holdfast.system.packages import package_files
from tests.integration.versions import builds
from tests.machines import images

if TYPE_CHECKING:
    from tests.machines.sets import Machines

BUILDS_MAX = 24
INSTALL_S = 600.0
_BUILDS = layers.CACHE / "tests"
_APT_INSTALL = Path(__file__).with_name("apt_install.sh")


def build() -> Path:
    """Return the package of this checkout, as it was at this process's first call."""
    return variant("")


@functools.cache
def variant(label: str, broken: bool = False, data_format: int | None = None) -> Path:
    """Return a package of the same source, whose release has `label` in its name.

    In a `broken` one the command line works, but the control node and the agent exit at once.
    `data_format` replaces the newest format that the release knows.
    """
    with assembly.assembled(package_files.own_architecture()) as (tree, manifest):
        source = tree / layers.SITE_PACKAGES / "holdfast"
        name = [manifest.release, label]
        if broken:
            name.append("exits")
            for program in ("control", "node"):
                (source / program / "__main__.py").write_text('raise SystemExit("broken release")')
        if data_format:
            name.append(f"format{data_format}")
            module = source / "api/release.py"
            module.write_text(re.sub(r"KNOWN = \d+", f"KNOWN = {data_format}", module.read_text()))
        manifest = dataclasses.replace(
            manifest, release=".".join(filter(None, name)), format=data_format or manifest.format
        )
        path = _BUILDS / deb.file_name(manifest)
        if not path.exists():
            deb.write(tree, manifest, _BUILDS, fast=True)
        path.touch()
        for old in sorted(_BUILDS.iterdir(), key=os.path.getmtime)[:-BUILDS_MAX]:
            old.unlink()
    return path


def released(commit: str) -> Path:
    """Return the package of a released commit, which that commit's own builder makes."""
    folder = layers.CACHE / f"released-{commit}"
    if not any(folder.glob("*.deb")):
        with tempfile.TemporaryDirectory() as scratch:
            source = builds.released(Path(scratch), commit)
            command = [sys.executable, "-m", "bundle.package", "--fast", f"--out={folder}"]
            subprocess.run(command, cwd=scratch, env=source.environment, check=True)
    (package,) = folder.glob("*.deb")
    return package


def copy(machines: Machines, name: str, package: Path) -> str:
    """Copy a package to a machine, and return its path there."""
    shutil.copy(package, machines.root(name) / "var/tmp")
    return f"/var/tmp/{package.name}"


def install(machines: Machines, names: Sequence[str], package: Path | None = None) -> None:
    """Install a package, by default this checkout's, with apt on several machines at once."""
    chosen, needed = package or build(), dependencies(machines.image)

    def install_on(name: str) -> None:
        shutil.copytree(needed, machines.root(name) / "var/tmp/debs", dirs_exist_ok=True)
        script = ["sh", "-c", _APT_INSTALL.read_text(), "sh", copy(machines, name, chosen)]
        command = [*machines.entering(name), *script]
        result = subprocess.run(command, capture_output=True, text=True, timeout=INSTALL_S)
        assert result.returncode == 0, f"{name}:\n{result.stdout}\n{result.stderr}"

    with ThreadPoolExecutor() as pool:
        list(pool.map(install_on, names))


def offer(machines: Machines, *wanted: str) -> None:
    """Make a directory with these packages the only source of apt on all machines."""
    repository = dependencies(machines.image, wanted)
    for member in machines.members:
        root = machines.root(member.name)
        shutil.copytree(repository, root / "srv/offer")
        (root / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/offer ./\n")


def offer_build_inputs(machines: Machines) -> None:
    """Give all machines apt sources and a Python index, as if they had internet access.

    These have what a product-only bundle's `build` needs, the dependencies, HAProxy and restic.
    apt's lists are left as they are, so installing from the sources needs an update first.
    """
    suite, architecture = machines.image.name.partition("-")[0], package_files.own_architecture()
    inputs, needed = _build_inputs(architecture), dependencies(machines.image, ["restic"])
    for member in machines.members:
        root = machines.root(member.name)
        mirror = shutil.copytree(inputs, root / "srv/mirror")
        shutil.copytree(needed, mirror / "needed")
        codenames = {"debs": mirrors.DISTRIBUTION, "haproxy": haproxy.DISTRIBUTION, "needed": suite}
        for folder, codename in codenames.items():
            index = mirror / f"dists/{codename}/main/binary-{architecture}/Packages"
            index.parent.mkdir(parents=True, exist_ok=True)
            entries = (mirror / folder / "Packages").read_text()
            with index.open("a") as file:
                file.write(entries.replace("Filename: ./", f"Filename: {folder}/") + "\n")
        source = f"deb [trusted=yes] file:/srv/mirror {suite} main\n"
        (root / "etc/apt/sources.list").write_text(source)
        (root / "etc/pip.conf").write_text("[global]\nno-index=1\nfind-links=/srv/mirror/wheels\n")


def _build_inputs(architecture: str) -> Path:
    """Return a cached directory with Debian's packages in debs/ and haproxy/, and wheels/."""

    def download(tree: Path) -> None:
        sources = debs.host_sources(mirrors.DISTRIBUTION)
        apt = debs.Apt(layers.CACHE / f"apt-{architecture}", architecture, sources)
        apt.fetch(apt.choose(layers.package_names(architecture)), tree / "debs")
        sources = debs.host_sources(haproxy.DISTRIBUTION)
        apt = debs.Apt(layers.CACHE / f"apt-haproxy-{architecture}", architecture, sources)
        apt.fetch(apt.choose(haproxy.PACKAGES), tree / "haproxy")
        layers.pip(tools, architecture, "download", f"--dest={tree / 'wheels'}")

    names = (*layers.package_names(architecture), *haproxy.PACKAGES)
    inputs = layers.digest(layers.REQUIREMENTS.read_text(), *names)
    with layers.locked():
        tools = layers.unpacked(architecture, None, update=False)
        return layers.cached("offer", inputs, download)


def dependencies(image: Path, extra: Sequence[str] = ()) -> Path:
    """Return an apt repository with what the package depends on or recommends and `image` lacks.

    `extra` names further packages for the repository.
    """
    status = (image / "var/lib/dpkg/status").read_text()
    present = set(re.findall(r"^Package: (.*)", status, re.MULTILINE))
    relations = [relation.split() for relation in (*deb.depends(), "haproxy", *extra)]
    wanted = [words[0] for words in relations if present.isdisjoint(words)]
    return repository_for(image, image.name.partition("-")[0], wanted)


def repository_for(image: Path, suite: str, wanted: Sequence[str]) -> Path:
    """Return an apt repository with what `image` needs to install `wanted` from a release."""
    status = (image / "var/lib/dpkg/status").read_text()
    repository = layers.CACHE / f"repository-{layers.digest(status, suite, *wanted)}"
    layers.CACHE.mkdir(parents=True, exist_ok=True)
    with (layers.CACHE / "repository.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not wanted:
            repository.mkdir(exist_ok=True)
            (repository / "Packages").touch()
        if not (repository / "Packages").exists():
            shutil.rmtree(repository, ignore_errors=True)
            with tempfile.TemporaryDirectory() as scratch:
                Path(scratch, "status").write_text(status)
                sources = _sources(image, suite)
                apt = debs.Apt(Path(scratch), package_files.own_architecture(), sources)
                apt.fetch(apt.choose(wanted), repository)
    return repository


def _sources(image: Path, suite: str) -> list[str]:
    if suite != images.STAND_IN:
        return debs.host_sources(suite)
    # Unstable has no suites for updates and security, so the host's sources do not fit it.
    own = (image / "etc/apt/sources.list").read_text()
    return [own, own.replace(f" {suite} ", " trixie ")]
