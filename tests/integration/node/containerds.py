"""Build a current containerd from its Go module, and keep it in the user's cache.

    python -m tests.integration.node.containerds

The long suite `runtimes` runs the container runtime tests on it, and `deploys` installs it.
"""

from __future__ import annotations

import sys
from pathlib import Path

from tests.clients import go_builds

CURRENT = "v2.4.4"
"""The containerd release to build."""
_MODULE = "github.com/containerd/containerd/v2"
_PROGRAMS = ("containerd", "containerd-shim-runc-v2", "ctr")
_LEFT_OUT = "no_btrfs no_devmapper no_zfs no_tracing"
"""The Go build tags that leave out features the tests do not need."""


def directory() -> Path:
    """Return the directory for the built programs."""
    return go_builds.cache_path(f"containerd-{CURRENT}-debug")


def build() -> None:
    """Build the programs unless they are cached."""
    packages = [f"{_MODULE}/cmd/{program}@{CURRENT}" for program in _PROGRAMS]
    go_builds.build(directory().name, *go_builds.QUICK, f"-tags={_LEFT_OUT}", *packages)


if __name__ == "__main__":
    build()
    sys.stdout.write(f"{directory()}\n")
