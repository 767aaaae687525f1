"""Build and cache the root file systems from which test machines boot (see image.sh).

An image's name includes a hash of its build script, so a changed script builds a new image. The
cache keeps the newest IMAGES_MAX images, and any that are in use.
"""

from __future__ import annotations

import fcntl
import hashlib
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

CACHE = Path("/var/cache/holdfast/machines")
IMAGES_MAX = 12
BUILD_S = 2400.0
_RECIPE = Path(__file__).with_name("image.sh")
_EMULATED_RECIPE = Path(__file__).with_name("emulated.sh")
_PREPARED_RECIPE = Path(__file__).with_name("prepared.sh")
_INSTALLED_RECIPE = Path(__file__).with_name("installed.sh")
_STAND_IN_RECIPE = Path(__file__).with_name("stand_in.sh")
_PACKAGES = Path(__file__).parents[2] / "bin/packages"
STAND_IN = "sid"
"""The suite of the machines that stand in for Ubuntu 26.04 (see stand_in.sh)."""
STORAGE_PACKAGES = (
    *("ceph-mon", "ceph-osd", "ceph-mgr", "ceph-mds", "ceph-fuse"),
    *("qemu-system-common", "qemu-block-extra", "xfsprogs"),
)


def image(suite: str = "bookworm") -> Path:
    """Return the root directory of an image, building it if necessary. Do not modify it."""
    base = _cached_image(suite, _RECIPE)
    return _stand_in_image(base) if suite == STAND_IN else base


def _stand_in_image(base: Path) -> Path:
    """Return unstable with Rust's coreutils and sudo, and with Debian 13's systemd.

    systemd 258 no longer boots with cgroup v1, which the host may have.
    """
    from tests.machines import packages

    base.touch()  # It must not be deleted to make room for its copy.
    query = ["dpkg-query", f"--root={base}", "--show", "-f=${source:Package} ${Package}\n"]
    rows = map(str.split, subprocess.check_output(query, text=True).splitlines())
    older = [f"{name}/trixie" for source, name in rows if source == "systemd"]
    repository = packages.repository_for(base, STAND_IN, [*older, "rust-coreutils", "sudo-rs"])
    inputs = (base / "var/lib/dpkg/status", repository / "Packages")
    return _cached_image(STAND_IN, _STAND_IN_RECIPE, *inputs, arguments=(base, repository))


def prepared_image(suite: str, storage: bool = False) -> Path:
    """Like `image`, with the dependencies of Holdfast's package, which then installs faster.

    With `storage`, the image also has the packages that replicated volumes need.
    """
    from tests.machines import packages  # imported late, so that power-off starts quickly

    base = image(suite)
    base.touch()  # It must not be deleted to make room for its copy.
    repository = packages.dependencies(base, STORAGE_PACKAGES if storage else ())
    inputs = (_RECIPE, repository / "Packages")
    return _cached_image(suite, _PREPARED_RECIPE, *inputs, arguments=(base, repository))


def installed_image(suite: str, storage: bool = False) -> Path:
    """Like `prepared_image`, with the package of this checkout, which no machine has started."""
    from tests.machines import packages

    base, package = prepared_image(suite, storage), packages.build()
    base.touch()  # It must not be deleted to make room for its copy.
    inputs = (_RECIPE, _PREPARED_RECIPE, base / "var/lib/dpkg/status", package)
    return _cached_image(suite, _INSTALLED_RECIPE, *inputs, arguments=(base, package))


def emulated_image(suite: str) -> Path:
    """Like `image`, with a kernel and the packages of a node (see emulated.sh)."""
    return _cached_image(suite, _EMULATED_RECIPE, _RECIPE, _PACKAGES)


def _cached_image(suite: str, recipe: Path, *inputs: Path, arguments: Sequence[Path] = ()) -> Path:
    """Return the cached image. `inputs` are the other files that the script reads."""
    digest = hashlib.sha256(b"".join(map(Path.read_bytes, (recipe, *inputs)))).hexdigest()
    path = CACHE / f"{suite}-{digest[:12]}"
    if path.is_dir():
        return path
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.is_dir():
            _make_room()
            _build(suite, recipe, path, arguments)
    return path


def _build(suite: str, recipe: Path, path: Path, arguments: Sequence[Path]) -> None:
    """Build in a private mount namespace, so that debootstrap's mounts cannot leak."""
    unfinished = path.with_name("unfinished")
    subprocess.run(["rm", "-rf", "--one-file-system", str(unfinished)], check=True)
    log = CACHE / "build.log"
    with log.open("wb") as output:
        script = ["sh", str(recipe), str(unfinished), suite, mirror(suite), *map(str, arguments)]
        command = ["unshare", "--mount", "--propagation=slave", *script]
        result = subprocess.run(command, stdout=output, stderr=output, timeout=BUILD_S)
    if result.returncode:
        raise RuntimeError(f"failed to build the image {suite}: see {log}")
    unfinished.rename(path)


def mirror(suite: str) -> str:
    """Return the host's apt mirror for the distribution, or "" for debootstrap's default."""
    apt_targets = subprocess.run(
        ["apt-get", "indextargets", "--format", "$(CODENAME) $(COMPONENT) $(REPO_URI)"],
        capture_output=True, text=True, check=False,
    ).stdout  # fmt: skip
    for line in apt_targets.splitlines():
        codename, component, address = line.split(maxsplit=2)
        if (codename, component) == (suite, "main"):
            return address
    return ""


def _make_room() -> None:
    """Delete the oldest images that are not in use, so that one more fits within IMAGES_MAX.

    Installed images go first, because every change of the source makes another, in seconds.
    """
    mounts = Path("/proc/self/mounts").read_text()
    images = [path for path in CACHE.iterdir() if path.is_dir()]
    images.sort(key=lambda path: path.stat().st_mtime, reverse=True)
    images.sort(key=lambda path: (path / "usr/lib/holdfast").exists())
    for path in images[IMAGES_MAX - 1 :]:
        if f"lowerdir={path}" not in mounts:
            shutil.rmtree(path)
