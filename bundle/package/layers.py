"""The parts of a release that rarely change: Debian's programs, and the locked Python packages.

Each layer is a directory in the user's cache, named after a digest of its inputs. All checkouts
share the cache, so call the functions inside `locked`, and never modify a layer's files.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from bundle import ROOT, BundleError, target
from bundle.package import haproxy, linkage, mirrors
from bundle.package.commands import run, say
from holdfast.system.packages import installed_programs
from holdfast.system.packages.outside_programs import HAPROXY, PROGRAMS

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "holdfast", "package")
LAYERS_MAX = 3
"""How many layers of each kind the cache keeps."""
REQUIREMENTS = ROOT / "requirements/run.txt"
STANDARD_LIBRARY = "lib/python3.11"
SITE_PACKAGES = f"{STANDARD_LIBRARY}/site-packages"
VERSIONS = "licenses/versions"
"""The file that lists the packages of Debian 12 in a release, as lines of NAME=VERSION."""
_SHIPPED = [program for program in PROGRAMS if program.is_shipped and program is not HAPROXY]
_HAPROXY_CACHED_S_MAX = 30 * 86400
_DEBIAN_PACKAGES = (
    *("python3.11-minimal", "libpython3.11-minimal", "libpython3.11-stdlib"),
    *(program.package for program in _SHIPPED),
)
_TOOLS = ("python3-pip-whl", "libbinutils", "libctf-nobfd0")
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


def package_names(architecture: str) -> tuple[str, ...]:
    """Return the packages of Debian 12 that a build downloads."""
    processor = target.PROCESSORS[architecture].replace("_", "-")
    return (*_DEBIAN_PACKAGES, *_TOOLS, f"binutils-{processor}-linux-gnu")


def unpacked(architecture: str, sources: Path | None, *, update: bool) -> Path:
    """Return the layer with the files of Debian's packages, both for releases and for the build.

    That of this machine's architecture is the `tools` of the other functions, so that a build
    installs nothing. Without `update`, the previous build's packages are used if there are any.
    """
    names = package_names(architecture)
    downloads = CACHE / f"debs-{architecture}-{digest(*names)}"
    if update or not (downloads / "Packages").exists():
        say(f"fetching Python and the shipped programs from Debian 12 for {architecture}")
        mirrors.download(names, architecture, sources, CACHE / f"apt-{architecture}", downloads)

    def extract(root: Path) -> None:
        with (root / "versions").open("w") as versions:
            for file in sorted(downloads.glob("*.deb")):
                run("dpkg-deb", "--extract", file, root)
                line = run("dpkg-deb", "-W", "--showformat=${Package}=${Version}\n", file)
                if line.partition("=")[0] in _DEBIAN_PACKAGES:
                    versions.write(line)

    return cached(f"unpacked-{architecture}", (downloads / "Packages").read_text(), extract)


def debian(architecture: str, root: Path, tools: Path) -> Path:
    """Return the layer with Python and the shipped programs from the `unpacked` layer `root`."""
    return cached(f"debian-{architecture}", root.name, lambda tree: _copy_debian(root, tree, tools))


def included_haproxy(architecture: str, sources: Path | None, tools: Path, *, update: bool) -> Path:
    """Return the layer with HAProxy. Without `update`, recently downloaded packages are used."""
    downloads = CACHE / f"debs-{architecture}-{digest(*haproxy.PACKAGES)}"
    index = downloads / "Packages"
    if update or not index.exists() or time.time() > index.stat().st_mtime + _HAPROXY_CACHED_S_MAX:
        say(f"fetching HAProxy from Debian 13 for {architecture}")
        haproxy.download(architecture, sources, CACHE / f"apt-haproxy-{architecture}", downloads)

    def fill(tree: Path) -> None:
        haproxy.unpack(downloads, tree)
        linkage.check_self_contained(tree, tools)

    inputs = index.read_text(), haproxy.fetched_on(downloads), Path(haproxy.__file__).read_text()
    return cached(f"haproxy-{architecture}", digest(*inputs), fill)


def dependencies(architecture: str, tools: Path) -> Path:
    """Return the layer with the locked Python packages, whose hashes pip verifies."""

    def install(tree: Path) -> None:
        say(f"fetching the Python packages for {architecture}")
        site = tree / SITE_PACKAGES
        pip(tools, architecture, "install", "--no-compile", f"--target={site}")
        for unused in [site / "bin", *site.glob("numpy/**/tests")]:
            shutil.rmtree(unused, ignore_errors=True)
        for record in site.glob("*.dist-info/RECORD"):
            record.unlink()  # It has hashes of the scripts in bin, which name the builder's Python.
        _finish(tree, tools)

    return cached(f"wheels-{architecture}", REQUIREMENTS.read_text(), install)


def python(tools: Path) -> tuple[Path, str]:
    """Return the command that runs Debian 12's Python without this machine's modules."""
    return tools / "usr/bin/python3.11", "-IBS"


def pip(tools: Path, architecture: str, *arguments: str) -> None:
    """Run pip for the locked packages. It evaluates their markers for the release's Python."""
    (wheel,) = tools.glob("usr/share/python-wheels/pip-*.whl")
    command: tuple[str | Path, ...] = (
        *python(tools),
        wheel / "pip",
        *arguments,
        *("--quiet", "--no-input", "--no-cache-dir", "--disable-pip-version-check"),
        *(f"--platform={tag}" for tag in target.platforms(architecture, linkage.GLIBC_MINOR)),
        *("--only-binary=:all:", "--no-deps", "--require-hashes", f"--requirement={REQUIREMENTS}"),
    )
    result = subprocess.run(command, capture_output=True, text=True)
    if result.returncode:
        lines = result.stderr.strip().splitlines()
        errors = [line[7:] for line in lines if line.startswith("ERROR: ") and line[-1] != ":"]
        reason = [*errors[-1:], *lines[-1:], f"exit code {result.returncode}"][0]
        raise BundleError(f"pip cannot get the packages from the Python index: {reason}")


