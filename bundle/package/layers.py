"""The parts of a release that rarely change: Debian's programs, and the locked Python packages.

Each layer is a directory in the user's cache, named after a digest of its inputs. All checkouts
share the cache, so call the functions inside `locked`, and never modify a layer's files.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import platform
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

from bundle import BundleError, debs, lock, wheels
from bundle.package import linkage
from bundle.package.commands import run, say
from bundle.target import Target
from holdfast.api import installed_programs, outside_programs

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "holdfast", "package")
LAYERS_MAX = 3
"""How many layers of each kind the cache keeps."""
DISTRIBUTION = "bookworm"
STANDARD_LIBRARY = "lib/python3.11"
SITE_PACKAGES = f"{STANDARD_LIBRARY}/site-packages"
VERSIONS = "licenses/versions"
"""The file that lists the Debian packages in a release, as lines of NAME=VERSION."""
_SHIPPED = [program for program in outside_programs.PROGRAMS if program.is_shipped]
_HAPROXY_LIBRARIES = {
    "liblua5.3-0": "liblua5.3.so.0",
    "libopentracing-c-wrapper0": "libopentracing-c-wrapper.so.0",
    "libopentracing1": "libopentracing.so.1",
}
_DEBIAN_PACKAGES = (
    *("python3.11-minimal", "libpython3.11-minimal", "libpython3.11-stdlib"),
    *(program.package for program in _SHIPPED),
    *_HAPROXY_LIBRARIES,
)
_UNUSED = (
    *("sitecustomize.py", "test", "_*test*.so", "xx*.so"),
    *("_curses*.so", "_dbm.*.so", "nis.*.so", "readline.*.so"),  # These need more libraries.
)


@contextlib.contextmanager
def locked() -> Iterator[Path]:
    """Hold the cache's lock, and yield an empty directory on the cache's file system."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        umask = os.umask(0o022)
        try:
            with _scratch("build") as scratch:
                yield scratch
        finally:
            os.umask(umask)


def debian(architecture: str, sources: Path | None, *, update: bool) -> Path:
    """Return the layer with Python and the shipped programs, whose signatures apt verifies.

    Without `update`, the packages of the previous build are used if there are any.
    """
    downloads = CACHE / f"debs-{architecture}-{digest(*_DEBIAN_PACKAGES)}"
    if update or not (downloads / "Packages").exists():
        say(f"fetching Python and the shipped programs from Debian 12 for {architecture}")
        apt = debs.Apt(CACHE / f"apt-{architecture}", architecture, _source_texts(sources))
        chosen = [each for each in apt.choose(_DEBIAN_PACKAGES) if each.name in _DEBIAN_PACKAGES]
        shutil.rmtree(downloads, ignore_errors=True)
        apt.fetch(chosen, downloads)
    index = (downloads / "Packages").read_text()
    return _layer(f"debian-{architecture}", index, lambda tree: _unpack_debian(downloads, tree))


def dependencies(architecture: str) -> Path:
    """Return the layer with the locked Python packages, whose hashes pip verifies."""
    target = Target(DISTRIBUTION, architecture, (3, 11), linkage.GLIBC_MINOR)

    def install(tree: Path) -> None:
        say(f"fetching the Python packages for {architecture}")
        site = tree / SITE_PACKAGES
        wheels.install(site, target)
        for unused in [site / "bin", *site.glob("numpy/**/tests")]:
            shutil.rmtree(unused, ignore_errors=True)
        for record in site.glob("*.dist-info/RECORD"):
            record.unlink()  # It has hashes of the scripts in bin, which name the builder's Python.

    return _layer(f"wheels-{architecture}", lock.RUNTIME.read_text(), install)


def digest(*parts: str) -> str:
    """Return a short hash of some texts."""
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:12]


def _layer(kind: str, inputs: str, fill: Callable[[Path], None]) -> Path:
    recipe = (Path(name).read_text() for name in (__file__, linkage.__file__))
    layer = CACHE / f"{kind}-{digest(inputs, *recipe)}"
    if not layer.exists():
        with _scratch("layer") as tree:
            fill(tree)
            linkage.check(tree)
            for path in filter(Path.is_file, tree.glob("lib/**/*")):
                path.chmod(0o644)
            tree.rename(layer)
    os.utime(layer)
    for old in sorted(CACHE.glob(f"{kind}-*"), key=os.path.getmtime)[:-LAYERS_MAX]:
        with _scratch("layer") as discarded:
            old.rename(discarded)
    return layer


def _unpack_debian(downloads: Path, tree: Path) -> None:
    programs = tree / installed_programs.SHIPPED_DIRECTORY
    for directory in (tree / "bin", tree / "licenses", programs):
        directory.mkdir()
    with _scratch("unpacked") as root, (tree / VERSIONS).open("w") as versions:
        for package in sorted(downloads.glob("*.deb")):
            run("dpkg-deb", "--extract", package, root)
            versions.write(run("dpkg-deb", "-W", "--showformat=${Package}=${Version}\n", package))
        for notice in root.glob("usr/share/doc/*/copyright"):
            shutil.copy(notice, tree / "licenses" / notice.parent.name)
        unused = shutil.ignore_patterns(*_UNUSED)
        shutil.copytree(root / "usr" / STANDARD_LIBRARY, tree / STANDARD_LIBRARY, ignore=unused)
        shutil.copy(root / "usr/bin/python3.11", tree / "python3")
        for program in _SHIPPED:
            shutil.copy(next(root.glob(f"**/*bin/{program.name}")), programs)
        for library in _HAPROXY_LIBRARIES.values():
            shutil.copy(next(root.glob(f"usr/lib/**/{library}")), tree / "lib")
    # Unlike a RUNPATH, an RPATH also applies to the libraries' own dependencies.
    run("patchelf", "--force-rpath", "--set-rpath", "$ORIGIN/../lib", programs / "haproxy")
    (tree / "bin/python3").symlink_to("../python3")
    search_path = (STANDARD_LIBRARY, f"{STANDARD_LIBRARY}/lib-dynload", SITE_PACKAGES)
    (tree / "python3._pth").write_text("\n".join(search_path) + "\n")


def _source_texts(sources: Path | None) -> list[str]:
    if sources:
        return [sources.read_text("utf-8-sig")]
    if platform.freedesktop_os_release()["ID"] == "debian":
        return debs.host_sources(DISTRIBUTION)
    raise BundleError("this is not Debian: pass --sources with the apt sources of Debian 12")


@contextlib.contextmanager
def _scratch(name: str) -> Iterator[Path]:
    """Yield an empty directory. Its name is fixed, so a build removes what a killed one left."""
    path = CACHE / f"scratch-{name}"
    shutil.rmtree(path, ignore_errors=True)
    path.mkdir()
    try:
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)
