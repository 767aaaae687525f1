"""Build a current containerd from its Go module, and keep it in the user's cache.

    python -m tests.integration.node.containerds

The long suite `runtimes` runs the container runtime tests on it.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.clients import go_builds

CURRENT = "v2.2.10"
"""The containerd release to build."""
_MODULE = "github.com/containerd/containerd/v2"
_PROGRAMS = ("containerd", "containerd-shim-runc-v2")
_LEFT_OUT = "no_btrfs no_devmapper no_zfs no_tracing"
"""The Go build tags that leave out features the tests do not need."""


def directory() -> Path:
    """Return the directory for the built programs."""
    return go_builds.cache_path(f"containerd-{CURRENT}-debug")


def build() -> None:
    """Build the programs unless they are cached."""
    build_dir = directory()
    if build_dir.exists():
        return
    build_dir.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=build_dir.parent) as name:
        bin_dir = Path(name) / "bin"
        variables = {**os.environ, "CGO_ENABLED": "0", "GOGC": "800", "GOBIN": str(bin_dir)}
        packages = [f"{_MODULE}/cmd/{program}@{CURRENT}" for program in _PROGRAMS]
        argv = ["go", "install", go_builds.NO_OPTIMIZATION, "-ldflags=-s -w", f"-tags={_LEFT_OUT}"]
        subprocess.run([*argv, *packages], cwd=name, env=variables, check=True)
        bin_dir.rename(build_dir)


if __name__ == "__main__":
    build()
    sys.stdout.write(f"{directory()}\n")