def digest(*parts: str) -> str:
    """Return a short hash of some texts."""
    return hashlib.sha256("\0".join(parts).encode()).hexdigest()[:12]


def cached(kind: str, inputs: str, fill: Callable[[Path], None]) -> Path:
    """Return the layer for these inputs, and call `fill` to create it if the cache lacks it."""
    recipe = (Path(name).read_text() for name in (__file__, linkage.__file__))
    layer = CACHE / f"{kind}-{digest(inputs, *recipe)}"
    if not layer.exists():
        with _scratch("layer") as tree:
            fill(tree)
            tree.rename(layer)
    os.utime(layer)
    for old in sorted(CACHE.glob(f"{kind}-*"), key=os.path.getmtime)[:-LAYERS_MAX]:
        with _scratch("layer") as discarded:
            old.rename(discarded)
    return layer


def _copy_debian(root: Path, tree: Path, tools: Path) -> None:
    programs = tree / installed_programs.SHIPPED_DIRECTORY
    for directory in (tree / "bin", tree / "licenses", programs):
        directory.mkdir()
    shutil.copy(root / "versions", tree / VERSIONS)
    for notice in root.glob("usr/share/doc/*/copyright"):
        if notice.parent.name in _DEBIAN_PACKAGES:
            shutil.copy(notice, tree / "licenses" / notice.parent.name)
    unused = shutil.ignore_patterns(*_UNUSED)
    shutil.copytree(root / "usr" / STANDARD_LIBRARY, tree / STANDARD_LIBRARY, ignore=unused)
    shutil.copy(root / "usr/bin/python3.11", tree / "python3")
    for program in _SHIPPED:
        shutil.copy(next(root.glob(f"**/*bin/{program.name}")), programs)
    (tree / "bin/python3").symlink_to("../python3")
    search_path = (STANDARD_LIBRARY, f"{STANDARD_LIBRARY}/lib-dynload", SITE_PACKAGES)
    (tree / "python3._pth").write_text("\n".join(search_path) + "\n")
    _finish(tree, tools)


def _finish(tree: Path, tools: Path) -> None:
    linkage.check(tree, tools)
    for path in filter(Path.is_file, tree.glob("lib/**/*")):
        path.chmod(0o644)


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
