"""The releases in /opt/holdfast: stage one beside the others, switch to it, and prune old ones.

A directory is a release only while it has a manifest. A new one is filled under a hidden name,
flushed and renamed, so every step can be interrupted and repeated.
Nothing here restarts a program. The functions block, and raise ReleaseError.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import shutil
import sys
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from holdfast.cli.features.machines import system_packages
from holdfast.system.files import atomic_files
from holdfast.system.packages import package_files
from holdfast.system.packages.package_files import MANIFEST, ReleaseError, ReleaseManifest
from holdfast.system.process import subprocesses

ROOT = Path("/opt/holdfast")
CURRENT = "current"
KEPT_MAX = 2
"""How many releases `prune` keeps apart from those in use: the current and the previous one."""
SPARE_BYTES = 256 << 20
"""The space that must stay free after a release is staged."""
_UNFINISHED = ".unfinished"


def inspect(package: Path) -> ReleaseManifest:
    """Return the manifest of a package file, which must be for this machine's architecture."""
    manifest, own = package_files.read(package), package_files.own_architecture()
    if manifest.architecture != own:
        raise ReleaseError(
            f"{package} is for {manifest.architecture}, but this machine needs the one for {own}"
        )
    return manifest


def stage(package: Path, root: Path = ROOT) -> ReleaseManifest:
    """Unpack the release in a package file, unless it is installed already."""
    manifest = inspect(package)

    def unpack(scratch: Path) -> Path:
        _run(f"cannot unpack {package}", "dpkg-deb", "--extract", package.absolute(), scratch)
        return scratch / package_files.RELEASE_DIRECTORY

    _add(manifest, unpack, root)
    return manifest


def stage_running(root: Path = ROOT, tree: Path = Path(sys.prefix)) -> str:
    """Copy the release in `tree`, from which this process runs, and return its name."""
    tree = tree.resolve()
    if tree.parent == root.resolve() and tree.name in installed(root):
        return tree.name
    manifest = manifest_of(tree)
    if manifest is None:
        raise ReleaseError(
            "this holdfast was not installed from the Debian package: build it with bin/package,"
            " install it with apt-get, and run /usr/bin/holdfast"
        )

    def copy(scratch: Path) -> Path:
        _run(f"cannot copy {tree}", "cp", "--archive", "--reflink=auto", tree, scratch)
        return scratch / tree.name

    _add(manifest, copy, root)
    return manifest.release


def manifest_of(tree: Path) -> ReleaseManifest | None:
    """Return the manifest of a release's directory, or None unless it came from a package."""
    try:
        return package_files.parse_manifest((tree / MANIFEST).read_bytes())
    except (OSError, ValueError):
        return None


def installed(root: Path = ROOT) -> list[str]:
    """Return the names of the complete releases, the most recently staged or used first."""
    trees = [tree for tree in _directories(root) if (tree / MANIFEST).exists()]
    return [tree.name for tree in sorted(trees, key=lambda tree: -tree.stat().st_mtime_ns)]


def current(root: Path = ROOT) -> str:
    """Return the name of the release that the units start, or "" if there is none."""
    link = root / CURRENT
    return link.resolve().name if (link / MANIFEST).exists() else ""


def has_module(release: str, path: str, root: Path = ROOT) -> bool:
    """Return whether an installed release has a file or directory in its package `holdfast`."""
    return any((root / release).glob(f"lib/*/site-packages/holdfast/{path}"))


def switch(release: str, root: Path = ROOT) -> None:
    """Point `current` at an installed release, durably."""
    with _changing(root):
        if release not in installed(root):
            raise ReleaseError(f"the release {release} is not installed in {root}")
        if previous := current(root):
            os.utime(root / previous)  # This makes it the one that `prune` keeps.
        with atomic_files.staging(root / CURRENT) as link:
            link.symlink_to(release)
        atomic_files.sync(root)


def prune(keep: Collection[str] = (), root: Path = ROOT) -> list[str]:
    """Delete old and incomplete releases, and return their names.

    The latest KEPT_MAX stay, as do those in `keep` and those from which a process runs.
    """
    with _changing(root):
        in_use = current(root)
        others = [name for name in installed(root) if name != in_use]
        kept = {in_use, *others[: KEPT_MAX - 1], *keep, *_running(root)}
        old = [tree for tree in _directories(root) if tree.name not in kept]
        for tree in old:
            (tree / MANIFEST).unlink(missing_ok=True)
            atomic_files.sync(tree)
            shutil.rmtree(tree)
    return [tree.name for tree in old]


def _add(manifest: ReleaseManifest, fill: Callable[[Path], Path], root: Path) -> None:
    """Install the tree that `fill` creates in an empty directory and returns."""
    target, scratch = root / manifest.release, root / _UNFINISHED
    with _changing(root):
        if (target / MANIFEST).exists():
            os.utime(target)
            return
        shutil.rmtree(target, ignore_errors=True)
        needed, free = manifest.size_bytes + SPARE_BYTES, shutil.disk_usage(root).free
        if free < needed:
            raise ReleaseError(
                f"the release {manifest.release} needs {needed >> 20} MiB in {root},"
                f" but only {free >> 20} MiB are free"
            )
        scratch.mkdir(mode=0o700)
        try:
            tree = fill(scratch)
            if manifest_of(tree) != manifest:
                raise ReleaseError(f"the package does not contain the release {manifest.release}")
            system_packages.ensure(manifest)
            os.utime(tree)
            _run(f"cannot write to {root}", "sync", "--file-system", tree)
            tree.rename(target)
            atomic_files.sync(root)
        finally:
            shutil.rmtree(scratch, ignore_errors=True)


@contextlib.contextmanager
def _changing(root: Path) -> Iterator[None]:
    """Lock the releases, and remove what an interrupted process has left."""
    try:
        if not root.exists():
            root.mkdir(parents=True, exist_ok=True)
            root.chmod(0o755)  # All users run the command line from here, whatever the umask is.
        descriptor = os.open(root, os.O_RDONLY)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            shutil.rmtree(root / _UNFINISHED, ignore_errors=True)
            yield
        finally:
            os.close(descriptor)
    except OSError as error:
        raise ReleaseError(f"cannot change the releases in {root}: {error}") from None


def _directories(root: Path) -> list[Path]:
    """Return the directories that are named like releases. Any others are the administrator's."""
    named = (path for path in root.glob("*") if package_files.RELEASE_NAME.fullmatch(path.name))
    return sorted(path for path in named if path.is_dir() and not path.is_symlink())


def _running(root: Path) -> Iterator[str]:
    """Yield the releases from which processes run."""
    for process in Path("/proc").glob("[0-9]*"):
        yield from of_process(process, root)


def of_process(process: Path, root: Path = ROOT) -> set[str]:
    """Return the names in `root` from which a process runs, given its directory in /proc."""
    paths, roots = [], {root, root.resolve()}
    with contextlib.suppress(OSError):
        # A virtual environment's executable is the system's Python, so only argv[0] names it.
        paths.append(Path(os.fsdecode((process / "cmdline").read_bytes().partition(b"\0")[0])))
        paths.append((process / "exe").readlink())
    return {tree.name for path in paths for tree in path.parents if tree.parent in roots}


def _run(failure: str, *command: str | Path) -> None:
    result = subprocesses.run(command)
    if result.returncode:
        reason = result.stderr.strip().partition("\n")[0]
        raise ReleaseError(f"{failure}: {reason or f'{command[0]} was interrupted'}")
