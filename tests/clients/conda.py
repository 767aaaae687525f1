"""Find the programs that tests need and Debian does not package, or install them from conda-forge.

A program on the PATH comes first. Otherwise micromamba installs it into the user's cache, once.
"""

from __future__ import annotations

import fcntl
import shutil
import subprocess
from pathlib import Path

from tests.clients import go_builds

PACKAGES = {
    "helm": "kubernetes-helm",
    "docker-compose": "docker-compose",
    "weed": "seaweedfs",
    "gitea": "gitea",
    "node": "nodejs",
}
"""The conda-forge package of each program."""


def available(name: str) -> bool:
    """Return whether `program` can provide the program on this machine."""
    return bool(shutil.which(name) or shutil.which("micromamba")) or _cached(name).exists()


def program(name: str) -> Path:
    """Return the path of a program, installing it if necessary."""
    if found := shutil.which(name):
        return Path(found)
    assert available(name), f"put {name} on the PATH, or micromamba, which then installs it"
    return prefix(name) / "bin" / name


def prefix(name: str) -> Path:
    """Return the folder with conda-forge's build of a program, whatever is on the PATH."""
    path = _cached(name)
    folder = path.parents[1]
    folder.parent.mkdir(parents=True, exist_ok=True)
    with (folder.parent / "conda.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not path.exists():
            assert shutil.which("micromamba"), f"put micromamba on the PATH, which installs {name}"
            options = ("--quiet", "--yes", "--prefix", folder, "--channel", "conda-forge")
            subprocess.run(["micromamba", "create", *options, PACKAGES[name]], check=True)
    return folder


def _cached(name: str) -> Path:
    return go_builds.cache_path(f"conda-{PACKAGES[name]}") / "bin" / name
